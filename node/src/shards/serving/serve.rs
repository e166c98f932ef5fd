//! Who serves what is asked of a node's partitions, and what it takes to do so.

use crate::shards::{memory::Memory, partitions::Partitions, streams::Streams};
use std::sync::{
    Arc,
    atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
};

/// Serves what is asked of the partitions whose primary this node is.
pub struct Serving {
    pub(super) partitions: Arc<Partitions>,
    pub(super) streams: Arc<Streams>,
    pub(super) memory: Arc<Memory>,
    /// For how long a hand-over may hold requests, in microseconds.
    pub(super) hold_us: u64,
    /// How old a copy may be that reads are answered from, in microseconds.
    pub(super) max_stale_us: AtomicU64,
    /// The version of the metadata that the oldest member reads.
    pub(super) level: AtomicU32,
}

impl Serving {
    pub(in crate::shards) fn new(
        partitions: Arc<Partitions>,
        streams: Arc<Streams>,
        memory: Arc<Memory>,
        hold_us: u64,
    ) -> Serving {
        Serving {
            partitions,
            streams,
            memory,
            hold_us,
            max_stale_us: AtomicU64::new(u64::MAX),
            level: AtomicU32::new(0),
        }
    }

    /// Allows the types that members of this version of the metadata know.
    pub fn set_level(&self, level: u32) {
        self.level.store(level, Relaxed);
    }
}
