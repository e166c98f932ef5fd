//! A link is cut and healed repeatedly, faster than the cluster can adapt.

use super::definition::{Episode, Fault, pair};
use crate::world::World;
use predis_types::Rng;

pub(super) const FAULT: Fault = Fault {
    name: "flap",
    lasts_ms: (60, 400),
    draw: |rng, nodes| {
        let (a, b) = pair(rng, nodes);
        // An episode is a single flap, so scenarios draw several.
        let whole = rng.below(2) == 0;
        let cut = move |world: &mut World| if whole { world.flap_off(a) } else { world.flap_cut(a, b) };
        let heal = move |world: &mut World| if whole { world.rejoin(a) } else { world.heal_link(a, b) };
        Episode { begin: Box::new(cut), end: Box::new(heal) }
    },
};

impl World {
    /// Cuts the link between two nodes for a moment.
    pub fn flap_cut(&mut self, a: u64, b: u64) {
        self.record_fault(format!("flap {a} {b}"));
        self.partition(a, b);
    }

    /// Cuts a node off for a moment.
    pub fn flap_off(&mut self, node: u64) {
        self.record_fault(format!("flap {node}"));
        self.isolate(node);
    }
}
