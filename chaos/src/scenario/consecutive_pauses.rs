//! Two different nodes are paused one after the other, each for less than `node-timeout`. The cluster recovers in between,
//! so clients must see nothing but delays.

use super::{
    definition::{STALLED, Scenario},
    script::{Script, at, between, run_until},
};
use crate::{fault, world::World};
use predis_types::SplitMix64;
use std::time::Duration;

/// The time after each pause. A paused replica may take this long to return to its in-sync sets.
const CATCH_UP: Duration = Duration::from_secs(3);

pub(super) const SCENARIO: Scenario =
    Scenario { name: "consecutive-pauses", nodes: STALLED, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let (first, second) = fault::pair(rng, nodes);
    let mut time = between(rng, 500, 1_000);
    for node in [first, second] {
        let length = between(rng, 600, 2_500);
        script.push(at(time, move |world: &mut World| world.pause(node)));
        script.push(at(time + length, move |world: &mut World| world.resume(node)));
        time += length + CATCH_UP;
    }
    run_until(&mut script, time);
    script
}
