//! `predis up`: runs a local cluster in one process, for development and evaluation.

use crate::config::File;
use crate::local::{self, LocalNode, Ports};
use crate::server::device::{self, Choice};
use crate::server::{data_dir_failure, parse_size};
use crate::trainer;
use anyhow::Context;
use clap::Args;
use futures_util::FutureExt;
use predis_cli_common::failure::Failure;
use predis_cli_common::key_file;
use predis_cli_common::logging;
use predis_cli_common::output;
use predis_cli_common::stop::Signals;
use predis_kernels::{Cuda, Device, Layout};
use predis_learn::{Trainer, TrainerSettings};
use predis_node::{BootstrapConfig, Io, Start, config::TenantPlacement, system::SystemClock};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::runtime::Runtime;

/// How far the ports of each kind lie from the base.
const PROXY_OFFSET: u16 = 100;
const GRPC_OFFSET: u16 = 200;
const METRICS_OFFSET: u16 = 300;

/// How many client connections each node takes, where the system's limits allow it.
const CLIENTS: usize = 10_000;

/// How often the console polls the cluster.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Run a local cluster in one process until Ctrl-C.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  predis up                                  # three nodes on ports 7001 to 7003
  predis up --nodes 5 --memory 256mb
  predis up --base-port 8001 --data-dir dev  # keep the cluster between runs
  predis up --nodes 1 --device auto --unixsocket predis.sock  # read tensors, from a GPU if there is one")]
pub(crate) struct UpArgs {
    /// Number of nodes.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=50))]
    nodes: u16,
    /// RESP port of the first node; further nodes use the following ports. The proxy port is this plus 100, the gRPC
    /// ports start at plus 200 and the metrics ports at plus 300.
    #[arg(long, value_name = "PORT", default_value_t = 7001, value_parser = clap::value_parser!(u16).range(1..=65_000))]
    base_port: u16,
    /// Directory that keeps the cluster between runs [default: a temporary directory, deleted on exit].
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Memory budget for keys on each node, such as 512mb or 8gb [default: no limit].
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    memory: Option<u64>,
    /// Where string values are stored: host, cuda:N for a GPU that all nodes share, or auto for cuda:0 if it is usable
    /// [default: host].
    #[arg(long, value_name = "DEVICE", value_parser = parse_device)]
    device: Option<String>,
    /// GPU memory for keys on each node, such as 4gb. It counts toward --memory [default: half of the free GPU memory,
    /// divided among the nodes].
    #[arg(long, value_name = "SIZE", requires = "device", value_parser = parse_device_memory)]
    device_memory: Option<u64>,
    /// Path of a Unix socket through which local programs read tensors. The first node listens on it, and serves the keys
    /// of all nodes.
    #[arg(long, value_name = "FILE")]
    unixsocket: Option<PathBuf>,
    /// Placement of the default tenant's keys in a new cluster: spread over all nodes, or colocated in one partition so
    /// that commands may combine any keys.
    #[arg(long, value_name = "PLACEMENT", value_parser = |text: &str| text.parse::<TenantPlacement>())]
    placement: Option<TenantPlacement>,
    /// Port of the web console on 127.0.0.1 [default: 8889, or any free port if that is in use].
    #[arg(long, value_name = "PORT")]
    console_port: Option<u16>,
    /// Configuration file for exporters and remediation rules, as for `predis ops --config`.
    #[arg(long, value_name = "FILE")]
    ops_config: Option<PathBuf>,
    /// Format of log lines.
    #[arg(long, value_enum, default_value_t)]
    log_format: logging::Format,
}

fn parse_device(text: &str) -> Result<String, &'static str> {
    Choice::of(text).map(|_| text.to_owned()).ok_or("must be host, auto, or cuda:N with the number of a GPU")
}

fn parse_device_memory(text: &str) -> Result<u64, String> {
    let bytes = parse_size(text)?;
    if Layout::BYTES.contains(&bytes) { Ok(bytes) } else { Err("must be 1mb to 256gb".to_owned()) }
}

/// Runs the cluster until a signal.
pub(crate) fn run(args: UpArgs) -> Result<(), Failure> {
    logging::init(args.log_format)?;
    let config = crate::ops::config(args.ops_config.as_deref())?;
    let console = crate::ops::bind_loopback(args.console_port)?;
    let mut gpu_shares = open_gpu(&args)?.into_iter();
    let main = Runtime::new().context("cannot start threads").map_err(Failure::failed)?;
    // Before there is a directory: a signal that killed the process would leave it behind.
    let mut signals = main.block_on(async { Signals::install() }).map_err(Failure::failed)?;
    let temporary = tempfile::Builder::new().prefix("predis-up-").tempdir();
    let temporary = temporary.context("cannot create a temporary directory").map_err(Failure::failed)?;
    let root = args.data_dir.clone().unwrap_or_else(|| temporary.path().to_owned());

    let clients = predis_node::system::affordable_clients(CLIENTS * usize::from(args.nodes));
    let clients = clients / usize::from(args.nodes);
    let mut nodes = Vec::new();
    for number in 1..=args.nodes {
        nodes.push(start(&args, &main, &root, number, clients.max(1), gpu_shares.next())?);
    }
    let ended = main.block_on(async {
        tokio::select! {
            settled = local::settled(&nodes) => settled.map(|()| None),
            signal = signals.next() => Ok(Some(signal)),
        }
    });
    let result = match ended {
        Ok(None) => check_placement(&args, &nodes[0])
            .and_then(|()| begin_training(&args, &main, &root))
            .and_then(|()| main.block_on(watch(&args, config, console, &root, signals.next()))),
        Ok(Some(_)) => Ok(()),
        Err(error) => Err(Failure::failed(error)),
    };
    tracing::info!("stopping");
    // Followers first: a leader that goes last need not be replaced.
    // Every node is stopped, even after one has failed to save.
    let stopped: Vec<Result<(), Failure>> = nodes.into_iter().rev().map(LocalNode::stop).collect();
    tracing::info!("stopped");
    result.and(stopped.into_iter().collect())
}

/// Reserves an equal share of the GPU for each node. Returns no shares if the nodes use host memory only.
fn open_gpu(args: &UpArgs) -> Result<Vec<Cuda>, Failure> {
    let Some(choice) = &args.device else { return Ok(Vec::new()) };
    let open = |bytes: Option<u64>| {
        let device_memory = bytes.map(|bytes| bytes.to_string());
        device::open(&File { device: choice.clone(), device_memory, ..File::default() })
    };
    let share_bytes = match args.device_memory {
        Some(bytes) => bytes,
        None => {
            // The nodes divide the default of one server. Each would otherwise take half of what the previous one left.
            let Some(whole) = open(None)? else { return Ok(Vec::new()) };
            let layout = &whole.about().layout;
            (layout.arena_bytes + layout.table_bytes()) / u64::from(args.nodes)
        }
    };
    let mut shares = Vec::new();
    for number in 1..=args.nodes {
        let opened = open(Some(share_bytes)).map_err(|failure| match number {
            1 => failure,
            _ => failure.map_message(|message| {
                format!(
                    "{message}; all {} nodes share this GPU, so lower --device-memory or --nodes",
                    args.nodes
                )
            }),
        })?;
        // With `auto`, either all nodes use the GPU or none does.
        let Some(share) = opened else { return Ok(Vec::new()) };
        shares.push(share);
    }
    Ok(shares)
}

/// Gives a node its share of the GPU, and the first node the Unix socket.
fn attach(args: &UpArgs, main: &Runtime, io: &mut Io, number: u16, gpu: Option<Cuda>) -> Result<(), Failure> {
    let file = File {
        // Without a value, `attach` would derive a budget from the container's limit, which `predis up` does not apply.
        memory: Some(args.memory.unwrap_or(u64::MAX).to_string()),
        unixsocket: args.unixsocket.clone().filter(|_| number == 1),
        ..File::default()
    };
    // A listener must register with a runtime, and the node's own does not exist yet.
    let _entered = main.enter();
    device::attach(io, &file, gpu).map_err(Failure::failed)
}

/// Fails if --placement differs from that of the cluster in --data-dir, because a tenant's placement cannot change.
fn check_placement(args: &UpArgs, node: &LocalNode) -> Result<(), Failure> {
    let existing = BootstrapConfig::from_metadata(&node.node().meta().published().state)
        .map(|founding| founding.placement);
    match (args.placement, existing) {
        (Some(wanted), Some(existing)) if wanted != existing => Err(Failure::usage(anyhow::anyhow!(
            "--placement {wanted} needs a new --data-dir: the default tenant of the existing cluster is {existing}"
        ))),
        _ => Ok(()),
    }
}

/// Has the cluster learn from its traffic, where a tenant's policy is `learned`.
fn begin_training(args: &UpArgs, main: &Runtime, root: &Path) -> Result<(), Failure> {
    let key = key_file::signing(&root.join("signing.key"))?;
    let members = predis_ctl::members::open_members(grpc(args, 1))?;
    main.spawn(
        Trainer::new(members, key.to_vec(), Arc::new(SystemClock), TrainerSettings::default())
            .run(trainer::EVERY),
    );
    Ok(())
}

/// Where the gRPC of a node listens.
fn grpc(args: &UpArgs, number: u16) -> String {
    format!("127.0.0.1:{}", args.base_port + GRPC_OFFSET + number - 1)
}

fn start(
    args: &UpArgs,
    main: &Runtime,
    root: &Path,
    number: u16,
    max_clients: usize,
    gpu: Option<Cuda>,
) -> Result<LocalNode, Failure> {
    let port = |offset: u16| format!("127.0.0.1:{}", args.base_port + offset + number - 1);
    let directory = root.join(format!("node-{number}"));
    let others = (1..=args.nodes).filter(|other| *other != number);
    let start = match number {
        // With another base port than before they have all moved.
        _ if directory.join(predis_node::IDENTITY_FILE).exists() => {
            Start::Join(others.map(|other| grpc(args, other)).collect())
        }
        1 => Start::Bootstrap(BootstrapConfig {
            placement: args.placement.unwrap_or(TenantPlacement::Spread),
            ..BootstrapConfig::default()
        }),
        _ => Start::Join(vec![grpc(args, 1)]),
    };
    let ports = Ports {
        listen: port(0),
        proxy: (number == 1).then(|| port(PROXY_OFFSET)),
        grpc: grpc(args, number),
        metrics: port(METRICS_OFFSET),
    };
    let config = local::config(format!("node-{number}"), ports, args.memory, max_clients, start);
    if let Some(orphaned) = predis_node::system::Orphaned::find(&directory, None).map_err(data_dir_failure)? {
        orphaned.set_aside().map_err(data_dir_failure)?;
    }
    let mut io = predis_node::system::open(&directory).map_err(data_dir_failure)?;
    attach(args, main, &mut io, number, gpu)?;
    LocalNode::boot(config, io)
}

fn welcome(args: &UpArgs, console: &str) -> String {
    let base = args.base_port;
    let nodes: Vec<String> = (0..args.nodes).map(|n| format!("127.0.0.1:{}", base + n)).collect();
    let socket = args.unixsocket.as_ref().map_or_else(String::new, |path| {
        let client = format!("predis_local.Client({:?})", path.to_string_lossy());
        format!("\n  {client:<59} tensors in Python, through the Unix socket")
    });
    format!(
        "A cluster of {} is up: {}\n\
         \n  redis-cli -c -p {base}                                        any Redis Cluster client\
         \n  redis-cli -p {}                                           any Redis client, through the proxy\
         \n  predis ctl --addr 127.0.0.1:{} cluster status             cluster health\
         \n  curl http://127.0.0.1:{}/metrics                          Prometheus metrics\
         \n  http://{console:<53}the console{socket}\
         \n\nPress Ctrl-C to stop.",
        if args.nodes == 1 { "one node".to_owned() } else { format!("{} nodes", args.nodes) },
        nodes.join(" "),
        base + PROXY_OFFSET,
        base + GRPC_OFFSET,
        base + METRICS_OFFSET,
    )
}

/// Prints how to connect, and serves the console until `end`.
async fn watch(
    args: &UpArgs,
    config: predis_ops::Config,
    listener: std::net::TcpListener,
    root: &Path,
    end: impl Future + Send,
) -> Result<(), Failure> {
    let cluster = predis_ops::Cluster { addr: grpc(args, 1), ..Default::default() };
    let ops = predis_ops::Ops::open(cluster, config, &root.join("ops.json"), POLL_INTERVAL)
        .map_err(Failure::usage)?;
    let listener = tokio::net::TcpListener::from_std(listener).map_err(Failure::failed)?;
    output::print(welcome(args, &listener.local_addr().map_err(Failure::failed)?.to_string()))?;
    ops.run(listener, predis_ops::ConsoleOptions::default(), end.map(drop).boxed()).await;
    Ok(())
}
