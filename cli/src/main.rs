//! The entry point of `predis`: parses the arguments, runs the subcommand, and maps a failure to an exit status.

mod allocator;
mod append_log;
mod certs;
mod collect;
mod commands;
mod completions;
mod config;
mod demo;
mod deploy;
mod doctor;
mod local;
mod ops;
mod server;
mod standalone;
mod threads;
mod trainer;
mod up;

use std::process::ExitCode;

use clap::Parser;
use predis_cli_common::output;

fn main() -> ExitCode {
    allocator::configure();
    let args =
        standalone::invocation::normalize(std::env::args_os().collect(), &config::Variables::of_process());
    let cli = commands::Cli::parse_from(args);
    match cli.run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output::say(format_args!("error: {failure}"));
            failure.exit_code()
        }
    }
}
