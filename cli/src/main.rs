//! The `predis` command: reads the arguments, runs the subcommand, and turns what went wrong into an exit
//! status. Does not know what any subcommand does.

mod allocator;
mod bench;
mod cache;
mod certs;
mod commands;
mod completions;
mod config;
mod ctl;
mod demo;
mod deploy;
mod doctor;
mod failure;
mod federate;
mod footprint;
mod home;
mod key_file;
mod latencies;
mod local;
mod logging;
mod model_file;
mod ops;
mod output;
mod replay;
mod server;
mod stop;
mod threads;
mod token;
mod trace;
mod up;
mod wire;
mod zipf;

use std::process::ExitCode;

use clap::Parser;

fn main() -> ExitCode {
    let cli = commands::Cli::parse();
    match cli.run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            output::say(format_args!("error: {failure}"));
            failure.exit_code()
        }
    }
}
