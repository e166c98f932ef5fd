//! Checks that the examples in the help parse, and that former flag names still work.

use crate::{
    CtlArgs, compliance::ComplianceCommand, doctor::DoctorArgs, evidence::EvidenceArgs,
    federate::FederateArgs,
};
use clap::{Command, CommandFactory, Parser};

/// The commands of this crate, arranged as in the `predis` binary.
#[derive(Debug, Parser)]
#[command(name = "predis")]
#[allow(dead_code, clippy::large_enum_variant)]
enum Predis {
    Ctl(CtlArgs),
    Doctor(DoctorArgs),
    Federate(FederateArgs),
    #[command(subcommand)]
    Compliance(ComplianceCommand),
    Evidence(EvidenceArgs),
}

/// Parses the examples of `command` and its subcommands. `path` is the command line that selects `command`.
fn check_examples(command: &Command, path: &str) {
    let words = path.split(' ').count();
    let is_main_command = words == 2 || (words == 3 && path.starts_with("predis ctl "));
    match command.get_after_help().map(ToString::to_string) {
        Some(help) => {
            let examples = help.strip_prefix("Examples:\n").unwrap_or_else(|| panic!("{path}: {help}"));
            let lines = examples.lines().map(str::trim);
            let lines: Vec<&str> = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
            assert!(lines.iter().any(|line| line.starts_with(path)), "no example runs `{path}`");
            for line in lines {
                Predis::try_parse_from(line.split(' ')).unwrap_or_else(|error| panic!("{line}: {error}"));
            }
        }
        None => assert!(!is_main_command, "`{path}` has no examples"),
    }
    for subcommand in command.get_subcommands() {
        check_examples(subcommand, &format!("{path} {}", subcommand.get_name()));
    }
}

#[test]
fn every_main_command_has_examples_and_every_example_parses() {
    check_examples(&Predis::command(), "predis");
}

#[test]
fn both_names_of_a_renamed_flag_or_command_mean_the_same() {
    let parse = |line: String| {
        let parsed =
            Predis::try_parse_from(line.split(' ')).unwrap_or_else(|error| panic!("{line}: {error}"));
        format!("{parsed:?}")
    };
    for (command, old, new) in [
        ("ctl nodes", "--tls-authority ca.crt", "--tls-ca ca.crt"),
        ("evidence", "--tls-authority ca.crt", "--tls-ca ca.crt"),
        ("ctl rollouts start --from blue --to green", "--patience 7s", "--stall-timeout 7s"),
        ("ctl experiments start ab", "--longest 7s", "--max-duration 7s"),
        ("ctl rollouts", "back", "rollback"),
    ] {
        assert_eq!(parse(format!("predis {command} {old}")), parse(format!("predis {command} {new}")));
    }
}
