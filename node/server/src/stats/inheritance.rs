//! The counters that one incarnation's [`Server`] passes on to the next, so that they never fall while the process runs.

use crate::{Server, clients::client_limits::ClientLimits, stats::Stats};
use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// The counts of the buffers that each incarnation has for itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BufferCounts {
    /// The trace spans that were not collected in time.
    pub spans_dropped: u64,
    /// The cluster bus messages that may not have reached another node.
    pub bus_messages_dropped: u64,
    /// The access events that a consumer has received.
    pub events_drained: u64,
    /// The access events that were not collected in time.
    pub events_dropped: u64,
}

/// The counters of a node's earlier incarnations. The default is for the first incarnation.
#[derive(Default)]
pub struct InheritedCounters {
    pub(crate) stats: Arc<Stats>,
    pub(crate) client_limits: Arc<ClientLimits>,
    pub(crate) looked_up: Arc<[AtomicU64; 3]>,
    pub(crate) buffers: BufferCounts,
}

impl Server {
    /// Returns the counters for the next incarnation's server. Call it after this one has stopped serving.
    pub fn counters_to_inherit(&self) -> InheritedCounters {
        InheritedCounters {
            stats: self.stats.clone(),
            client_limits: self.client_limits.clone(),
            looked_up: self.looked_up.clone(),
            buffers: self.buffer_counts(),
        }
    }

    /// Returns the counts of this incarnation and all earlier ones.
    pub fn buffer_counts(&self) -> BufferCounts {
        let earlier = self.earlier_buffers;
        let events = self.collector.counts();
        BufferCounts {
            spans_dropped: earlier.spans_dropped + self.insight.spans.dropped.load(Relaxed),
            bus_messages_dropped: earlier.bus_messages_dropped + self.context.channels.bus.dropped(),
            events_drained: earlier.events_drained + events.drained,
            events_dropped: earlier.events_dropped + events.dropped,
        }
    }
}
