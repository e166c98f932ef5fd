//! An operator requests switchovers during other faults, so that a request may outlive its target or the Raft leader.

use super::{
    definition::{Scenario, THREE},
    script::{Script, at, between, scatter},
};
use crate::{fault, world::World};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario =
    Scenario { name: "requested-switchovers", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let mut time = between(rng, 1_000, 2_000);
    for _ in 0..8 {
        let choice = rng.next_u64();
        script.push(at(time, move |world: &mut World| world.request_switchover(choice)));
        time += between(rng, 20, 900);
    }
    scatter(&mut script, rng, &fault::transient(), nodes, 2, 1_500..=4_000);
    script
}
