//! `predis server`: runs one node until it receives a signal. [`crate::config`] resolves its settings.

pub(crate) mod access;
mod admin_token;
pub(crate) mod bind;
pub(crate) mod container;
pub(crate) mod control;
pub(crate) mod device;
pub(crate) mod founding;
pub(crate) mod log_directory;
mod reload;
pub(crate) mod settings;

pub(crate) use predis_types::parse_size;
pub(crate) use settings::{log_format, profile, tls};

use crate::config::{File, Flags, Resolved, Sources, Variables};
use admin_token::AdminTokenError;
use anyhow::{Context, anyhow};
use clap::Args;
use futures_util::FutureExt;
use predis_cli_common::failure::Failure;
use predis_cli_common::logging;
use predis_cli_common::stop;
use predis_node::{
    BootError, ExitReason, IDENTITY_FILE, Node, NodeConfig, Start,
    system::{DataDirError, Orphaned},
};
use predis_runtime::{allocator, threads};
use reload::Reload;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stop::{Hangups, Signals};

/// Run one cluster node.
#[derive(Debug, Default, Args)]
#[command(after_help = "Examples:
  # Start a new cluster
  predis server --bootstrap --memory 1gb

  # Add a second node on the same machine
  predis server --join 127.0.0.1:7379 --data-dir node-2 --memory 1gb \\
      --listen 127.0.0.1:6380 --grpc 127.0.0.1:7380 --metrics 127.0.0.1:9091

  # Read the settings from a file
  predis server --config /etc/predis/predis.toml")]
pub(crate) struct ServerArgs {
    /// Configuration file in TOML; flags and PREDIS_* variables override it [env: PREDIS_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Create a new cluster, unless the data directory or a node in --join already belongs to one
    #[arg(long)]
    bootstrap: bool,
    #[command(flatten)]
    flags: Flags,
}

impl ServerArgs {
    /// These arguments together with the environment of this process.
    pub(crate) fn sources(self) -> Sources {
        let ServerArgs { config, bootstrap, flags } = self;
        Sources { config, bootstrap, flags, variables: Variables::of_process() }
    }
}

/// Runs a node until a signal or a failure ends it.
pub(crate) fn run(args: ServerArgs) -> Result<(), Failure> {
    let sources = args.sources();
    let began_small = allocator::begin_small();
    let resolved = sources.resolve().map_err(Failure::usage)?;
    crate::image::leave_root_for_server(&resolved.file.data_dir)?;
    let filter = logging::filter(&resolved.file.log).map_err(Failure::usage)?;
    let refilter = logging::start(log_format(&resolved.file), filter);
    if let Err(error) = predis_node::system::forbid_core_dumps() {
        tracing::warn!(%error, "cannot disable core dumps; a dump would contain keys, values and secrets");
    }
    let runtime = threads::start("predis").map_err(Failure::failed)?;
    runtime.block_on(async {
        // From here on SIGHUP ends nothing; one that comes before the node is up is heard when it is.
        let (mut signals, hangups) = Signals::of_server().map_err(Failure::failed)?;
        let data_dir = &resolved.file.data_dir;
        // Joining may take a while: a signal ends that too.
        let node = tokio::select! {
            booted = boot_or_rejoin(&resolved.file, async || boot(&resolved, sources.bootstrap).await) => booted?,
            signal = signals.next() => {
                tracing::info!(signal, "stopped before the node was up");
                return Ok(());
            }
        };
        control::publish_directories(&node, data_dir);
        let addrs = node.addresses();
        tracing::info!(resp = addrs.resp, grpc = addrs.grpc, metrics = addrs.metrics, "listening");
        tokio::spawn(allocator::tend(node.status().clone(), began_small));
        tokio::spawn(founding::compare(&node, &resolved));
        let file = resolved.file.clone();
        serve(node, signals, hangups, Reload::new(sources, resolved, refilter), &file).await
    })
}

/// Starts the node with `boot`. One that an orchestrator has scaled away, and now starts again, joins as a new node.
pub(crate) async fn boot_or_rejoin<T>(
    file: &File,
    mut boot: impl AsyncFnMut() -> Result<Result<T, BootError>, Failure>,
) -> Result<T, Failure> {
    match boot().await? {
        Err(BootError::Left { node, .. }) if file.forget_stopped_after > 0 && file.join.is_some() => {
            tracing::info!(%node, "this node is no longer a member: joining as a new one");
            let identity = file.data_dir.join(IDENTITY_FILE);
            let removed = std::fs::remove_file(&identity);
            removed
                .with_context(|| format!("cannot remove {}", identity.display()))
                .map_err(Failure::failed)?;
            boot().await?
        }
        booted => booted,
    }
    .map_err(boot_failure)
}

/// Opens the data directory and the device, and starts the node on them.
async fn boot(resolved: &Resolved, bootstrap: bool) -> Result<Result<Node, BootError>, Failure> {
    let data_dir = &resolved.file.data_dir;
    let cuda = device::open(&resolved.file)?;
    if let Some(orphaned) =
        Orphaned::find(data_dir, resolved.file.append_log_dir.as_deref()).map_err(data_dir_failure)?
    {
        if !bootstrap && resolved.file.join.is_none() {
            return Err(Failure::usage(anyhow!(
                "{} is missing: put it back, or use --join to set the other files aside and join as a new node",
                data_dir.join(IDENTITY_FILE).display()
            )));
        }
        orphaned.set_aside().map_err(data_dir_failure)?;
    }
    let mut io = predis_node::system::open(data_dir).map_err(data_dir_failure)?;
    log_directory::attach(&mut io, &resolved.file).await.map_err(Failure::failed)?;
    device::attach(&mut io, &resolved.file, cuda).map_err(Failure::failed)?;
    Ok(predis_node::boot(config(resolved, bootstrap)?, io).await)
}

/// Keeps a node running until it ends, or a signal ends it.
async fn serve(
    mut node: Node,
    mut signals: Signals,
    mut hangups: Hangups,
    mut reload: Reload,
    file: &File,
) -> Result<(), Failure> {
    let ended = loop {
        tokio::select! {
            ending = node.ended() => break Some(ending),
            signal = signals.next() => {
                tracing::info!(signal, "stopping");
                break None;
            }
            () = hangups.next() => reload.run(&node),
        }
    };
    if let Some(ending) = &ended {
        stay_after_leaving(file, ending, &mut signals).await;
    }
    shut_down(node, ended, signals, Duration::from_secs(file.drain_timeout.into())).await
}

/// Waits for a signal if the node has left under an orchestrator, which would restart the process and so make it join again.
pub(crate) async fn stay_after_leaving(file: &File, ending: &ExitReason, signals: &mut Signals) {
    if file.forget_stopped_after > 0 && matches!(ending, ExitReason::Left) {
        tracing::info!(
            "this node has left the cluster: waiting to be stopped; a restart makes it a new member"
        );
        signals.next().await;
    }
}

/// Stops a node and saves its keys. A node that has not `ended` by itself first hands its partitions over, unless another
/// signal arrives.
pub(crate) async fn shut_down(
    node: Node,
    ended: Option<ExitReason>,
    mut signals: Signals,
    drain_limit: Duration,
) -> Result<(), Failure> {
    if ended.is_none() {
        tokio::select! {
            () = node.drain(drain_limit).then(|()| node.retire()) => {}
            signal = signals.next() => tracing::info!(signal, "second signal received, stopping immediately"),
        }
    }
    if matches!(ended, Some(ExitReason::Failed(_))) {
        device::end_in_time();
    }
    let saved = node.shutdown().await;
    if let Err(error) = &saved {
        tracing::error!(%error, "keys cannot be saved");
    }
    match ended {
        Some(ExitReason::Failed(reason)) => {
            Err(Failure::failed(anyhow!("the node stopped after a fatal error: {reason}")))
        }
        Some(ExitReason::Left) => {
            tracing::info!("this node has left the cluster; its data directory can be deleted");
            Ok(())
        }
        None => {
            saved.map_err(|error| Failure::failed(anyhow!("keys cannot be saved: {error}")))?;
            tracing::info!("stopped");
            Ok(())
        }
    }
}

/// What the node is booted with. For a founding that is to require authentication the first token is made.
pub(crate) fn config(resolved: &Resolved, bootstrap: bool) -> Result<NodeConfig, Failure> {
    let file = &resolved.file;
    let mut config = settings::node(file, bootstrap);
    config.access = access::read(file.aclfile.as_deref(), predis_acl::ChannelDefault::None)?;
    config.max_clients = affordable_clients(config.max_clients);
    if let Start::Bootstrap(founding) | Start::JoinOrBootstrap(_, founding) = &mut config.start
        && founding.admin.is_none()
        && file.require_auth
        && !has_identity(&file.data_dir)
    {
        let (digest, path) = admin_token::prepare(&file.data_dir).map_err(admin_token_failure)?;
        tracing::info!(file = %path.display(), "the admin user's token is stored in this file");
        founding.admin = Some(digest.to_string());
    }
    Ok(config)
}

/// Whether a data directory belongs to a node already, which founds no other cluster.
pub(crate) fn has_identity(data_dir: &Path) -> bool {
    data_dir.join(IDENTITY_FILE).exists()
}

/// As many clients as the limit on open files allows of those wanted.
fn affordable_clients(wanted: usize) -> usize {
    let affordable = predis_node::system::affordable_clients(wanted);
    if affordable < wanted {
        tracing::warn!(
            wanted,
            affordable,
            "lowering max_clients to fit the limit on open files; raise the limit (ulimit -n) to allow more"
        );
    }
    affordable
}

/// What is wrong with a data directory: the user's choice of it, or the system's state.
pub(crate) fn data_dir_failure(error: DataDirError) -> Failure {
    match error {
        DataDirError::Foreign { .. } => Failure::usage(error),
        DataDirError::Unusable { .. } | DataDirError::InUse { .. } | DataDirError::NoThreads(_) => {
            Failure::failed(error)
        }
    }
}

/// What is wrong with the first token: what the file is, or the system's state.
fn admin_token_failure(error: AdminTokenError) -> Failure {
    match error {
        AdminTokenError::NoToken { .. } | AdminTokenError::Shared { .. } => Failure::usage(error),
        AdminTokenError::File { .. } | AdminTokenError::NoRandomness(_) => Failure::failed(error),
    }
}

/// What is wrong with a boot: what was asked for, or what happened.
pub(crate) fn boot_failure(error: BootError) -> Failure {
    match error {
        BootError::Left { .. }
        | BootError::OtherCluster { .. }
        | BootError::RunsElsewhere { .. }
        | BootError::NoLog { .. }
        | BootError::NoCluster
        | BootError::Tls(_) => Failure::usage(error),
        BootError::Bind { .. }
        | BootError::Data(_)
        | BootError::JoinRejected { .. }
        | BootError::JoinTimedOut { .. }
        | BootError::InvalidReply { .. }
        | BootError::Raft(_) => Failure::failed(error),
    }
}
