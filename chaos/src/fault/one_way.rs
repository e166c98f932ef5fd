//! A node can send but not receive, or the reverse.

use super::definition::{Fault, Victim};
use crate::{
    address::host_name,
    world::{Cut, World},
};
use predis_types::Rng;

pub(super) const FAULT: Fault = Fault {
    name: "one-way",
    lasts_ms: (100, 3_000),
    draw: |rng, nodes| {
        let is_inbound = rng.below(2) == 0;
        Victim::draw(rng, nodes)
            .episode(move |world, node| world.isolate_one_way(node, is_inbound), World::rejoin)
    },
};

impl World {
    /// Cuts the link from one node to another; the way back stays.
    pub fn partition_oneway(&mut self, from: u64, to: u64) {
        self.record_fault(format!("one-way {from} {to}"));
        let (from, to) = (host_name(from), host_name(to));
        self.links.cut(&from, &to, Cut::From(true));
        self.sim.partition_oneway(from, to);
    }

    /// Cuts all inbound or all outbound links of a node.
    pub fn isolate_one_way(&mut self, node: u64, is_inbound: bool) {
        for other in self.others(node) {
            let (from, to) = if is_inbound { (other, node) } else { (node, other) };
            self.partition_oneway(from, to);
        }
    }
}
