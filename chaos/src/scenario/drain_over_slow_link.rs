//! A node is drained while its link to one replica is slow. Raft commits over the other links, so a promotion would overtake the
//! last writes unless the switchover waited for them.

use super::{
    definition::{Scenario, THREE},
    script::{Script, at, between},
};
use crate::{fault, world::World};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario =
    Scenario { name: "drain-over-slow-link", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let (drained, distant) = fault::pair(rng, nodes);
    let latency = between(rng, 40, 100);
    let begin = between(rng, 1_500, 2_000);
    let end = begin + between(rng, 2_500, 3_500);
    vec![
        at(begin, move |world: &mut World| world.delay(drained, distant, latency)),
        at(begin + between(rng, 100, 300), move |world: &mut World| world.drain(drained)),
        at(end, move |world: &mut World| world.reset_latency(drained, distant)),
        at(end, move |world: &mut World| world.undrain(drained)),
    ]
}
