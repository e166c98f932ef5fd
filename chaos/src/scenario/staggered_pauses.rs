//! One node is paused or killed for longer than its lease. A second one is paused before the first has caught up, so it is the
//! last holder of the partitions that the two share.

use super::{
    definition::{Scenario, THREE},
    script::{Script, at, between},
};
use crate::{fault, world::World};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario =
    Scenario { name: "staggered-pauses", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let (first, second) = fault::pair(rng, nodes);
    let interrupt = if rng.below(2) == 0 { World::pause } else { World::crash };
    let begin = between(rng, 1_200, 1_800);
    let second_begin = begin + between(rng, 300, 2_500);
    let first_end = second_begin + between(rng, 0, 300);
    vec![
        at(begin, move |world: &mut World| interrupt(world, first)),
        at(second_begin, move |world: &mut World| world.pause(second)),
        at(first_end, move |world: &mut World| world.resume(first)),
        at(first_end, move |world: &mut World| world.restart(first)),
        at(first_end + between(rng, 2_000, 6_000), move |world: &mut World| world.resume(second)),
    ]
}
