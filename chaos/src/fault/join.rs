//! A node joins.

use super::definition::{Episode, Fault};
use crate::{
    layout::{HostSpec, PARTITIONS},
    world::World,
};

pub(super) const FAULT: Fault = Fault {
    name: "join",
    lasts_ms: (1, 1),
    draw: |_, _| Episode { begin: Box::new(World::join), end: Box::new(|_| {}) },
};

/// The maximum cluster size. Traffic grows quadratically, so a long run with unlimited joins would take hours.
const MOST_NODES: usize = 8;

impl World {
    /// Starts a new node that joins through any of the others, unless there are enough.
    pub fn join(&mut self) {
        let join: Vec<u64> =
            self.hosts.values().filter(|host| !host.has_left()).map(|host| host.node()).collect();
        if join.len() >= MOST_NODES {
            return;
        }
        let node = self.next_node();
        self.record_fault(format!("join {node}"));
        self.add_node(HostSpec { node, join, partitions: PARTITIONS });
    }
}
