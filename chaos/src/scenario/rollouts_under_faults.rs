//! Operators start rollouts, several at once and again and again, while nodes are cut off and crash, leaders are lost, or
//! the old group disappears.

use super::{
    definition::{FIVE, Nodes, Scenario},
    script::{Script, between, during, scatter},
};
use crate::{
    fault::{self, Victim},
    layout::Layout,
    world::World,
};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "rollouts-under-faults",
    nodes: Nodes { layout: Layout { green: &[4, 5], ..FIVE.layout }, ..FIVE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    for (from, to) in [(100, 300), (2_000, 5_000), (6_000, 9_000)] {
        script.push((between(rng, from, to), Box::new(World::roll_out)));
    }
    let (lasts, episode) = match rng.below(2) {
        0 => (between(rng, 1_500, 2_500), Victim::leader().episode(World::crash, World::restart)),
        _ => fault::PARTITION.episode(rng, nodes),
    };
    during(&mut script, between(rng, 2_000, 7_000), lasts, episode);
    scatter(&mut script, rng, &fault::transient(), nodes, 2, 3_000..=9_000);
    script
}
