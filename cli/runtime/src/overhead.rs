//! Tells each node how much resident memory it needs beyond its keys. Savings are estimated against a Redis of the same size.

use predis_server::stats::process;
use predis_status::Status;
use predis_types::lock;
use std::sync::{Arc, Mutex, Weak};

/// The nodes of this process, which share its overhead.
static NODES: Mutex<Vec<Weak<Status>>> = Mutex::new(Vec::new());

/// While the keys take the same memory, the process is measured at only one of this many polls.
const QUIET_POLLS: u32 = 20;

/// Measures the overhead of one node.
pub(crate) struct OverheadMeter {
    status: Arc<Status>,
    used_bytes: u64,
    polls: u32,
}

impl OverheadMeter {
    pub(crate) fn new(status: Arc<Status>) -> OverheadMeter {
        let mut nodes = lock(&NODES);
        nodes.retain(|node| node.strong_count() > 0);
        nodes.push(Arc::downgrade(&status));
        OverheadMeter { status, used_bytes: 0, polls: 0 }
    }

    /// Gives the node, whose keys now take `used_bytes`, its share of the process's overhead.
    pub(crate) fn poll(&mut self, used_bytes: u64) {
        self.polls = self.polls.wrapping_add(1);
        let has_changed = std::mem::replace(&mut self.used_bytes, used_bytes) != used_bytes;
        if (has_changed || self.polls.is_multiple_of(QUIET_POLLS))
            && let Some(running) = self.status.running()
            && let Some(resident_bytes) = process::resident_bytes()
        {
            let nodes: Vec<Arc<Status>> = lock(&NODES).iter().filter_map(Weak::upgrade).collect();
            let key_bytes: u64 = nodes.iter().map(|node| host_bytes(node)).sum();
            let overhead_bytes = resident_bytes.saturating_sub(key_bytes) / nodes.len().max(1) as u64;
            running.serving.engine.memory.set_overhead_bytes(overhead_bytes);
        }
    }
}

/// Returns the memory of a node's keys, without the values that are on a GPU.
fn host_bytes(status: &Status) -> u64 {
    let device =
        status.running().and_then(|running| Some(running.serving.engine.partitions.device()?.counts()));
    status.used_bytes().saturating_sub(device.map_or(0, |counts| counts.value_bytes))
}
