//! An application uses `predis-client` while one node crashes, and later one is cut off from the others but not from clients.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, between, during},
};
use crate::{fault::Victim, layout::Layout, world::World};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "smart-client",
    nodes: Nodes { layout: Layout { has_smart_client: true, ..THREE.layout }, ..THREE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let crash = Victim::draw(rng, nodes).episode(World::crash, World::restart);
    during(&mut script, between(rng, 1_500, 2_000), between(rng, 10, 2_000), crash);
    let cut = Victim::draw(rng, nodes).episode(World::isolate, World::rejoin);
    during(&mut script, between(rng, 5_000, 5_500), between(rng, 300, 5_000), cut);
    script
}
