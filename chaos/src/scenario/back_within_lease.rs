//! A node is killed, and restarts before its lease expires, so no failure is detected.
//!
//! Only its new incarnation shows that it has lost its memory.

use super::{
    definition::{Scenario, THREE},
    script::{Script, any_node, at, between},
};
use crate::world::World;
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario =
    Scenario { name: "back-within-lease", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let mut time = between(rng, 1_000, 2_000);
    for _ in 0..3 {
        let node = any_node(rng, nodes);
        script.push(at(time, move |world: &mut World| world.crash(node)));
        time += between(rng, 5, 400);
        script.push(at(time, move |world: &mut World| world.restart(node)));
        time += between(rng, 600, 1_200);
    }
    script
}
