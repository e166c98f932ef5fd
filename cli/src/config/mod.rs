//! Node configuration, and the `predis config` command that inspects it.
//!
//! ```text
//! the registry (predis_settings)    --> fields --> flags, variables, rules, schema, reference
//! flags, variables, file, defaults  --> Sources::resolve --> Resolved: each value and its origin, validated
//! ```

mod check;
mod document;
mod fields;
mod flags;
mod problem;
mod reference;
mod resolved;
mod rules;
mod schema;
mod typed;

#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use document::Document;
pub(crate) use fields::{Field, Name, fields};
pub(crate) use flags::Flags;
pub(crate) use predis_settings::{Change, File};
pub(crate) use problem::{Origin, Problem, Problems};
pub(crate) use resolved::{FILE_VARIABLE, Resolved, Setting, Sources, Variables};
pub(crate) use rules::parse_client_memory_limit;

use crate::server::ServerArgs;
use clap::{Args, Subcommand};
use predis_cli_common::failure::Failure;
use predis_cli_common::output;
use std::path::PathBuf;

/// Validate a node's configuration, or print its schema or reference.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  predis config check predis.toml
  predis config schema > predis.schema.json
  predis config reference")]
pub(crate) struct ConfigArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Check(Box<CheckArgs>),
    /// Print the JSON schema of the configuration file
    Schema,
    /// Print the reference of all settings as Markdown
    Reference,
}

/// Validate the settings that `predis server` would use with the same arguments, and print the source of each.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  predis config check predis.toml
  predis config check predis.toml --memory 8gb --json")]
struct CheckArgs {
    /// Configuration file; same as --config
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    server: ServerArgs,
}

/// Runs the command.
pub(crate) fn run(args: ConfigArgs) -> Result<(), Failure> {
    match args.command {
        Command::Check(args) => {
            let mut sources = args.server.sources();
            sources.config = args.file.or(sources.config);
            check::run(&sources, args.json)
        }
        Command::Schema => output::print(schema_text()),
        Command::Reference => output::print(reference::render(fields::fields())),
    }
}

/// The published schema.
fn schema_text() -> String {
    serde_json::to_string_pretty(&schema::published()).expect("a schema is JSON")
}
