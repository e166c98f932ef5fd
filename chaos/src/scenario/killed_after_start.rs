//! All nodes stop cleanly and start again. Some or all of them are killed while they start, or soon after. What they saved
//! must still be used.

use super::{
    definition::{Scenario, THREE},
    script::{Script, any, at, between, numbers},
};
use crate::world::World;
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario =
    Scenario { name: "killed-after-start", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let stop = between(rng, 1_500, 2_000);
    let start = stop + between(rng, 4_500, 5_000);
    let latest_ms = any(rng, &[50, 600, 2_500]);
    let kill = start + between(rng, 1, latest_ms);
    let spared = rng.below(2 * nodes);
    for node in numbers(nodes) {
        script.push(at(stop, move |world: &mut World| world.stop(node)));
        script.push(at(start, move |world: &mut World| world.crash(node)));
        script.push(at(start, move |world: &mut World| world.restart(node)));
        if node != spared {
            script.push(at(kill, move |world: &mut World| world.crash(node)));
            script.push(at(kill + between(rng, 10, 1_500), move |world: &mut World| world.restart(node)));
        }
    }
    script
}
