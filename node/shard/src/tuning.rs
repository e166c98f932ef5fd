//! Those of Redis's settings for its structures that show in what commands answer. All shards of a node share them.

use std::sync::atomic::AtomicI64;

/// The values in force; none is negative.
#[derive(Debug)]
pub struct Tuning {
    /// A HyperLogLog that would be longer is dense.
    pub hll_sparse_max_bytes: AtomicI64,
    /// Trimming with `~` removes a multiple of so many entries of a stream.
    pub stream_node_max_entries: AtomicI64,
}

impl Default for Tuning {
    fn default() -> Tuning {
        Tuning { hll_sparse_max_bytes: 3000.into(), stream_node_max_entries: 100.into() }
    }
}
