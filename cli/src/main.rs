//! The entry point of `predis`: parses the arguments, runs the subcommand, and maps a failure to an exit status.

mod append_log;
mod certs;
mod collect;
mod commands;
mod completions;
mod config;
mod demo;
mod deploy;
mod doctor;
mod image;
mod local;
mod ops;
mod redis_cli;
mod server;
mod standalone;
mod trainer;
mod up;
mod version;

use std::{ffi::OsString, process::ExitCode};

use clap::Parser;
use predis_cli_common::output;
use predis_runtime::allocator;

fn main() -> ExitCode {
    allocator::configure();
    let args: Vec<OsString> = std::env::args_os().collect();
    if let Some(args) = redis_cli::arguments(&args) {
        return redis_cli::run(args);
    }
    let run = || {
        image::exec_other_program(&args)?;
        commands::Cli::parse_from(standalone::invocation::normalize(args, &config::Variables::of_process()))
            .run()
    };
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output::say(format_args!("error: {failure}"));
            failure.exit_code()
        }
    }
}
