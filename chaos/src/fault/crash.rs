//! A process is killed. It loses its memory, but its unsynced writes still reach the disk.

use super::definition::{Fault, Victim};
use crate::world::World;

pub(super) const FAULT: Fault = Fault {
    name: "crash",
    lasts_ms: (5, 1_500),
    draw: |rng, nodes| Victim::draw(rng, nodes).episode(World::crash, World::restart),
};

impl World {
    /// Stops a node's process at once; its connections close, and new ones are refused.
    pub fn crash(&mut self, node: u64) {
        if self.hosts.get(&node).is_some_and(|host| host.is_running()) {
            self.end_process(node);
            self.record_fault(format!("crash {node}"));
        }
    }
}
