//! The load generator behind `predis bench`. It works with any Redis-compatible server or cluster.
//!
//! - [`mod@bench`] is the command: its arguments, load loop and report.
//! - [`wire`] has minimal RESP client connections, also used by `predis demo` and `predis doctor`.
//! - [`latencies`] is a latency histogram.
//! - [`zipf`] samples keys from a Zipf distribution.

pub mod bench;
pub mod latencies;
pub mod wire;
pub mod zipf;
