//! `predis standalone`: runs one node that behaves as one Redis, configured as `redis-server` is.
//!
//! ```text
//! invocation.rs: is this command line meant for us?
//!   -> settings.rs: redis.conf and flags -> process.rs: daemonize, log -> directories.rs -> ports.rs, join.rs: addresses
//!   -> boot -> import.rs, redis_files.rs: dump.rdb and Redis's append-only file -> serve until a signal or SHUTDOWN
//!        '-> services/: the built-in trainer and console
//! ```

mod directories;
mod import;
pub(crate) mod invocation;
mod join;
mod ports;
mod probe;
mod process;
mod redis_files;
mod services;
mod settings;

pub(crate) use settings::PROTECTED_MODE_VARIABLE;

use crate::server::{self, founding};
use anyhow::{Context, anyhow};
use clap::Args;
use directories::Storage;
use import::Import;
use predis_cli_common::{
    addresses::Addresses,
    failure::Failure,
    output,
    stop::{Hangups, Signals},
};
use predis_node::{BootError, ExitReason, Io, Node, NodeConfig, Status};
use predis_redis_conf::Arguments;
use predis_runtime::{allocator, threads};
use predis_server::standalone::redis_primary;
use process::Process;
use services::{Console, ConsolePort, Host, supervise_trainer};
use settings::Settings;
use std::{ffi::OsString, time::Duration};

/// How often a starting node is polled for readiness.
const READY_POLL: Duration = Duration::from_millis(5);

/// How long the starter of the process is kept waiting for readiness. A node may need other nodes that are started after it.
const STARTER_WAIT: Duration = Duration::from_secs(5);

/// Run a drop-in replacement for one Redis server; takes the arguments of redis-server.
#[derive(Debug, Args)]
#[command(disable_version_flag = true)]
#[command(override_usage = "predis standalone [FILE] [--DIRECTIVE VALUE...]... [-]")]
#[command(after_help = "Common directives (flags override the file):
      --port <PORT>                 Port for clients [default: 6379]
      --bind <ADDRESS>...           Addresses for clients [default: * -::*]
      --dir <DIR>                   Directory for dump.rdb and the node's other files [default: .]
      --requirepass <PASSWORD>      Password for clients
      --protected-mode <yes|no>     Without a password, accept only local clients [default: yes]
      --maxmemory <SIZE>            Memory limit for keys, such as 100mb
      --maxmemory-policy <POLICY>   What to evict at the limit [default: noeviction]
      --built-in-trainer <yes|no>   Train and test models while the policy is learned [default: yes]
      --console-port <PORT>         Serve the web console on this port, such as 8889
      --console-bind <ADDRESS>      Address of the console [default: 127.0.0.1]
      --save <SECONDS CHANGES>...   When to take snapshots; \"\" for never [default: 3600 1 300 100 60 10000]
      --appendonly <yes|no>         Record every write in an append-only log [default: no]
      --appendfsync <POLICY>        When to sync the log to disk: always, everysec or no [default: everysec]
      --append-log-dir <DIR>        Directory for the log, relative to --dir [default: dump.predis/append-log]
      --replicaof <HOST> <PORT>     Follow a Redis or Valkey until REPLICAOF NO ONE
      --masterauth <PASSWORD>       Password for that server
      --aclfile <FILE>              Users in the format of ACL LIST
      --sentinel-port <PORT>        A further port for Sentinel clients, such as 26379
  -v, --version                     Print the version as redis-server does

Replicas and internal ports:
      --join <HOST:PORT>...         Become a replica of the node that has this client port
      --bootstrap-node <NAME>       The --name of the node that starts the server if all in --join are empty
      --advertise <HOST>            Let nodes on other machines reach this one under this name or address
      --insecure                    Allow that without TLS and authentication; only for a trusted network
      --grpc <HOST:PORT>            Address of the admin API [default: a free port]
      --metrics <HOST:PORT>         Address of /metrics [default: a free port]
      --cluster-listen <HOST:PORT>  Address to which other nodes forward commands [default: a free port]

As for `predis server`: --name, --zone, --region, --replication-factor [default: 3], --ack, --round-trip-ms,
--require-auth, --tls-ca, --tls-certificate, --tls-key, --tls-clients, --device, --device-memory, --log, --log-format

Examples:
  predis standalone
  predis standalone /etc/redis/redis.conf --daemonize no
  predis standalone --port 6380 --dir cache --maxmemory 100mb --maxmemory-policy allkeys-lru --save \"\"
  predis standalone --maxmemory 1gb --maxmemory-policy learned --console-port 8889
  predis standalone --port 6381 --dir replica --join 127.0.0.1:6379")]
pub(crate) struct StandaloneArgs {
    /// A redis.conf, then directives as flags; `-` also reads directives from standard input
    #[arg(value_name = "ARGUMENTS", trailing_var_arg = true, allow_hyphen_values = true)]
    args: Vec<OsString>,
}

/// Runs a node until a signal, SHUTDOWN or a failure ends it.
pub(crate) fn run(StandaloneArgs { args }: StandaloneArgs) -> Result<(), Failure> {
    if args.first().is_some_and(|first| first == "-v" || first == "--version") {
        return output::print(version());
    }
    let arguments = Arguments::parse(&args, &settings::SWITCHES).map_err(Failure::usage)?;
    let mut stdin = Vec::new();
    if arguments.reads_stdin {
        stdin = predis_redis_conf::read_text(std::io::stdin())
            .context("cannot read standard input")
            .map_err(Failure::usage)?;
    }
    let began_small = allocator::begin_small();
    let settings = Settings::read(arguments, &stdin)?;
    crate::image::leave_root_for_server(&settings.dir)?;
    if process::must_detach(&settings.conf) {
        return process::run_detached(&args, &stdin);
    }
    let mut process = Process::start(&settings)?;
    settings.log_notices();
    let runtime = threads::start("predis").map_err(Failure::failed)?;
    let result = runtime.block_on(serve(settings, &mut process, began_small));
    process.log_failure(&result);
    result
}

/// Returns the line of `redis-server --version`, from which scripts take the version after `v=`.
fn version() -> String {
    format!(
        "Redis server v={} sha={}:0 malloc=mimalloc bits={} build=predis-{}",
        predis_script::REDIS_VERSION,
        crate::version::commit().unwrap_or(predis_server::UNKNOWN_COMMIT),
        usize::BITS,
        env!("CARGO_PKG_VERSION")
    )
}

async fn serve(mut settings: Settings, process: &mut Process, began_small: bool) -> Result<(), Failure> {
    let (mut signals, hangups) = Signals::of_server().map_err(Failure::failed)?;
    let file = settings.node.file.clone();
    let attempt = async || {
        // An earlier attempt has replaced the addresses in it.
        settings.node.file = file.clone();
        boot(&mut settings, process).await
    };
    let Booted { mut node, import, storage, console_port } = tokio::select! {
        biased;
        booted = server::boot_or_rejoin(&file, attempt) => booted?,
        signal = signals.next() => {
            tracing::info!(signal, "stopped before the node was up");
            return Ok(());
        }
    };
    server::control::publish_directories(&node, &settings.node.file.data_dir);
    record_addresses(&node, &settings, storage);
    tokio::spawn(allocator::tend(node.status().clone(), began_small));
    tokio::spawn(founding::compare(&node, &settings.node));
    let standalone = node.standalone().expect("the node was booted in standalone mode").clone();
    let mut log_level = standalone.watch_settings();
    let log_filter = process.log_filter();
    let status = node.status().clone();
    let host = Host::new(&node, &settings, storage);
    let mut console = Console::new(host.clone(), console_port);
    let stop = tokio::select! {
        stop = operate(&mut node, &settings, import, process, hangups) => stop,
        () = stop_signal(&mut signals, &status) => Stop::Requested,
        () = standalone.saving.shutdown_requested() => {
            tracing::info!("stopping: a client sent SHUTDOWN");
            Stop::Requested
        }
        never = log_filter.follow(&mut log_level) => never,
        never = supervise_trainer(host, &standalone) => never,
        never = console.supervise() => never,
    };
    process.notify_stopping();
    // A console that outlived the node would record its stop as an outage.
    console.stop().await;
    match stop {
        Stop::Requested => server::shut_down(node, None, signals, Duration::ZERO).await,
        Stop::Ended(ending) => {
            server::stay_after_leaving(&file, &ending, &mut signals).await;
            server::shut_down(node, Some(ending), signals, Duration::ZERO).await
        }
        Stop::StartFailed(error) => {
            // The reason why the start failed matters more than a failure to stop.
            let _ = server::shut_down(node, None, signals, Duration::ZERO).await;
            Err(Failure::failed(error))
        }
    }
}

/// A node that has booted, and what its start has prepared.
struct Booted {
    node: Node,
    import: Option<Import>,
    storage: Storage,
    console_port: Option<ConsolePort>,
}

/// Opens the directories and the ports, and starts the node on them.
async fn boot(settings: &mut Settings, process: &mut Process) -> Result<Result<Booted, BootError>, Failure> {
    let (io, storage) = directories::open(settings).await?;
    let console_port = ConsolePort::open(settings)?;
    process.write_pidfile(&settings.conf);
    let mut config = node_config(settings, &io, storage).await?;
    let import = Import::prepare(settings, &io).await.map_err(Failure::failed)?;
    settings.server.is_loading = import.is_some();
    settings.server.restores_cutover = import.as_ref().is_some_and(|import| import.restores_cutover);
    check_replicaof(settings, &io).await?;
    config.access = settings.access.clone();
    config.standalone = Some(settings.server.clone());
    Ok(predis_node::boot(config, io).await.map(|node| Booted { node, import, storage, console_port }))
}

/// Fails if the `replicaof` line of a new server names a Predis. Other nodes may ignore the line, and after a move a Predis may well
/// have that address.
async fn check_replicaof(settings: &Settings, io: &Io) -> Result<(), Failure> {
    let (file, own) = (&settings.node.file, &settings.server);
    let applies = file.join.is_none() && !server::has_identity(&file.data_dir) && !own.restores_cutover;
    let Some(primary) = own.replicaof.as_ref().filter(|_| applies) else { return Ok(()) };
    let checked = redis_primary::ensure_is_redis(&*io.connector, &own.settings, primary).await;
    checked.map_err(|reason| Failure::usage(anyhow!("replicaof: {reason}")))
}

/// Resolves when a signal has arrived and the keys are safe. As in Redis, a node that cannot save them keeps serving.
async fn stop_signal(signals: &mut Signals, status: &Status) {
    loop {
        let signal = signals.next().await;
        tracing::info!(signal, "stopping");
        if status.prepare_stop().await.is_ok() {
            return;
        }
    }
}

/// Settles the addresses that depend on the data directory and on other nodes, and returns what the node boots with.
async fn node_config(settings: &mut Settings, io: &Io, storage: Storage) -> Result<NodeConfig, Failure> {
    match storage {
        Storage::Disk => ports::reuse_previous(&mut settings.node.file, &settings.server),
        Storage::Memory => ports::prefer_defaults(&mut settings.node.file, &settings.server),
    }
    let file = &settings.node.file;
    if file.join.is_none() {
        return server::config(&settings.node, true);
    }
    let is_empty = !server::has_identity(&file.data_dir);
    settings.node.file.join = tokio::select! {
        biased;
        error = predis_node::reply_as_empty(&settings.server.settings, io), if is_empty && file.founder.is_some() => {
            return Err(server::boot_failure(error));
        }
        found = join::admin_addresses(settings, server::settings::is_bootstrap_node(file)) => found?,
    };
    server::config(&settings.node, false)
}

/// Logs the internal ports, and stores them where `predis ctl` and `predis health` look.
fn record_addresses(node: &Node, settings: &Settings, storage: Storage) {
    let bound = node.addresses();
    let addresses =
        Addresses { cluster: bound.resp.clone(), grpc: bound.grpc.clone(), metrics: bound.metrics.clone() };
    let data_dir = &settings.node.file.data_dir;
    // A full disk must not keep the node from serving reads.
    if storage == Storage::Disk
        && Addresses::read(data_dir).ok().as_ref() != Some(&addresses)
        && let Err(error) = addresses.write(data_dir)
    {
        tracing::warn!(%error, "cannot record the internal ports, so `predis ctl` and `predis health` need them as flags");
    }
    tracing::info!(
        grpc = addresses.grpc,
        metrics = addresses.metrics,
        cluster = addresses.cluster,
        "internal ports"
    );
}

/// Why a node stops.
enum Stop {
    /// A signal or SHUTDOWN.
    Requested,
    Ended(ExitReason),
    StartFailed(anyhow::Error),
}

/// Completes the start, and then handles SIGHUP until the node ends by itself.
async fn operate(
    node: &mut Node,
    settings: &Settings,
    import: Option<Import>,
    process: &Process,
    mut hangups: Hangups,
) -> Stop {
    if let Err(stop) = complete_start(node, settings, import, process).await {
        return stop;
    }
    loop {
        tokio::select! {
            ending = node.ended() => return Stop::Ended(ending),
            // Like Redis, a standalone node does not reread its configuration.
            () = hangups.next() => {
                if let Err(error) = node.reload_certificates() {
                    tracing::error!("cannot reload the certificates: {:#}", anyhow::Error::from(error));
                }
            }
        }
    }
}

async fn complete_start(
    node: &mut Node,
    settings: &Settings,
    import: Option<Import>,
    process: &Process,
) -> Result<(), Stop> {
    if let Some(import) = import {
        until_ready(node).await?;
        let status = node.status().clone();
        tokio::select! {
            imported = import.run(&status, settings) => imported.map_err(Stop::StartFailed)?,
            ending = node.ended() => return Err(Stop::Ended(ending)),
        }
        node.finish_loading();
    }
    tokio::time::timeout(STARTER_WAIT, until_ready(node)).await.unwrap_or(Ok(()))?;
    process.notify_started();
    until_ready(node).await?;
    // Test harnesses wait for these words of Redis.
    tracing::info!("Ready to accept connections");
    Ok(())
}

async fn until_ready(node: &mut Node) -> Result<(), Stop> {
    while node.status().started().is_err() {
        if let Ok(ending) = tokio::time::timeout(READY_POLL, node.ended()).await {
            return Err(Stop::Ended(ending));
        }
    }
    Ok(())
}
