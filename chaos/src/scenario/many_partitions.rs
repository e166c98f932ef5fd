//! A node joins and another crashes while the leader takes seconds to place many partitions. No other node may be
//! declared dead.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, at, between, during},
};
use crate::{fault::Victim, layout::Layout, world::World};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "many-partitions",
    nodes: Nodes {
        layout: Layout { partitions: Some(1024), calculation_ms: 1_500, ..THREE.layout },
        ..THREE
    },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let crash = Victim::draw(rng, nodes).episode(World::crash, World::restart);
    let lasts = between(rng, 50, 1_500);
    let mut script = vec![at(between(rng, 500, 2_500), World::join)];
    during(&mut script, between(rng, 500, 4_000), lasts, crash);
    script
}
