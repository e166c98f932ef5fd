//! Command-line arguments of `predis replay`.

use std::path::PathBuf;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use predis_policy::PolicyKind;
use predis_shard::Cost;
use predis_types::{PartitionCount, SLOTS};
use serde::Serialize;

use super::cache_size::CacheSize;
use super::input::TraceArgs;

const EXAMPLES: &str = "\
Examples:
  Compare the default policies on a cache that holds 10% of the trace's objects:
    predis replay trace.csv --cache-size 10%

  Compare two policies with the optimum on a 64 MB cache:
    predis replay trace.csv.zst --cache-size 64000000 --by bytes --policy lru,s3fifo,belady

  Replay the access logs that `predis collect` has written:
    predis replay access-logs --cache-size 10%

  Plot miss ratio curves:
    predis replay trace.csv --policy lru,learned --plot curves.svg";

/// Replay a trace against eviction policies and compare their hit ratios.
///
/// Each request reads its key and, on a miss, stores an object of the size given in the trace. The replay uses the same
/// code as a node, but needs no server.
///
/// `belady` is the offline optimum: it looks ahead in the trace and evicts the object whose next request is furthest
/// away. It ignores object sizes, so with --by bytes another policy may beat it.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct ReplayArgs {
    #[command(flatten)]
    pub(crate) trace: TraceArgs,

    /// Cache capacity: a number of objects or bytes (see --by), or a percentage of the trace's footprint (all of its
    /// distinct objects).
    #[arg(long, value_name = "N|N%", required_unless_present = "plot")]
    pub(crate) cache_size: Option<CacheSize>,

    /// Unit of --cache-size.
    #[arg(long, value_enum, default_value_t)]
    pub(crate) by: SizeUnit,

    /// Eviction policies to compare [default: lru, fifo, s3fifo, sieve, 2q, arc, lfu, gdsf, lirs, wtinylfu, learned].
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', ignore_case = true, value_parser = contender())]
    pub(crate) policy: Vec<Contender>,

    /// Number of partitions that share the cache; must be a power of two.
    #[arg(long, value_name = "N", default_value = "1", value_parser = partition_count)]
    pub(crate) partitions: PartitionCount,

    /// Model file from `predis train` for the `learned` policy. The model stays fixed unless --online is given.
    #[arg(long, value_name = "FILE")]
    pub(crate) model: Option<PathBuf>,

    /// Start from --model and keep learning from the trace, as a node does.
    #[arg(long, requires = "model")]
    pub(crate) online: bool,

    /// Make `learned` weigh each key by its cost in the trace, raised to this power: 0 maximizes hits, and 1 minimizes origin
    /// time. On a cluster, the trainer finds the exponent.
    #[arg(long, value_name = "0..2", value_parser = cost_exponent_percent, conflicts_with_all = ["model", "trainer"])]
    pub(crate) cost_exponent: Option<u8>,

    /// Run shadow caches (small simulations of other policies) alongside each policy, as a node does, and print their
    /// hit ratios. As on a node, `learned` may be replaced by a fallback policy that performs better.
    #[arg(long, requires = "cache_size", conflicts_with_all = ["model", "cost_exponent"])]
    pub(crate) shadows: bool,

    /// Measure what `predis trainer` would add: replay the trace on three simulated nodes under `learned`, once with and
    /// once without retraining, and list each model that the trainer would have tested.
    #[arg(long, requires = "cache_size", conflicts_with_all = ["policy", "model", "shadows", "timeline", "plot"])]
    pub(crate) trainer: bool,

    /// Plot each policy's hit ratio over the course of the trace to this SVG file.
    #[arg(long, value_name = "FILE", requires = "cache_size")]
    pub(crate) timeline: Option<PathBuf>,

    /// Print JSON instead of a table.
    #[arg(long)]
    pub(crate) json: bool,

    /// Plot miss ratio curves to this SVG file, for cache sizes from 0.1% to 100% of the trace's footprint.
    ///
    /// Reads the trace once for each of 13 cache sizes.
    #[arg(long, value_name = "FILE")]
    pub(crate) plot: Option<PathBuf>,
}

impl ReplayArgs {
    /// The policies asked for, each once, in the order given; all of them when none was named.
    pub(crate) fn contenders(&self) -> Vec<Contender> {
        if self.policy.is_empty() {
            return PolicyKind::ALL.map(Contender::Policy).into();
        }
        let mut contenders = Vec::new();
        for asked in &self.policy {
            if !contenders.contains(asked) {
                contenders.push(*asked);
            }
        }
        contenders
    }
}

/// Who can be named by `--policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contender {
    /// A policy that a node has.
    Policy(PolicyKind),
    /// The optimum.
    Belady,
}

impl Contender {
    /// The name on the command line and in reports.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Contender::Policy(kind) => kind.name(),
            Contender::Belady => "belady",
        }
    }
}

/// What a cache size counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SizeUnit {
    /// Count objects, regardless of their size.
    #[default]
    Objects,
    /// Count bytes, using the object sizes in the trace.
    Bytes,
}

impl SizeUnit {
    /// How a shard counts costs in this unit.
    pub(crate) fn cost(self) -> Cost {
        match self {
            SizeUnit::Objects => Cost::Object,
            SizeUnit::Bytes => Cost::Value,
        }
    }

    /// The word for a number of these.
    pub(crate) fn name(self) -> &'static str {
        match self {
            SizeUnit::Objects => "objects",
            SizeUnit::Bytes => "bytes",
        }
    }
}

/// Reads a name, or Redis's for a policy; help and errors list the names there are.
fn contender() -> impl TypedValueParser<Value = Contender> {
    let named = |kind: PolicyKind| PossibleValue::new(kind.name()).alias(kind.redis_name());
    let names = PolicyKind::every().map(named).chain([PossibleValue::new(Contender::Belady.name())]);
    PossibleValuesParser::new(names).map(|name| name.parse().map_or(Contender::Belady, Contender::Policy))
}

/// Parses a cost exponent into percent.
pub(crate) fn cost_exponent_percent(text: &str) -> Result<u8, &'static str> {
    let exponent = text.parse::<f64>().ok().filter(|exponent| (0.0..=2.0).contains(exponent));
    exponent.map(|exponent| (exponent * 100.0).round() as u8).ok_or("must be a number from 0 to 2")
}

/// Reads a number of partitions; what is wrong with it is said in one way, however it is wrong.
fn partition_count(text: &str) -> Result<PartitionCount, String> {
    let count = text.parse().ok().and_then(PartitionCount::new);
    count.ok_or_else(|| format!("partitions must be a power of two from 1 to {SLOTS}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_a_power_of_two() {
        assert_eq!(partition_count("256").map(PartitionCount::get), Ok(256));
        for wrong in ["", "0", "3", "-1", "32768", "65537", "x"] {
            assert!(partition_count(wrong).unwrap_err().contains("power of two"), "{wrong}");
        }
    }
}
