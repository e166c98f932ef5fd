//! The arguments of `predis demo`.

use crate::{cluster::NODES, workload::Workload};
use anyhow::anyhow;
use clap::{
    Args,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser},
};
use predis_cli_common::failure::Failure;
use predis_policy::PolicyKind;
use predis_trace::is_standard_input;
use predis_types::parse_size;
use std::{
    io::{IsTerminal, stdin, stdout},
    path::PathBuf,
};

/// The default average request rates, per second.
const LIVE_RATE: u64 = 20_000;
const HEADLESS_RATE: u64 = 8_000;
const CONSOLE_RATE: u64 = 8_000;

/// Watch a local cluster serve traffic, lose a node and recover.
///
/// Starts three nodes in this process and sends them a generated workload (drifting popularity, scans and a daily
/// cycle) or a trace. The cluster's hit ratio is shown next to that of LRU, FIFO and S3-FIFO caches. Three eighths into
/// the run, half of the generated traffic changes its pattern and the cluster has to adapt. Halfway through, one node
/// is killed. With --console, you follow the story in the web console instead.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  predis demo                                   # live view; press q to quit
  predis demo --console                         # follow it in the web console
  predis demo --headless --seconds 10           # print a summary only
  predis demo --trace trace.csv --policy lru    # use your own trace
  predis demo --json --seed 7                   # a reproducible report")]
pub struct DemoArgs {
    /// Use this trace as the workload: a CSV file with columns such as time,key,size, or any format that `predis
    /// replay` reads.
    #[arg(long, value_name = "FILE")]
    pub(crate) trace: Option<PathBuf>,
    /// Length of the workload in seconds.
    #[arg(long, value_name = "N", default_value_t = 75, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) seconds: u64,
    /// Average requests per second [default: 20000; 8000 with --headless or --console].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub(crate) rate: Option<u64>,
    /// Do not show the live view: send requests one at a time, as fast as possible, and print a summary.
    #[arg(long)]
    pub(crate) headless: bool,
    /// Print one JSON report instead of a summary; implies --headless.
    #[arg(long)]
    pub(crate) json: bool,
    /// Serve the web console instead of the live view, and keep the cluster running until Ctrl-C. The story then also has
    /// keys of every type, a second tenant, replicas and a rollout.
    #[arg(long, conflicts_with_all = ["headless", "json"])]
    pub(crate) console: bool,
    /// Port of the console on 127.0.0.1 [default: 8889, or any free port if that is in use].
    #[arg(long, value_name = "PORT", requires = "console")]
    pub(crate) console_port: Option<u16>,
    /// Do not open the console in a browser.
    #[arg(long, requires = "console")]
    pub(crate) no_browser: bool,
    /// Seed for the workload and the nodes.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u64,
    /// Memory budget of each node, such as 512kb or 8mb [default: 1/120 of the working set, or 1/15 for a trace; at
    /// least 256kb].
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    pub(crate) memory: Option<u64>,
    /// Eviction policy. With `learned`, the cluster trains models on the workload and promotes those that prove better.
    #[arg(long, value_name = "NAME", default_value = "learned", ignore_case = true, value_parser = policy_kind())]
    pub(crate) policy: PolicyKind,
    /// Also submit a deliberately bad model, to show how the cluster rejects it.
    #[arg(long)]
    pub(crate) sabotage: bool,
    /// Number of the node to kill halfway through. Node 1 bootstraps the cluster and is the first Raft leader.
    #[arg(long, value_name = "N", default_value_t = NODES as u64, value_parser = clap::value_parser!(u64).range(1..=NODES as u64))]
    pub(crate) kill: u64,
}

impl DemoArgs {
    /// Returns true if the live view is turned off or there is no terminal to show it on.
    pub(crate) fn is_headless(&self) -> bool {
        self.headless || self.json || !stdin().is_terminal() || !stdout().is_terminal()
    }

    /// Returns the index of the node to kill.
    pub(crate) fn victim(&self) -> usize {
        // It is in the range from 1 to the number of nodes.
        self.kill as usize - 1
    }

    /// Returns the maximum number of requests in the workload.
    pub(crate) fn requests(&self) -> u64 {
        let usual = match (self.console, self.is_headless()) {
            (true, _) => CONSOLE_RATE,
            (false, true) => HEADLESS_RATE,
            (false, false) => LIVE_RATE,
        };
        self.rate.unwrap_or(usual).saturating_mul(self.seconds)
    }

    /// Returns the workload that the arguments select.
    pub(crate) fn workload(&self) -> Result<Workload, Failure> {
        match &self.trace {
            None => Ok(Workload::Generated { seed: self.seed }),
            Some(path) if is_standard_input(path) => Err(Failure::usage(anyhow!(
                "--trace cannot read standard input because the trace is read twice: give a file"
            ))),
            Some(path) => Ok(Workload::Trace { path: path.clone() }),
        }
    }
}

/// The smallest allowed node budget: enough for sixteen of the largest objects.
const MIN_MEMORY_BYTES: u64 = 64 * 1024;

/// The smallest default node budget. The partitions' own overhead takes up to half of it.
const LEAST_USUAL_BYTES: u64 = 256 * 1024;

fn memory(text: &str) -> Result<u64, String> {
    let bytes = parse_size(text)?;
    if bytes < MIN_MEMORY_BYTES {
        return Err(format!("must be at least {MIN_MEMORY_BYTES} bytes, got {text:?}"));
    }
    Ok(bytes)
}

/// Returns the default node budget, a fraction of the working set. The fraction is smaller for the generated workload
/// because most of its keys are requested only once.
pub(crate) fn usual_memory(workload: &Workload, footprint_bytes: u64) -> u64 {
    let parts = if matches!(workload, Workload::Generated { .. }) { 40 } else { 5 };
    (footprint_bytes / parts / NODES as u64).max(LEAST_USUAL_BYTES)
}

/// Parses a policy by its Predis or Redis name. Help and errors list the valid names.
fn policy_kind() -> impl TypedValueParser<Value = PolicyKind> {
    let named = |kind: PolicyKind| PossibleValue::new(kind.name()).alias(kind.redis_name());
    PossibleValuesParser::new(PolicyKind::every().map(named)).try_map(|name| name.parse::<PolicyKind>())
}
