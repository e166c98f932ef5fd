//! With async tenants only, one node is killed, and a second one goes away before the first has caught up. It is the last holder
//! of the partitions that the two share. Either it was paused and returns within `lost-after`, or it never returns.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, at, between},
};
use crate::{fault, layout::Layout, world::World};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "async-last-holder",
    nodes: Nodes { layout: Layout { is_async_only: true, ..THREE.layout }, ..THREE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let (first, second) = fault::pair(rng, nodes);
    let begin = between(rng, 1_200, 1_800);
    let second_begin = begin + between(rng, 300, 1_500);
    let first_end = second_begin + between(rng, 0, 300);
    let mut script = vec![
        at(begin, move |world: &mut World| world.crash(first)),
        at(first_end, move |world: &mut World| world.restart(first)),
    ];
    if rng.below(2) == 0 {
        script.push(at(second_begin, move |world: &mut World| world.pause(second)));
        script
            .push(at(first_end + between(rng, 2_000, 8_000), move |world: &mut World| world.resume(second)));
    } else {
        // No operator steps in here, so the cluster comes to rest only if the wait ends by itself.
        script.push(at(second_begin, move |world: &mut World| world.crash(second)));
        script
            .push(at(first_end + between(rng, 4_000, 6_000), move |world: &mut World| world.give_up(second)));
    }
    script
}
