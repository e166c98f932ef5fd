//! The load generator behind `predis bench`, and the connections and distributions that other commands reuse.

pub mod bench;
pub mod latencies;
pub mod wire;
pub mod zipf;
