//! A replica is cut off from a primary, catches up from the backlog, and is promoted soon afterwards. It then serves changes
//! that it received seconds after they were made.

use super::{
    definition::{Scenario, THREE},
    script::{Script, at, between},
};
use crate::{fault, world::World};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario =
    Scenario { name: "late-replica-promoted", nodes: THREE, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let (primary, replica) = fault::pair(rng, nodes);
    let held = between(rng, 1_200, 1_600);
    let released = held + between(rng, 2_500, 3_000);
    let drained = released + between(rng, 50, 200);
    vec![
        at(held, move |world: &mut World| world.hold(primary, replica)),
        at(released, move |world: &mut World| world.release(primary, replica)),
        at(drained, move |world: &mut World| world.drain(primary)),
        at(drained + between(rng, 3_000, 3_500), move |world: &mut World| world.undrain(primary)),
    ]
}
