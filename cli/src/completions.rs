//! `predis completions`: generates a shell completion script from the command tree.

use anyhow::Context;
use clap::{Args, Command};
use clap_complete::Shell;
use predis_cli_common::failure::Failure;
use std::io::{ErrorKind, Write, stdout};

/// Print a shell completion script.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  predis completions bash > /etc/bash_completion.d/predis
  predis completions fish > ~/.config/fish/completions/predis.fish")]
pub(crate) struct CompletionsArgs {
    /// The shell to generate the script for.
    shell: Shell,
}

/// Prints them.
pub(crate) fn run(args: &CompletionsArgs, mut tree: Command) -> Result<(), Failure> {
    let written = stdout().lock().write_all(&script(args.shell, &mut tree));
    match written {
        // A reader that has gone away is no failure.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(error).context("cannot write to standard output").map_err(Failure::failed)
        }
        _ => Ok(()),
    }
}

fn script(shell: Shell, tree: &mut Command) -> Vec<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, tree, "predis", &mut script);
    script
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{CommandFactory, ValueEnum};

    #[test]
    fn every_shell_gets_commands_and_flags() {
        for shell in Shell::value_variants() {
            let script = String::from_utf8(script(*shell, &mut crate::commands::Cli::command())).unwrap();
            for word in ["bootstrap", "partitions", "rotate", "log-format"] {
                assert!(script.contains(word), "{shell}: {word}");
            }
        }
    }
}
