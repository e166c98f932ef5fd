//! The home region is cut off from the majority and declared dead. An operator recovers its partitions from remote
//! replicas, and then it returns with its old state.

use super::{
    definition::{REGIONS, Scenario},
    script::{Script, at, between},
};
use crate::world::World;
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario { name: "home-cut-off", nodes: REGIONS, excuses: &[], script };

fn script(rng: &mut SplitMix64, _: u64) -> Script {
    let cut = between(rng, 2_000, 3_500);
    // The cut may end before it is detected, or long after the recovery.
    let back = cut + between(rng, 500, 6_000);
    vec![
        at(cut, |world: &mut World| world.isolate_region("eu")),
        at(back, |world: &mut World| world.rejoin_region("eu")),
    ]
}
