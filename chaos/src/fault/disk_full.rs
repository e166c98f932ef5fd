//! A disk has no space left for a while. The node waits without a lease until there is some.

use super::definition::{Fault, Victim};
use crate::world::World;

pub(super) const FAULT: Fault = Fault {
    name: "disk-full",
    lasts_ms: (100, 2_000),
    draw: |rng, nodes| Victim::draw(rng, nodes).episode(World::fill_disk, World::clear_disk),
};

impl World {
    /// Leaves no space on a node's disk.
    pub fn fill_disk(&mut self, node: u64) {
        if let Some(host) = self.hosts.get(&node) {
            host.disk().fill(true);
            self.record_fault(format!("disk-full {node}"));
        }
    }

    /// Frees the space again.
    pub fn clear_disk(&mut self, node: u64) {
        if let Some(host) = self.hosts.get(&node) {
            host.disk().fill(false);
            host.disk().limit_file_space(None);
        }
    }
}
