//! Node 1 restores keys while one of the other two fails with writes that its replicas have not received.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, at, between},
};
use crate::{layout::Layout, world::World};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "restore-under-faults",
    nodes: Nodes { layout: Layout { has_restore: true, ..THREE.layout }, ..THREE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, _: u64) -> Script {
    let mut script = Script::new();
    for from in [2_500, 7_000] {
        let victim = 2 + rng.below(2);
        let held = between(rng, from, from + 1_000);
        let failed = held + between(rng, 100, 400);
        let is_crash = rng.below(2) == 0;
        let fail = if is_crash { World::crash } else { World::pause };
        let recover = if is_crash { World::restart } else { World::resume };
        script.push(at(held, |world: &mut World| world.partition(2, 3)));
        script.push(at(failed, move |world: &mut World| fail(world, victim)));
        script.push(at(failed + between(rng, 1_000, 2_500), move |world: &mut World| {
            world.heal_link(2, 3);
            recover(world, victim);
        }));
    }
    script
}
