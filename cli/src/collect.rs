//! `predis collect`: exports the commands on a sample of a cluster's keys to access log files until it is stopped.

use clap::Args;
use futures_util::FutureExt;
use predis_cli_common::failure::Failure;
use predis_cli_common::key_file;
use predis_cli_common::logging;
use predis_cli_common::output;
use predis_cli_common::stop::Signals;
use predis_ctl::{
    members::ClusterArgs,
    time::{millis, parse_duration},
    words,
};
use predis_learn::export::{Counts, Export, ExportError, Folder, Limits, Spool};
use predis_node::system::SystemClock;
use predis_runtime::threads;
use predis_types::parse_size;
use serde_json::json;
use std::{path::PathBuf, sync::Arc, time::Duration};

/// How much may wait in memory while the disk fails.
const WAITING_BYTES: usize = 256 << 20;

/// Export the commands on a sample of a cluster's keys to compressed, encrypted CSV files.
///
/// Runs until it is stopped. The files contain key hashes, never keys or values. Requires the admin role.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  predis collect --out logs --key logs.key
  predis collect --addr 127.0.0.1:7201 --rate 1% --every 10s --keep 1d")]
pub(crate) struct CollectArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Output directory, inside --root; created if missing.
    #[arg(long, value_name = "DIR", default_value = "access-logs")]
    out: PathBuf,
    /// Never write or delete log files outside this directory.
    #[arg(long, value_name = "DIR", default_value = ".")]
    root: PathBuf,
    /// Encryption key file; created if missing [default: access-log.key in $XDG_CONFIG_HOME/predis or
    /// ~/.config/predis].
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Percentage of the keys whose commands are logged, rounded to one in N.
    #[arg(long, value_name = "N%", default_value = "0.1%", value_parser = one_in)]
    rate: u32,
    /// Interval between files.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    every: Duration,
    /// Delete files older than this.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = parse_duration)]
    keep: Duration,
    /// Maximum total size of the files; the oldest are deleted first.
    #[arg(long, value_name = "SIZE", default_value = "10gb", value_parser = parse_size)]
    keep_size: u64,
    /// Minimum disk space to leave free.
    #[arg(long, value_name = "SIZE", default_value = "256mb", value_parser = parse_size)]
    min_free: u64,
    /// Print the final counts as JSON.
    #[arg(long)]
    json: bool,
}

fn one_in(text: &str) -> Result<u32, &'static str> {
    let percent = words::percent(text).filter(|percent| (0.0001..=100.0).contains(percent));
    percent.map(|percent| (100.0 / percent).round() as u32).ok_or("must be a percentage from 0.0001% to 100%")
}

/// Collects until a signal.
pub(crate) fn run(args: &CollectArgs) -> Result<(), Failure> {
    logging::init(logging::Format::Text)?;
    let members = args.cluster.members()?;
    let folder = Folder::open(&args.root, &args.out).map_err(|error| match error {
        ExportError::Outside(..) => {
            Failure::usage(anyhow::anyhow!("{error}; use --root to allow another directory"))
        }
        _ => Failure::failed(error),
    })?;
    let key = key_file::access_log_key_path(args.key.as_deref())?;
    let limits = Limits {
        keep_ms: millis(args.keep),
        keep_bytes: args.keep_size,
        free_bytes: args.min_free,
        waiting_bytes: WAITING_BYTES,
    };
    let spool = Spool::new(folder, *key_file::secret(&key)?, limits);
    let runtime = threads::start("collect").map_err(Failure::failed)?;
    let Counts { files, written, dropped } = runtime.block_on(async {
        let mut signals = Signals::install().map_err(Failure::failed)?;
        let export =
            Export::begin(members, args.rate, spool, Arc::new(SystemClock)).await.map_err(Failure::failed)?;
        tracing::info!(one_in = args.rate, key_file = %key.display(), "collecting");
        Ok::<_, Failure>(export.run(millis(args.every), signals.next().map(drop).boxed()).await)
    })?;
    if args.json {
        return output::print(json!({ "files": files, "written": written, "dropped": dropped }));
    }
    output::print(format_args!("files: {files}, events written: {written}, dropped: {dropped}"))
}
