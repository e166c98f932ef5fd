//! `predis append-log`: checks and repairs the append-only log of a stopped node.

use anyhow::{Context, anyhow, bail};
use clap::{Args, Subcommand};
use predis_cli_common::{addresses::DATA_DIR_EXTENSION, failure::Failure, output, runtime::block_on};
use predis_io::{Directory, FileDirectory};
use predis_log::{DEFAULT_DIRECTORY, LOCATION_FILE, Repair, RepairMode, TornTail, repair};
use serde_json::{Value, json};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

/// How often progress is printed.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Check or repair the append-only log of a stopped node.
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:
  predis append-log check /var/lib/predis
  predis append-log repair /var/lib/predis --yes                   # keep everything before the damage
  predis append-log repair /var/lib/predis --yes --skip-damaged    # keep what follows it too")]
pub(crate) enum AppendLogCommand {
    /// Read the whole log, and show what a repair would keep. Exits with status 1 if the log is damaged.
    Check(LogArgs),
    /// Cut the log at the first damage, so that the node can start.
    Repair {
        #[command(flatten)]
        log: LogArgs,
        /// Drop only the damaged frames. The keys that they changed may then be missing, outdated or incomplete.
        #[arg(long)]
        skip_damaged: bool,
        /// Accept the loss. Without this flag, nothing is changed.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct LogArgs {
    /// The log's directory, the node's data directory, or the `dir` of standalone mode.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Runs `predis append-log`.
pub(crate) fn run(command: &AppendLogCommand) -> Result<(), Failure> {
    match command {
        AppendLogCommand::Check(log) => block_on(check(log))?,
        AppendLogCommand::Repair { log, skip_damaged, yes } => {
            let mode = if *skip_damaged { RepairMode::SkipDamaged } else { RepairMode::Cut };
            block_on(repair_log(log, mode, *yes))?
        }
    }
}

async fn check(args: &LogArgs) -> Result<(), Failure> {
    let directory = open(&args.directory).await.map_err(Failure::failed)?;
    // Skipping finds all damage, where cutting stops at the first.
    let skipping = plan(&directory, RepairMode::SkipDamaged).await?;
    let mut report = Report::new(&*directory, &skipping);
    if skipping.damage.is_empty() {
        return report.print(args.json);
    }
    report.add_outcome("cut", "`repair` would keep", &plan(&directory, RepairMode::Cut).await?);
    report.add_outcome("skip_damaged", "`repair --skip-damaged` would keep", &skipping);
    report.print(args.json)?;
    Err(Failure::failed(anyhow!(
        "the append-only log is damaged: copy the directory, then run `predis append-log repair`"
    )))
}

async fn repair_log(args: &LogArgs, mode: RepairMode, is_confirmed: bool) -> Result<(), Failure> {
    let directory = open(&args.directory).await.map_err(Failure::failed)?;
    let repair = plan(&directory, mode).await?;
    let mut report = Report::new(&*directory, &repair);
    if repair.damage.is_empty() {
        return report.print(args.json);
    }
    if !is_confirmed {
        report.add_outcome("planned", "The repair would keep", &repair);
        report.print(args.json)?;
        return Err(Failure::usage(anyhow!("nothing was changed: pass --yes to accept the loss")));
    }
    repair.apply(&*directory).await.map_err(Failure::failed)?;
    report.add_outcome("repaired", "Repaired. The log keeps", &repair);
    report.print(args.json)
}

/// Finds the log in or below `path`, and locks it against a running node.
async fn open(path: &Path) -> anyhow::Result<Arc<dyn Directory>> {
    // An error message names a segment, so a user may well pass that.
    let path = std::path::absolute(path)?;
    let path = path.parent().filter(|_| path.is_file()).unwrap_or(&path);
    let entries = path.read_dir().with_context(|| format!("cannot read {}", path.display()))?;
    let standalone = entries.flatten().map(|entry| entry.path());
    let standalone =
        standalone.filter(|path| path.extension().is_some_and(|extension| extension == DATA_DIR_EXTENSION));
    let data_dirs = standalone.chain([path.to_owned()]);
    let mut logs: Vec<PathBuf> =
        data_dirs.map(|dir| log_directory(&dir)).filter(|dir| dir.is_dir()).collect();
    if let [first, second, ..] = &logs[..] {
        bail!("there are several logs, such as {} and {}: name one", first.display(), second.display());
    }
    let directory = FileDirectory::new(logs.pop().unwrap_or_else(|| path.to_owned()));
    directory.lock().await.context("the node must be stopped")?;
    Ok(Arc::new(directory))
}

/// Returns where the node with this data directory keeps its log.
fn log_directory(data_dir: &Path) -> PathBuf {
    let default = data_dir.join(DEFAULT_DIRECTORY);
    // The default comes first, because a copy of a data directory still names the original's log.
    let has_default = default.read_dir().is_ok_and(|mut entries| entries.next().is_some());
    let recorded = std::fs::read_to_string(data_dir.join(LOCATION_FILE)).ok().filter(|_| !has_default);
    recorded.map_or(default, PathBuf::from)
}

async fn plan(directory: &Arc<dyn Directory>, mode: RepairMode) -> Result<Repair, Failure> {
    let mut printed_at = Instant::now();
    let progress = |read_bytes: u64, total_bytes: u64| {
        if printed_at.elapsed() >= PROGRESS_INTERVAL {
            printed_at = Instant::now();
            output::say(format_args!("read {} of {} MiB", read_bytes >> 20, total_bytes >> 20));
        }
    };
    repair(directory, mode, progress).await.map_err(Failure::failed)
}

/// The result as text and as JSON.
struct Report {
    lines: Vec<String>,
    json: Value,
}

impl Report {
    fn new(directory: &dyn Directory, repair: &Repair) -> Report {
        let Repair { damage, recovery, .. } = repair;
        let path = directory.path_of("");
        let mut report = Report {
            lines: damage.iter().map(|damage| format!("Damaged: {damage}")).collect(),
            json: json!({ "directory": path, "damage": damage, "torn_tail": recovery.torn_tail }),
        };
        if damage.is_empty() {
            report.add_outcome("intact", &format!("{path} is intact. It has"), repair);
        }
        if let Some(TornTail { file, offset, size_bytes }) = &recovery.torn_tail {
            report.lines.push(format!(
                "{file}, offset {offset}: a crash left a torn write of {size_bytes} bytes. The node cuts it off when it starts."
            ));
        }
        report
    }

    fn add_outcome(&mut self, field: &str, introduction: &str, repair: &Repair) {
        let partitions = repair.recovery.replicas.len();
        let kept_bytes = repair.recovery.manifest.readable_bytes();
        let dropped_bytes = repair.dropped_bytes;
        self.json[field] =
            json!({ "partitions": partitions, "kept_bytes": kept_bytes, "dropped_bytes": dropped_bytes });
        let noun = if partitions == 1 { "partition" } else { "partitions" };
        let total =
            if dropped_bytes > 0 { format!(" of {}", kept_bytes + dropped_bytes) } else { String::new() };
        self.lines.push(format!("{introduction} {kept_bytes}{total} bytes, and {partitions} {noun}."));
    }

    fn print(&self, is_json: bool) -> Result<(), Failure> {
        if is_json {
            output::print(format_args!("{:#}", self.json))
        } else {
            output::print(self.lines.join("\n"))
        }
    }
}
