//! Transactions across slots run while one node crashes and another is paused. Each node is both a coordinator and a
//! participant, so the locks that they leave behind must end by themselves.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, between, during},
};
use crate::{
    fault::Victim,
    layout::{Layout, Transfers},
    world::World,
};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "transfers-under-faults",
    nodes: Nodes { layout: Layout { transfers: Transfers::WithFailures, ..THREE.layout }, ..THREE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let crash = Victim::draw(rng, nodes).episode(World::crash, World::restart);
    during(&mut script, between(rng, 1_500, 2_000), between(rng, 10, 1_000), crash);
    let pause = Victim::draw(rng, nodes).episode(World::pause, World::resume);
    during(&mut script, between(rng, 4_000, 4_500), between(rng, 300, 1_500), pause);
    script
}
