//! Command-line arguments of `predis bench`.

use super::plan::{Distribution, Mix, ValueType};
use clap::Args;
use predis_types::limits::MAX_BULK_BYTES;
use std::path::PathBuf;

/// The size of generated values unless `--value-size` gives another.
pub(super) const DEFAULT_VALUE_BYTES: usize = 100;

const EXAMPLES: &str = "\
Examples:
  Benchmark 127.0.0.1:6379 for 10 seconds:
    predis bench

  Benchmark a cluster, after writing every key once:
    predis bench --addr 127.0.0.1:7001 --cluster --fill

  Send a million pipelined requests, half of them writes:
    predis bench --pipeline 16 --requests 1000000 --ratio 1:1

  Measure latency at a fixed request rate:
    predis bench --rate 20000 --seconds 60

  Replay two traces against a cluster, one after the other:
    predis bench --addr 127.0.0.1:7001 --cluster --trace day.csv --trace night.csv";

/// Measure the throughput and latency of a Redis-compatible server.
///
/// By default the load is closed-loop: each connection waits for the replies to one pipeline before it sends the next.
/// With --rate it is open-loop: requests are scheduled at a fixed rate.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct BenchArgs {
    /// Address of the server, or of any node of a cluster.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:6379")]
    pub(super) addr: String,
    /// Cluster mode: read the slot map with CLUSTER SLOTS and send each request to the primary for its key.
    #[arg(long)]
    pub(super) cluster: bool,
    /// Number of connections (per node with --cluster).
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(super) connections: u32,
    /// Pipeline depth: the number of requests that a connection sends before it waits for replies.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub(super) pipeline: u32,
    /// Total number of requests to send.
    #[arg(long, value_name = "N", conflicts_with = "seconds", value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) requests: Option<u64>,
    /// Duration of the run in seconds [default: 10, unless --requests is given].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(super) seconds: Option<u64>,
    /// Number of distinct keys.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000_000))]
    pub(super) keys: u32,
    /// Data type of the keys, which selects the read and write commands.
    #[arg(long = "type", value_name = "TYPE", default_value = "string", ignore_case = true)]
    pub(super) value_type: ValueType,
    /// Size of each value in bytes [default: 100, or the size in the trace].
    #[arg(long, value_name = "BYTES", value_parser = value_size)]
    pub(super) value_size: Option<usize>,
    /// Ratio of reads to writes.
    #[arg(long, value_name = "GET:SET", default_value = "9:1")]
    pub(super) ratio: Mix,
    /// Key distribution: uniform, or zipf with an optional exponent.
    #[arg(long, value_name = "zipf[:THETA]|uniform", default_value = "zipf:0.99")]
    pub(super) distribution: Distribution,
    /// Random seed for the sequence of keys and commands.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(super) seed: u64,
    /// Write every key once before the run, so that reads hit.
    #[arg(long)]
    pub(super) fill: bool,
    /// Number of warm-up requests to send before measuring.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(super) warmup: u64,
    /// Target rate in requests per second. Latency is then measured from each request's scheduled send time.
    #[arg(long, value_name = "OPS", value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub(super) rate: Option<u64>,
    /// Replay this trace instead of a generated workload: GET each key, and SET it after a miss. Repeat the flag to replay
    /// several traces one after the other; --requests and --seconds then limit each of them.
    ///
    /// Accepts the formats of `predis replay`. Keys get the file's name as a prefix, such as `web:` for web.csv.
    #[arg(long, value_name = "FILE", conflicts_with_all = [
        "connections", "pipeline", "keys", "value_type", "ratio", "distribution", "seed", "fill", "warmup",
    ])]
    pub(super) trace: Vec<PathBuf>,
    #[command(flatten)]
    pub(super) dial: crate::wire::DialArgs,
    /// Print JSON instead of a table.
    #[arg(long)]
    pub(super) json: bool,
}

fn value_size(text: &str) -> Result<usize, String> {
    let size = text.parse().ok().filter(|size| *size <= MAX_BULK_BYTES);
    size.ok_or_else(|| format!("must be a number of bytes from 0 to {MAX_BULK_BYTES}"))
}
