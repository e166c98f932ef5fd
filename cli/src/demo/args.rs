//! The arguments of `predis demo`. Does not know what is done with them.

use super::{cluster::NODES, workload::Workload};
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

/// Requests a second that are asked for on average, when nothing is said.
const LIVE_RATE: u64 = 20_000;
const HEADLESS_RATE: u64 = 8_000;

/// See a cluster work, lose a node and recover, beside what plain caches would have scored.
///
/// Starts three nodes in this process and asks them for the objects of a catalogue whose popularity drifts, with
/// scans and a daily wave in between, or for those of a trace. After three eighths of the time half of the requests are for
/// something new, and the cluster learns. At half time one node is killed.
#[derive(Args, Clone, Debug)]
pub(crate) struct DemoArgs {
    /// Ask for what this trace asks for: CSV with columns such as time,key,size, or another that `predis replay` reads.
    #[arg(long, value_name = "FILE")]
    pub(super) trace: Option<PathBuf>,
    /// How long the workload is.
    #[arg(long, value_name = "N", default_value_t = 75, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(super) seconds: u64,
    /// How many requests a second it has on average [default: 20000; 8000 with --headless].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub(super) rate: Option<u64>,
    /// Show no live view: send one request after the other, as fast as they are answered, and print the result.
    #[arg(long)]
    pub(super) headless: bool,
    /// Print one JSON report instead of a summary; implies --headless.
    #[arg(long)]
    pub(super) json: bool,
    /// What everything random begins with.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(super) seed: u64,
    /// How much memory each node's keys may take, as 512kb or 8mb [default: a 120th of all that is asked for; of a trace, a 15th; 256kb at least].
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    pub(super) memory: Option<u64>,
    /// How the nodes evict. With learned they learn from the workload, and have to prove what they have learned.
    #[arg(long, value_name = "NAME", default_value = "learned", ignore_case = true, value_parser = policy_kind())]
    pub(super) policy: PolicyKind,
    /// Have the cluster try a bad model, too.
    #[arg(long)]
    pub(super) sabotage: bool,
    /// Which node is killed at half time. The first founds the cluster and leads it at first.
    #[arg(long, value_name = "N", default_value_t = NODES as u64, value_parser = clap::value_parser!(u64).range(1..=NODES as u64))]
    pub(super) kill: u64,
}

impl DemoArgs {
    /// Whether there is no live view: it was not asked for, or there is no terminal to show it on.
    pub(super) fn is_headless(&self) -> bool {
        self.headless || self.json || !stdin().is_terminal() || !stdout().is_terminal()
    }

    /// The place of the node that is killed.
    pub(super) fn victim(&self) -> usize {
        // It is in the range from 1 to the number of nodes.
        self.kill as usize - 1
    }

    /// How many requests the workload has at the most.
    pub(super) fn requests(&self) -> u64 {
        let usual = if self.is_headless() { HEADLESS_RATE } else { LIVE_RATE };
        self.rate.unwrap_or(usual).saturating_mul(self.seconds)
    }

    /// What is asked.
    pub(super) fn workload(&self) -> Result<Workload, Failure> {
        match &self.trace {
            None => Ok(Workload::Generated { seed: self.seed }),
            Some(path) if is_standard_input(path) => Err(Failure::usage(anyhow!(
                "--trace reads the trace twice, and standard input is read once: give a file"
            ))),
            Some(path) => Ok(Workload::Trace { path: path.clone() }),
        }
    }
}

/// The least memory a node can be given: enough for sixteen of the largest objects.
const MIN_MEMORY_BYTES: u64 = 64 * 1024;

/// The least that it gets when nothing is said: its partitions take up to half of this by themselves.
const LEAST_USUAL_BYTES: u64 = 256 * 1024;

fn memory(text: &str) -> Result<u64, String> {
    let bytes = parse_size(text)?;
    if bytes < MIN_MEMORY_BYTES {
        return Err(format!("must be at least {MIN_MEMORY_BYTES} bytes, got {text:?}"));
    }
    Ok(bytes)
}

/// What a node gets when nothing is said: all nodes together a part of what the workload asks for. Most generated keys come once.
pub(super) fn usual_memory(workload: &Workload, footprint_bytes: u64) -> u64 {
    let parts = if matches!(workload, Workload::Generated { .. }) { 40 } else { 5 };
    (footprint_bytes / parts / NODES as u64).max(LEAST_USUAL_BYTES)
}

/// Reads the name of a policy, or Redis's for it; help and errors list the names there are.
fn policy_kind() -> impl TypedValueParser<Value = PolicyKind> {
    let named = |kind: PolicyKind| PossibleValue::new(kind.name()).alias(kind.redis_name());
    PossibleValuesParser::new(PolicyKind::every().map(named)).try_map(|name| name.parse::<PolicyKind>())
}
