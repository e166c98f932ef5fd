//! `predis collect`: writes a sample of a cluster's commands into files, for as long as it runs. Does not know how.

use clap::Args;
use predis_cli_common::failure::Failure;
use predis_cli_common::home;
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
use predis_types::parse_size;
use serde_json::json;
use std::{path::PathBuf, sync::Arc, time::Duration};

/// How much may wait in memory while the disk fails.
const WAITING_BYTES: usize = 256 << 20;

/// Write a sample of a cluster's commands into compressed, encrypted CSV files.
///
/// Runs until it is told to stop. Files have hashes of keys, and neither keys nor values. It needs the role admin.
#[derive(Debug, Args)]
pub(crate) struct CollectArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The folder of the files, within --root; made if there is none.
    #[arg(long, value_name = "DIR", default_value = "access-logs")]
    out: PathBuf,
    /// No log is written or removed outside this folder.
    #[arg(long, value_name = "DIR", default_value = ".")]
    root: PathBuf,
    /// The key that encrypts them; made if there is none [default: access-log.key beside the contexts of `predis ctl`].
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// The share of the commands that is sampled, rounded to one in a whole number.
    #[arg(long, value_name = "N%", default_value = "0.1%", value_parser = one_in)]
    rate: u32,
    /// How often a file is written.
    #[arg(long, value_name = "TIME", default_value = "1m", value_parser = parse_duration)]
    every: Duration,
    /// For how long files are kept.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = parse_duration)]
    keep: Duration,
    /// How much they may take together; the oldest go first.
    #[arg(long, value_name = "SIZE", default_value = "10gb", value_parser = parse_size)]
    keep_size: u64,
    /// How much of the disk must stay free.
    #[arg(long, value_name = "SIZE", default_value = "256mb", value_parser = parse_size)]
    min_free: u64,
    /// Print the counts at the end as JSON.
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
        ExportError::Outside(..) => Failure::usage(anyhow::anyhow!("{error}; --root names another folder")),
        _ => Failure::failed(error),
    })?;
    let key = args.key.clone().map_or_else(|| home::file("access-log.key"), Ok)?;
    let limits = Limits {
        keep_ms: millis(args.keep),
        keep_bytes: args.keep_size,
        free_bytes: args.min_free,
        waiting_bytes: WAITING_BYTES,
    };
    let spool = Spool::new(folder, *key_file::secret(&key)?, limits);
    let runtime = crate::threads::start("collect").map_err(Failure::failed)?;
    let Counts { files, written, dropped } = runtime.block_on(async {
        let mut signals = Signals::install().map_err(Failure::failed)?;
        let export =
            Export::begin(members, args.rate, spool, Arc::new(SystemClock)).await.map_err(Failure::failed)?;
        tracing::info!(one_in = args.rate, key_file = %key.display(), "collecting");
        Ok::<_, Failure>(export.run(millis(args.every), signals.next()).await)
    })?;
    if args.json {
        return output::print(json!({ "files": files, "written": written, "dropped": dropped }));
    }
    output::print(format_args!("files: {files}, events written: {written}, dropped: {dropped}"))
}
