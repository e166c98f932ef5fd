//! All nodes are told to stop at about the same time, and started again. Now and then one is killed instead, and may have had
//! more than the others saved.

use super::{
    definition::{Scenario, THREE},
    script::{Script, at, between, numbers},
};
use crate::world::World;
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario = Scenario { name: "all-stop", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let (mut script, spread) = (Script::new(), [2, 100, 1_000][rng.below(3) as usize]);
    for node in numbers(nodes) {
        let end = if rng.below(6) == 0 { World::crash } else { World::stop };
        script.push(at(between(rng, 1_800, 1_800 + spread), move |world: &mut World| end(world, node)));
        let again = between(rng, 6_200 + spread, 6_200 + 3 * spread);
        script.push(at(again, move |world: &mut World| world.crash(node)));
        script.push(at(again, move |world: &mut World| world.restart(node)));
    }
    script
}
