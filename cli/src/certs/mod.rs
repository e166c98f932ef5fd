//! `predis certs`: creates a private CA, issues certificates, and prints their contents.
//!
//! This is a convenience for users without a CA. Nodes accept certificates from any CA.

mod files;
mod init;
mod issue;
mod make;
mod mint;
mod parsed;
pub(crate) mod renewal;
mod show;

pub(crate) use make::{host, now_s};
pub(crate) use mint::SystemMint;

use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_cli_common::logging;

/// Create and inspect TLS certificates.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  predis certs init --host cache-1.example.org    # a CA, a node and a client certificate
  predis certs issue member --name cache-2 --host cache-2.example.org
  predis certs issue client --name billing
  predis certs show certs/node.crt")]
pub(crate) struct CertsArgs {
    #[command(subcommand)]
    command: CertsCommand,
}

#[derive(Debug, Subcommand)]
enum CertsCommand {
    Init(init::InitArgs),
    /// Issue a certificate signed by the CA that `predis certs init` created.
    #[command(subcommand)]
    Issue(issue::IssueCommand),
    Show(show::ShowArgs),
}

/// Runs one command.
pub(crate) fn run(args: &CertsArgs) -> Result<(), Failure> {
    logging::init(logging::Format::Text)?;
    match &args.command {
        CertsCommand::Init(args) => init::run(args),
        CertsCommand::Issue(command) => issue::run(command),
        CertsCommand::Show(args) => show::run(args),
    }
}
