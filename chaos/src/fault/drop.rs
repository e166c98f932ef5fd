//! Messages are dropped at random. The simulated TCP does not retransmit, so a connection that loses one stalls.

use super::definition::{Episode, Fault, within};
use crate::{address::host_name, world::World};

pub(super) const FAULT: Fault = Fault {
    name: "drop",
    lasts_ms: (500, 4_000),
    draw: |rng, _| {
        let loss = within(rng, 1..=15) as f64 / 1_000.0;
        Episode {
            begin: Box::new(move |world| world.drop_messages(loss)),
            end: Box::new(|world| world.drop_messages(0.0)),
        }
    },
};

impl World {
    /// Drops this fraction of the messages between nodes. Each drop also loses what is in flight on the link.
    pub fn drop_messages(&mut self, loss: f64) {
        if loss > 0.0 {
            self.record_fault(format!("drop {loss}"));
        }
        for (a, b) in self.pairs() {
            self.sim.set_link_fail_rate(host_name(a), host_name(b), loss);
            if loss == 0.0 && self.links.of(&host_name(a), &host_name(b)).is_none() {
                self.heal_link(a, b);
            }
        }
    }

    /// All pairs of nodes.
    pub(crate) fn pairs(&self) -> Vec<(u64, u64)> {
        let nodes: Vec<u64> = self.hosts.keys().copied().collect();
        nodes.iter().flat_map(|a| nodes.iter().filter(move |b| a < *b).map(move |b| (*a, *b))).collect()
    }
}
