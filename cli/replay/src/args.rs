//! The arguments of `predis replay`. Does not know what is done with them.

use std::path::PathBuf;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use predis_policy::PolicyKind;
use predis_shard::Cost;
use predis_types::{PartitionCount, SLOTS};
use serde::Serialize;

use super::cache_size::CacheSize;

/// Run a trace through the eviction policies and print their hit ratios.
///
/// Each request reads its key and, on a miss, stores an object of the declared size, with the code that a node
/// runs. `belady` is the best that can be had, by knowing what will be asked for: the object that is asked for again
/// last goes first. With --by bytes it looks at no size, and something better may be possible.
#[derive(Args, Clone, Debug)]
pub struct ReplayArgs {
    /// The trace: CSV with columns such as time,key,size, or a public trace as published; - for standard input.
    ///
    /// The time is in seconds, the size in bytes. Twitter's, Meta's kvcache and oracleGeneral traces are known. All may be
    /// compressed with zstd or gzip.
    pub trace: PathBuf,

    /// How much fits: a number of objects or bytes, or a percentage of all that the trace asks for.
    #[arg(long, value_name = "N|N%", required_unless_present = "plot")]
    pub cache_size: Option<CacheSize>,

    /// What the cache size counts.
    #[arg(long, value_enum, default_value_t)]
    pub by: SizeUnit,

    /// The policies to compare; when none is named, lru to learned, which choose among all entries by their use.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', ignore_case = true, value_parser = contender())]
    pub policy: Vec<Contender>,

    /// How many partitions share the cache: a power of two.
    #[arg(long, value_name = "N", default_value = "1", value_parser = partition_count)]
    pub partitions: PartitionCount,

    /// Have the policy learned go by this model alone, as `predis train` writes it.
    #[arg(long, value_name = "FILE")]
    pub model: Option<PathBuf>,

    /// Have it only begin with the model, and go on learning from the trace, as a node does.
    #[arg(long, requires = "model")]
    pub online: bool,

    /// Run shadow caches beside each policy, as a node does, and print what they say. Their guard may have a plain policy stand in
    /// for learned.
    #[arg(long, requires = "cache_size", conflicts_with = "model")]
    pub shadows: bool,

    /// Draw the hit ratio of each policy over the course of the trace into this SVG file.
    #[arg(long, value_name = "FILE", requires = "cache_size")]
    pub timeline: Option<PathBuf>,

    /// Print JSON instead of a table.
    #[arg(long)]
    pub json: bool,

    /// Draw miss ratios over cache sizes, from 0.1% to 100% of all that the trace asks for, into this SVG file.
    ///
    /// Reads the trace once for each of 13 sizes.
    #[arg(long, value_name = "FILE")]
    pub plot: Option<PathBuf>,
}

impl ReplayArgs {
    /// The policies asked for, each once, in the order given; all of them when none was named.
    pub fn contenders(&self) -> Vec<Contender> {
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
pub enum Contender {
    /// A policy that a node has.
    Policy(PolicyKind),
    /// The optimum.
    Belady,
}

impl Contender {
    /// The name on the command line and in reports.
    pub fn name(self) -> &'static str {
        match self {
            Contender::Policy(kind) => kind.name(),
            Contender::Belady => "belady",
        }
    }
}

/// What a cache size counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum SizeUnit {
    /// Every object counts as one.
    #[default]
    Objects,
    /// An object counts as its declared size.
    Bytes,
}

impl SizeUnit {
    /// How a shard counts costs in this unit.
    pub fn cost(self) -> Cost {
        match self {
            SizeUnit::Objects => Cost::Object,
            SizeUnit::Bytes => Cost::Value,
        }
    }

    /// The word for a number of these.
    pub fn name(self) -> &'static str {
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
