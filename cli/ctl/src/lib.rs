//! The operator commands: `predis ctl`, `doctor`, `drill`, `federate`, `compliance` and `evidence`.
//!
//! Each group of commands has its own file. A command calls the admin API through a [`Session`] and returns an
//! [`answer::Answer`], which is printed here as text or JSON. Only streaming commands print their own output.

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
mod conversion;
pub mod doctor;
mod drain;
pub mod drill;
mod events;
pub mod evidence;
mod examples;
pub mod experiments;
mod export;
pub mod federate;
mod follow;
mod hotkeys;
mod import;
mod import_login;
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
mod whoami;
pub mod words;

#[cfg(test)]
mod tests;

use answer::Answer;
use clap::{Args, Subcommand};
use contexts::ContextsFile;
use predis_cli_common::failure::Failure;
use predis_cli_common::logging;
use predis_cli_common::output;
use predis_client::ConnectError;
pub use session::Session;
use std::sync::Arc;
pub use target::Target;
use target::TargetArgs;

/// Inspect and manage a cluster through any of its nodes.
#[derive(Debug, Args)]
#[command(after_help = examples::CTL)]
pub struct CtlArgs {
    #[command(flatten)]
    cluster: AskArgs,
    #[command(subcommand)]
    command: CtlCommand,
}

#[derive(Debug, Subcommand)]
enum CtlCommand {
    #[command(subcommand, after_help = examples::CLUSTER)]
    Cluster(cluster::ClusterCommand),
    #[command(after_help = examples::NODES)]
    Nodes(nodes::NodesArgs),
    #[command(after_help = examples::PARTITIONS)]
    Partitions(partitions::PartitionsArgs),
    #[command(after_help = examples::TOPOLOGY)]
    Topology(topology::TopologyArgs),
    #[command(subcommand, after_help = examples::TENANTS)]
    Tenants(tenants::TenantsCommand),
    #[command(subcommand, after_help = examples::USERS)]
    Users(users::UsersCommand),
    /// Show the user, tenant and role that the token belongs to.
    #[command(after_help = examples::WHOAMI)]
    Whoami,
    #[command(subcommand, after_help = examples::CONFIG)]
    Config(config::ConfigCommand),
    #[command(subcommand, after_help = examples::MODELS)]
    Models(models::ModelsCommand),
    #[command(after_help = examples::EXPERIMENTS)]
    Experiments(experiments::ExperimentsArgs),
    #[command(subcommand, after_help = examples::ROLLOUTS)]
    Rollouts(rollouts::RolloutsCommand),
    /// Show the metrics of all nodes.
    #[command(after_help = examples::METRICS)]
    Metrics(metrics::MetricsArgs),
    /// Show the most accessed or largest keys, from a sample of recent commands.
    #[command(after_help = examples::HOTKEYS)]
    Hotkeys(hotkeys::HotkeysArgs),
    #[command(after_help = examples::AUDIT)]
    Audit(audit::AuditArgs),
    #[command(subcommand, after_help = examples::BACKUP)]
    Backup(backup::BackupCommand),
    #[command(after_help = examples::IMPORT)]
    Import(import::ImportArgs),
    #[command(after_help = examples::EXPORT)]
    Export(export::ExportArgs),
    #[command(after_help = examples::WATCH)]
    Watch(events::WatchArgs),
    #[command(subcommand, after_help = examples::CONTEXT)]
    Context(context::ContextCommand),
}

/// Runs `predis ctl`.
///
/// # Errors
/// Fails if the arguments are invalid, the cluster cannot be reached, or it rejects the request.
pub fn run(args: &CtlArgs) -> Result<(), Failure> {
    logging::init(logging::Format::Text)?;
    if let CtlCommand::Context(command) = &args.command {
        let answer = context::run(&ContextsFile::of_user()?, &args.cluster.target, command)?;
        return show(&answer, args.cluster.json);
    }
    if let CtlCommand::Backup(command) = &args.command
        && let Some(answer) = backup::run_here(command, &args.cluster)?
    {
        return show(&answer, args.cluster.json);
    }
    if let CtlCommand::Export(export) = &args.command
        && let Some(answer) = export::from_backup(export, args.cluster.json)?
    {
        return show(&answer, args.cluster.json);
    }
    match (args.cluster.ask(async |session| ask(session, &args.command).await), &args.command) {
        (Err(Failure::Failed(error)), CtlCommand::Cluster(cluster::ClusterCommand::Shrink(shrink)))
            if shrink.skip_if_unreachable
                && matches!(error.downcast_ref(), Some(ConnectError::Unreachable { .. })) =>
        {
            tracing::warn!("{error:#}");
            show(&drain::shrunk(&[]), args.cluster.json)
        }
        (result, _) => result,
    }
}

/// Runs a command that needs a node. Returns `None` if the command has printed its own output.
async fn ask(session: &Session, command: &CtlCommand) -> Result<Option<Answer>, Failure> {
    Ok(Some(match command {
        CtlCommand::Cluster(command) => return cluster::run(session, command).await,
        CtlCommand::Nodes(args) => nodes::run(session, args).await?,
        CtlCommand::Partitions(args) => partitions::run(session, args).await?,
        CtlCommand::Tenants(command) => tenants::run(session, command).await?,
        CtlCommand::Users(command) => users::run(session, command).await?,
        CtlCommand::Whoami => whoami::run(session).await?,
        CtlCommand::Config(command) => config::run(session, command).await?,
        CtlCommand::Models(command) => models::run(session, command).await?,
        CtlCommand::Experiments(args) => experiments::run(session, args).await?,
        CtlCommand::Rollouts(command) => rollouts::run(session, command).await?,
        CtlCommand::Metrics(args) => metrics::run(session, args).await?,
        CtlCommand::Hotkeys(args) => hotkeys::run(session, args).await?,
        CtlCommand::Audit(args) => audit::run(session, args).await?,
        CtlCommand::Backup(command) => return backup::run(session, command).await,
        CtlCommand::Import(args) => import::run(session, args).await?,
        CtlCommand::Export(args) => export::from_cluster(session, args).await?,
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

/// Prints a command's output to standard output, as JSON or as text.
///
/// # Errors
/// Fails if standard output cannot be written.
pub fn show(answer: &Answer, as_json: bool) -> Result<(), Failure> {
    if as_json { output::print(format_args!("{:#}", answer.json)) } else { output::print(&answer.text) }
}

/// The flags that select a cluster and the output format.
#[derive(Debug, Args)]
pub struct AskArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Use this saved context instead of the current one.
    #[arg(long, value_name = "NAME", env = "PREDIS_CONTEXT", global = true)]
    context: Option<String>,
    /// Print JSON instead of text.
    #[arg(long, global = true)]
    json: bool,
}

impl AskArgs {
    /// Connects to the cluster, runs `ask`, and prints the output that it returns, if any.
    ///
    /// # Errors
    /// Fails if the connection or `ask` fails. If the address is a node's RESP or HTTP port, the error says so.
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
