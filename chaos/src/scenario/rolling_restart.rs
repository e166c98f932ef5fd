//! One node after the other is told to stop and is started again, as when their program is replaced.
//!
//! Clean stops must lose no acknowledged write, even with `async`. The exception is a stop before the previous node's
//! replicas are in sync again, which this script does not wait for.

use super::{
    definition::{Scenario, THREE},
    script::{Script, any_node, at, between},
};
use crate::world::World;
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario =
    Scenario { name: "rolling-restart", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let mut time = between(rng, 1_500, 2_000);
    let first = any_node(rng, nodes);
    for number in 0..nodes {
        let node = 1 + (first + number) % nodes;
        script.push(at(time, move |world: &mut World| world.stop(node)));
        // A process that has not exited by then is killed.
        time += between(rng, 300, 1_500);
        script.push(at(time, move |world: &mut World| world.crash(node)));
        script.push(at(time, move |world: &mut World| world.restart(node)));
        time += between(rng, 300, 1_500);
    }
    script
}
