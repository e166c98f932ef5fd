//! `predis ctl`: the admin API on the command line, and the contexts that say which cluster is meant.
//!
//! One file a group of commands. A command asks through a [`session::Session`] and gives an [`answer::Answer`], which
//! is printed here; only what goes on for long prints for itself.

mod accept_loss;
pub mod answer;
mod audit;
mod backup;
mod bar;
mod blocked;
mod cluster;
pub mod compliance;
mod config;
mod context;
mod contexts;
pub mod doctor;
mod drain;
mod events;
pub mod evidence;
pub mod experiments;
pub mod federate;
mod follow;
mod hotkeys;
mod import;
mod majority;
pub mod members;
mod metrics;
mod models;
mod nodes;
mod partitions;
mod port;
mod recover;
pub mod rollouts;
mod session;
mod shadows;
mod status;
pub mod table;
mod target;
mod tenants;
pub mod time;
mod token;
mod topology;
mod users;
mod wait;
pub mod words;

#[cfg(test)]
mod tests;

use answer::Answer;
use clap::{Args, Subcommand};
use contexts::ContextsFile;
use predis_cli_common::failure::Failure;
use predis_cli_common::logging;
use predis_cli_common::output;
use session::Session;
use std::sync::Arc;
use target::{Target, TargetArgs};

/// See and change a cluster, through any of its nodes.
#[derive(Debug, Args)]
pub struct CtlArgs {
    #[command(flatten)]
    cluster: AskArgs,
    #[command(subcommand)]
    command: CtlCommand,
}

#[derive(Debug, Subcommand)]
enum CtlCommand {
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    Nodes(nodes::NodesArgs),
    Partitions(partitions::PartitionsArgs),
    Topology(topology::TopologyArgs),
    #[command(subcommand)]
    Tenants(tenants::TenantsCommand),
    #[command(subcommand)]
    Users(users::UsersCommand),
    #[command(subcommand)]
    Config(config::ConfigCommand),
    #[command(subcommand)]
    Models(models::ModelsCommand),
    #[command(subcommand)]
    Experiments(experiments::ExperimentsCommand),
    /// Move the partitions to another group of nodes, share by share.
    #[command(subcommand)]
    Rollouts(rollouts::RolloutsCommand),
    /// The metrics of all nodes.
    Metrics(metrics::MetricsArgs),
    /// The hottest or biggest keys in use.
    Hotkeys(hotkeys::HotkeysArgs),
    Audit(audit::AuditArgs),
    #[command(subcommand)]
    Backup(backup::BackupCommand),
    Import(import::ImportArgs),
    Watch(events::WatchArgs),
    #[command(subcommand)]
    Context(context::ContextCommand),
}

/// Runs one command.
pub fn run(args: &CtlArgs) -> Result<(), Failure> {
    logging::init(logging::Format::Text)?;
    if let CtlCommand::Context(command) = &args.command {
        let answer = context::run(&ContextsFile::of_user()?, &args.cluster.target, command)?;
        return show(&answer, args.cluster.json);
    }
    if let CtlCommand::Backup(command) = &args.command
        && let Some(answer) = backup::run_here(command)?
    {
        return show(&answer, args.cluster.json);
    }
    args.cluster.ask(async |session| ask(session, &args.command).await)
}

/// What a command that needs a node answers; `None` when it has shown it all.
async fn ask(session: &Session, command: &CtlCommand) -> Result<Option<Answer>, Failure> {
    Ok(Some(match command {
        CtlCommand::Cluster(command) => return cluster::run(session, command).await,
        CtlCommand::Nodes(args) => nodes::run(session, args).await?,
        CtlCommand::Partitions(args) => partitions::run(session, args).await?,
        CtlCommand::Tenants(command) => tenants::run(session, command).await?,
        CtlCommand::Users(command) => users::run(session, command).await?,
        CtlCommand::Config(command) => config::run(session, command).await?,
        CtlCommand::Models(command) => models::run(session, command).await?,
        CtlCommand::Experiments(command) => experiments::run(session, command).await?,
        CtlCommand::Rollouts(command) => rollouts::run(session, command).await?,
        CtlCommand::Metrics(args) => metrics::run(session, args).await?,
        CtlCommand::Hotkeys(args) => hotkeys::run(session, args).await?,
        CtlCommand::Audit(args) => audit::run(session, args).await?,
        CtlCommand::Backup(command) => return backup::run(session, command).await,
        CtlCommand::Import(args) => import::run(session, args).await?,
        CtlCommand::Topology(args) => {
            topology::run(session, args).await?;
            return Ok(None);
        }
        CtlCommand::Watch(args) => {
            events::run(session, args).await?;
            return Ok(None);
        }
        CtlCommand::Context(_) => return Ok(None),
    }))
}

pub fn show(answer: &Answer, as_json: bool) -> Result<(), Failure> {
    if as_json { output::print(format_args!("{:#}", answer.json)) } else { output::print(&answer.text) }
}

/// Which cluster is asked, and how its answer is printed.
#[derive(Debug, Args)]
pub struct AskArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The context to use instead of the one in use.
    #[arg(long, value_name = "NAME", env = "PREDIS_CONTEXT", global = true)]
    context: Option<String>,
    /// Answer in JSON.
    #[arg(long, global = true)]
    json: bool,
}

impl AskArgs {
    /// Connects, asks, and prints the answer.
    pub fn ask(
        &self,
        ask: impl AsyncFnOnce(&Session) -> Result<Option<Answer>, Failure>,
    ) -> Result<(), Failure> {
        let target = Target::read(self.target.settle(self.context.as_deref())?)?;
        predis_cli_common::runtime::block_on(async {
            let channel = match target.connect().await {
                Ok(channel) => channel,
                Err(failure) => return Err(port::explain(&target, failure).await),
            };
            let session = Session { channel, target: Arc::new(target), json: self.json };
            match ask(&session).await {
                Ok(Some(answer)) => show(&answer, self.json),
                Ok(None) => Ok(()),
                Err(failure) => Err(port::explain(&session.target, failure).await),
            }
        })?
    }
}
