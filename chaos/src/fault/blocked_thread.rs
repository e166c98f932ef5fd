//! A command that was not expected to run long keeps its thread for seconds. The simulated data plane has one thread, so none of
//! it runs meanwhile. This needs a layout in which the control plane has its own thread.

use super::definition::{Fault, Victim, within};
use crate::world::World;
use std::time::Duration;

pub(super) const FAULT: Fault = Fault {
    name: "blocked-thread",
    // The command ends by itself, so this only keeps the script from ending first.
    lasts_ms: (LONGEST_MS, LONGEST_MS),
    draw: |rng, nodes| {
        let takes = Duration::from_millis(within(rng, 500..=LONGEST_MS));
        Victim::draw(rng, nodes).episode(move |world, node| world.block_thread(node, takes), |_, _| {})
    },
};

const LONGEST_MS: u64 = 4_000;

impl World {
    /// Blocks a node's data plane for this long.
    pub fn block_thread(&mut self, node: u64, takes: Duration) {
        if let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_running()) {
            host.block_data_plane(takes);
            self.record_fault(format!("blocked-thread {node} {takes:?}"));
        }
    }
}
