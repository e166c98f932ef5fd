//! The tree of subcommands: one variant and one arm for each. Does not know their arguments.

use clap::{CommandFactory, Parser, Subcommand};

use crate::certs;
use crate::completions;
use crate::config;
use crate::demo;
use crate::deploy;
use crate::ops;
use crate::server;
use crate::up;
use predis_cli_common::failure::Failure;
use predis_cli_common::logging;
use predis_ctl as ctl;
use predis_ctl::doctor;
use predis_ctl::federate;
use predis_load::bench;
use predis_replay as replay;

/// A Redis-compatible cache cluster.
#[derive(Debug, Parser)]
#[command(name = "predis", version, about, propagate_version = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Server(Box<server::ServerArgs>),
    Up(up::UpArgs),
    Ctl(ctl::CtlArgs),
    Config(config::ConfigArgs),
    /// Ask the node of these settings whether it is ready; status 1 if not.
    Health(Box<server::ServerArgs>),
    /// Have a node read its settings and certificates anew, as SIGHUP does.
    Reload {
        /// Its process; 1 in a container.
        pid: i32,
    },
    /// Give a customer a guarded cluster on Docker, Kubernetes or AWS; plan one; see what one could save.
    Deploy(Box<deploy::DeployArgs>),
    /// Hold a cluster's configuration against a standard.
    #[command(subcommand)]
    Compliance(ctl::compliance::ComplianceCommand),
    /// Watch a cluster: the console, incidents with their causes, remediation, exporters.
    Ops(ops::OpsArgs),
    /// Say what is wrong with a Redis, Valkey or Predis, and what Predis would change.
    Doctor(doctor::DoctorArgs),
    /// Gather versions, licences, figures and findings into a folder.
    Evidence(ctl::evidence::EvidenceArgs),
    Replay(replay::ReplayArgs),
    Train(replay::TrainArgs),
    Trainer(crate::trainer::TrainerArgs),
    Collect(crate::collect::CollectArgs),
    Federate(federate::FederateArgs),
    Certs(certs::CertsArgs),
    Bench(bench::BenchArgs),
    Demo(demo::DemoArgs),
    Completions(completions::CompletionsArgs),
}

impl Cli {
    /// Runs the subcommand that was asked for.
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.command {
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
            Command::Config(args) => config::run(args),
            Command::Replay(args) => logging::init(logging::Format::Text).and_then(|()| replay::run(&args)),
            Command::Train(args) => logging::init(logging::Format::Text).and_then(|()| replay::train(&args)),
            Command::Trainer(args) => crate::trainer::run(&args),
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
}
