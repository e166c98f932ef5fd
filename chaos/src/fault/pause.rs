//! A process is paused, as by SIGSTOP, while its clock keeps running.

use super::definition::{Fault, Victim};
use crate::world::World;

pub(super) const FAULT: Fault = Fault {
    name: "pause",
    lasts_ms: (200, 4_000),
    draw: |rng, nodes| Victim::draw(rng, nodes).episode(World::pause, World::resume),
};

impl World {
    /// Pauses a node's process.
    pub fn pause(&mut self, node: u64) {
        if let Some(host) = self.hosts.get_mut(&node).filter(|host| host.is_running() && !host.is_paused()) {
            host.set_paused(true);
            self.record_fault(format!("pause {node}"));
        }
    }

    /// Resumes a paused process.
    pub fn resume(&mut self, node: u64) {
        if let Some(host) = self.hosts.get_mut(&node) {
            host.set_paused(false);
        }
    }
}
