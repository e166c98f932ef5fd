//! The tree of subcommands and their dispatch. Each subcommand defines its own arguments.

use clap::{CommandFactory, Parser, Subcommand};

use crate::append_log;
use crate::certs;
use crate::completions;
use crate::config;
use crate::demo;
use crate::deploy;
use crate::doctor;
use crate::ops;
use crate::server;
use crate::standalone;
use crate::up;
use predis_cli_common::failure::Failure;
use predis_cli_common::logging;
use predis_ctl as ctl;
use predis_ctl::federate;
use predis_load::bench;
use predis_replay as replay;

/// A Redis-compatible cache cluster.
#[derive(Debug, Parser)]
#[command(name = "predis", version = crate::version::VERSION, about, propagate_version = true)]
#[command(after_help = "Examples:
  predis standalone                                  # replace one Redis, on port 6379
  predis estimate 127.0.0.1:6379                     # see what Predis would gain over that Redis
  predis up                                          # start a local three-node cluster
  predis ctl --addr 127.0.0.1:7201 cluster status    # check that cluster
  predis bench --addr 127.0.0.1:7001 --cluster       # benchmark it
  predis demo                                        # watch a cluster lose a node and recover
  predis server --bootstrap                          # run the first node of a new cluster")]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(visible_alias = "redis-server", alias = "valkey-server")]
    Standalone(standalone::StandaloneArgs),
    Server(Box<server::ServerArgs>),
    Up(up::UpArgs),
    Ctl(ctl::CtlArgs),
    Config(config::ConfigArgs),
    #[command(subcommand)]
    AppendLog(append_log::AppendLogCommand),
    /// Check whether a local node is ready; exits with status 1 if it is not.
    ///
    /// Takes the same settings as `predis server`, and uses the metrics address and the TLS files from them. For
    /// `predis standalone`, pass its `dir` as --data-dir. A server that uses another directory does not count.
    #[command(after_help = "Examples:
  predis health
  predis health --config /etc/predis/predis.toml
  predis health --metrics 127.0.0.1:7301    # the first node of `predis up`")]
    Health(Box<server::ServerArgs>),
    /// Make a node reload its configuration and certificates by sending it SIGHUP.
    #[command(after_help = "Examples:
  predis reload 1    # inside the node's container")]
    Reload {
        /// Process ID of the node; 1 in a container.
        pid: i32,
    },
    /// Deploy a cluster with TLS and authentication on Docker, Kubernetes or AWS, or estimate its cost.
    Deploy(Box<deploy::DeployArgs>),
    /// Check a cluster's configuration against a compliance standard.
    #[command(subcommand)]
    Compliance(ctl::compliance::ComplianceCommand),
    /// Monitor a cluster: web console, incident detection, automatic remediation and metric exporters.
    Ops(ops::OpsArgs),
    /// Diagnose a Redis, Valkey or Predis server and report what would change with Predis, or check a GPU.
    Doctor(doctor::DoctorArgs),
    /// Collect versions, licences, metrics and findings into a directory for an audit.
    Evidence(ctl::evidence::EvidenceArgs),
    Estimate(replay::EstimateArgs),
    Replay(replay::ReplayArgs),
    Train(replay::TrainArgs),
    Trainer(crate::trainer::TrainerArgs),
    #[command(subcommand)]
    Drill(ctl::drill::DrillCommand),
    Collect(crate::collect::CollectArgs),
    Federate(federate::FederateArgs),
    Certs(certs::CertsArgs),
    Bench(bench::BenchArgs),
    Demo(predis_demo::DemoArgs),
    Completions(completions::CompletionsArgs),
}

impl Cli {
    /// Runs the subcommand that was asked for.
    pub(crate) fn run(self) -> Result<(), Failure> {
        if matches!(
            self.command,
            Command::Standalone(_) | Command::Server(_) | Command::Up(_) | Command::Demo(_)
        ) {
            predis_node::panics::abort_on_panic();
        }
        // A server does this once it knows its directory.
        if !matches!(self.command, Command::Standalone(_) | Command::Server(_)) {
            crate::image::leave_root()?;
        }
        match self.command {
            Command::Standalone(args) => standalone::run(args),
            Command::Server(args) => server::run(*args),
            Command::Health(args) => server::control::health(*args),
            Command::Reload { pid } => server::control::reload(pid),
            Command::Deploy(args) => deploy::run(*args),
            Command::Compliance(command) => ctl::compliance::run(&command),
            Command::Ops(args) => ops::run(&args),
            Command::Doctor(args) => doctor::run(&args),
            Command::Evidence(args) => ctl::evidence::run(&args),
            Command::Up(args) => up::run(args),
            Command::Ctl(args) => ctl::run(&args),
            Command::Completions(args) => completions::run(&args, Cli::command()),
            Command::Certs(args) => certs::run(&args),
            Command::AppendLog(command) => append_log::run(&command),
            Command::Config(args) => config::run(args),
            Command::Estimate(args) => replay::estimate(&args),
            Command::Replay(args) => logging::init(logging::Format::Text).and_then(|()| replay::run(&args)),
            Command::Train(args) => logging::init(logging::Format::Text).and_then(|()| replay::train(&args)),
            Command::Trainer(args) => crate::trainer::run(&args),
            Command::Drill(command) => ctl::drill::run(&command),
            Command::Collect(args) => crate::collect::run(&args),
            Command::Federate(args) => federate::run(&args),
            Command::Bench(args) => bench::run(&args),
            Command::Demo(args) => demo::run(&args),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tree_of_arguments_is_sound() {
        Cli::command().debug_assert();
    }

    /// Returns the text after `Examples:` in the short and the long help of a command.
    fn examples(command: &clap::Command) -> Vec<String> {
        let sections = [command.get_after_help(), command.get_after_long_help()].into_iter().flatten();
        sections.filter_map(|text| Some(text.to_string().split_once("Examples:")?.1.to_owned())).collect()
    }

    /// Splits a shell line into words, removing quotes and a trailing comment.
    fn shell_words(line: &str) -> Vec<String> {
        let mut words = Vec::new();
        let mut word: Option<String> = None;
        let mut quote = None;
        for character in line.chars() {
            match (quote, character) {
                (Some(open), _) if character == open => quote = None,
                (None, '\'' | '"') => {
                    quote = Some(character);
                    word.get_or_insert_default();
                }
                (None, '#') if word.is_none() => break,
                (None, ' ') => words.extend(word.take()),
                _ => word.get_or_insert_default().push(character),
            }
        }
        words.extend(word);
        words
    }

    /// Returns the arguments of every `predis` invocation in an examples section.
    fn invocations(section: &str) -> Vec<Vec<String>> {
        let mut found = Vec::new();
        for line in section.replace("\\\n", " ").lines() {
            for part in
                shell_words(line).split(|word| ["|", "&&", "&", ">", ">>", "<"].contains(&word.as_str()))
            {
                // Skip a prompt and variable assignments.
                let words: Vec<String> =
                    part.iter().skip_while(|word| *word == "$" || word.contains('=')).cloned().collect();
                if words.first().is_some_and(|program| program == "predis") {
                    found.push(words);
                }
            }
        }
        found
    }

    #[test]
    fn every_example_in_the_help_parses() {
        let mut pending = vec![Cli::command()];
        let mut failures = Vec::new();
        while let Some(command) = pending.pop() {
            pending.extend(command.get_subcommands().cloned());
            for section in examples(&command) {
                let invocations = invocations(&section);
                assert!(!invocations.is_empty(), "{} has an empty Examples section", command.get_name());
                for words in invocations {
                    // `--help` is reported as an error that goes to standard output.
                    if let Err(error) = Cli::try_parse_from(&words)
                        && error.use_stderr()
                    {
                        failures.push(format!("{}\n{error}", words.join(" ")));
                    }
                }
            }
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    }

    #[test]
    fn every_main_command_has_examples() {
        let root = Cli::command();
        let all = std::iter::once(&root).chain(root.get_subcommands());
        let missing: Vec<&str> =
            all.filter(|command| examples(command).is_empty()).map(|c| c.get_name()).collect();
        assert!(missing.is_empty(), "no Examples section in the help of {missing:?}");
    }

    #[test]
    fn renamed_flags_keep_their_old_names() {
        for (command, old, new, value) in [
            ("trainer", "--least-gain", "--min-gain", "2"),
            ("trainer", "--longest", "--max-duration", "2h"),
            ("certs init", "--authority-days", "--ca-days", "400"),
            ("certs issue client --name a", "--authority-dir", "--ca-dir", "ca"),
            ("deploy finish", "--tls-authority", "--tls-ca", "ca.crt"),
            ("deploy plan --memory 1 --rate 1 --regions a", "--copies", "--replication-factor", "3"),
        ] {
            let parse = |flag: &str| {
                let words = shell_words(&format!("predis {command} {flag} {value}"));
                format!("{:?}", Cli::try_parse_from(words).unwrap())
            };
            assert_eq!(parse(old), parse(new));
        }
    }
}
