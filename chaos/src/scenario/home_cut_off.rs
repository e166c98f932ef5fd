//! The region that data is at home in is cut off from the majority. Its nodes are taken to be dead, an operator has its
//! partitions go on from copies elsewhere, and then it is back, with what it did last.

use super::{
    definition::{REGIONS, Scenario},
    script::{Script, at, between},
};
use crate::world::World;
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario { name: "home-cut-off", nodes: REGIONS, excuses: &[], script };

fn script(rng: &mut SplitMix64, _: u64) -> Script {
    let cut = between(rng, 2_000, 3_500);
    // From too short to be noticed to long after it was decided.
    let back = cut + between(rng, 500, 6_000);
    vec![
        at(cut, |world: &mut World| world.isolate_region("eu")),
        at(back, |world: &mut World| world.rejoin_region("eu")),
    ]
}
