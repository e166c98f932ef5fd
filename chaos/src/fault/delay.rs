//! A node's links have a high latency, which is constant or varies by message.

use super::definition::{Fault, Victim, within};
use crate::{address::host_name, world::World};
use predis_types::Rng;
use std::time::Duration;

pub(super) const FAULT: Fault = Fault {
    name: "delay",
    lasts_ms: (300, 3_000),
    draw: |rng, nodes| {
        let latency = Duration::from_millis(within(rng, 10..=150));
        let alike = rng.below(2) == 0;
        Victim::draw(rng, nodes)
            .episode(move |world, node| world.delay_node(node, latency, alike), World::reset_node_latency)
    },
};

impl World {
    /// Makes every message between two nodes take this long.
    pub fn delay(&mut self, a: u64, b: u64, latency: Duration) {
        self.record_fault(format!("delay {a} {b} {latency:?}"));
        let latency = latency.max(self.map.latency(a, b).1);
        self.sim.set_link_latency(host_name(a), host_name(b), latency);
    }

    /// Makes messages between two nodes take anything up to this long; most take less.
    pub fn jitter(&mut self, a: u64, b: u64, most: Duration) {
        self.record_fault(format!("delay {a} {b} up to {most:?}"));
        let (least, usual) = self.map.latency(a, b);
        self.sim.set_link_latency(host_name(a), host_name(b), least);
        self.sim.set_link_max_message_latency(host_name(a), host_name(b), most.max(usual));
    }

    fn delay_node(&mut self, node: u64, latency: Duration, alike: bool) {
        for other in self.others(node) {
            if alike { self.delay(node, other, latency) } else { self.jitter(node, other, 2 * latency) }
        }
    }
}
