//! Combines what a replica knows about its staleness from its own parts with the keepalives of its primary's node.

use predis_changes::Changes;
use predis_replica::{Freshness, Part, ReplicaStream};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// Until when a quiet period is known to have lasted, in microseconds of this node's clock, or 0. Clones share the time.
#[derive(Clone, Default)]
pub(crate) struct KeepaliveTime(Arc<AtomicU64>);

impl KeepaliveTime {
    pub(crate) fn advance(&self, at_us: u64) {
        self.0.fetch_max(at_us, Relaxed);
    }

    fn get(&self) -> Option<u64> {
        Some(self.0.load(Relaxed)).filter(|at_us| *at_us > 0)
    }
}

/// A [`Freshness`] that keepalives can advance without the partition's lock.
pub(crate) struct FreshnessTracker {
    recorded: Freshness,
    keepalive: Option<KeepaliveTime>,
}

impl FreshnessTracker {
    pub(crate) fn new(recorded: Freshness) -> FreshnessTracker {
        FreshnessTracker { recorded, keepalive: None }
    }

    /// Returns the freshness, including the keepalives so far.
    pub(crate) fn get(&self) -> Freshness {
        match self.keepalive.as_ref().and_then(KeepaliveTime::get) {
            Some(at_us) => self.recorded.confirmed_at(at_us),
            None => self.recorded,
        }
    }

    /// Follows the keepalives of a quiet period. The replica must have applied everything that its primary has in that period.
    pub(crate) fn follow(&mut self, keepalive: KeepaliveTime) {
        self.recorded = self.get();
        self.keepalive = Some(keepalive);
    }

    /// See [`Freshness::record_part`].
    pub(crate) fn record_part(
        &mut self,
        part: &Part<Changes>,
        stream: &ReplicaStream<Changes>,
        made_after: Option<u64>,
    ) {
        // A full sync has erased the data to which the keepalives referred.
        if !stream.is_complete() {
            self.keepalive = None;
        }
        self.recorded.record_part(part, stream, made_after);
    }
}
