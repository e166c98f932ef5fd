//! `predis trainer`: trains eviction models from a cluster's traffic until it is stopped.

use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::key_file::KeyArgs;
use predis_cli_common::logging;
use predis_cli_common::stop::Signals;
use predis_ctl::{
    experiments::share,
    members::ClusterArgs,
    time::{millis, parse_duration},
};
use predis_learn::{Trainer, TrainerSettings};
use predis_metrics::port::{MetricsAddress, MetricsPort};
use predis_node::system::SystemClock;
use predis_replay::LogDirectory;
use predis_runtime::{allocator, threads};
use std::{path::PathBuf, sync::Arc, time::Duration};

/// The interval at which the trainer polls the nodes' shadow caches.
pub(crate) const EVERY: Duration = Duration::from_secs(2);

/// The metrics port unless a flag gives another.
const DEFAULT_METRICS_PORT: u16 = 9889;

/// Train eviction models on a cluster's live traffic and promote those that improve the hit ratio.
///
/// After the workload drifts, and on a schedule, the trainer replays a sample of the recent traffic against several
/// candidate models. The best one is evaluated in shadow caches, and then in an experiment on a share of the keys. Runs
/// until it is stopped. If several trainers run, only one is active at a time. Requires the admin role.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  predis trainer --addr 127.0.0.1:7379
  predis trainer --token-file admin.token --min-gain 0.5 --share 5% --max-duration 6h")]
pub(crate) struct TrainerArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The gRPC addresses of further nodes, separated by commas. They are tried if the node at --addr does not reply.
    #[arg(long, value_name = "HOST:PORT", env = "PREDIS_SEEDS", value_delimiter = ',', value_parser = address)]
    seeds: Vec<String>,
    #[command(flatten)]
    key: KeyArgs,
    /// Build a new candidate this often even if the traffic has not changed.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    every: Duration,
    /// Minimum hit ratio improvement for a promotion, in percentage points.
    #[arg(long, visible_alias = "least-gain", value_name = "POINTS", default_value = "0.1", value_parser = points)]
    min_gain: f64,
    /// Percentage of keys that the candidate handles during an experiment, from 0.01% to 50%.
    #[arg(long, value_name = "N%", default_value = "10%", value_parser = share)]
    share: u32,
    /// Time that a candidate has to prove an improvement, in shadow evaluation and again in the experiment.
    #[arg(long, visible_alias = "longest", value_name = "TIME", default_value = "1d", value_parser = parse_duration)]
    max_duration: Duration,
    /// Directory of `predis collect`. A fifth of a candidate's training data then comes from its access logs.
    #[arg(long, value_name = "DIR")]
    access_logs: Option<PathBuf>,
    /// Key file with which the access logs are encrypted [default: access-log.key in $XDG_CONFIG_HOME/predis or
    /// ~/.config/predis].
    #[arg(long, value_name = "FILE", requires = "access_logs")]
    log_key: Option<PathBuf>,
    /// HTTP address for the trainer's own /metrics, or `off`. It needs no token. The default is 127.0.0.1:9889, or a free
    /// port if that one is in use.
    #[arg(long, value_name = "HOST:PORT", env = "PREDIS_TRAINER_METRICS")]
    metrics: Option<MetricsAddress>,
}

fn address(text: &str) -> Result<String, &'static str> {
    match text.trim().rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(text.trim().to_owned()),
        _ => Err("must be HOST:PORT"),
    }
}

fn points(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|points| (0.0..=100.0).contains(points)).ok_or("must be a number from 0 to 100")
}

/// Trains until a signal.
pub(crate) fn run(args: &TrainerArgs) -> Result<(), Failure> {
    logging::init(logging::Format::Text)?;
    allocator::minimize_resident_memory();
    let settings = TrainerSettings {
        min_gain: args.min_gain / 100.0,
        share: args.share,
        max_duration_ms: millis(args.max_duration),
        interval_ms: millis(args.every),
        ..TrainerSettings::default()
    };
    let members = args.cluster.members()?.with_seeds(&args.seeds);
    let logs =
        args.access_logs.clone().map(|path| Arc::new(LogDirectory::new(path, args.log_key.clone())) as _);
    let trainer = Trainer::new(members, args.key.read()?.to_vec(), Arc::new(SystemClock), settings)
        .with_access_logs(logs);
    let runtime = threads::start("trainer").map_err(Failure::failed)?;
    runtime.block_on(async {
        let mut signals = Signals::install().map_err(Failure::failed)?;
        let metrics_port = match &args.metrics {
            Some(address) => MetricsPort::bind(address).await.map_err(Failure::failed)?,
            None => MetricsPort::bind_default(DEFAULT_METRICS_PORT).await,
        };
        if let Some(port) = metrics_port {
            let metrics = trainer.metrics();
            port.spawn(move || metrics.render());
        }
        tracing::info!("training");
        tokio::select! {
            () = trainer.run(EVERY) => {}
            signal = signals.next() => tracing::info!(signal, "stopped"),
        }
        Ok(())
    })
}
