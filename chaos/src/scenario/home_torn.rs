//! The two home nodes lose their link to each other, so remote replicas receive writes that the in-sync replica lacks.

use super::{
    definition::{REGIONS, Scenario},
    script::{Script, at, between, during},
};
use crate::{fault::Victim, world::World};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario = Scenario { name: "home-torn", nodes: REGIONS, excuses: &[], script };

/// The nodes at home.
const HOME: [u64; 2] = [1, 3];

fn script(rng: &mut SplitMix64, _: u64) -> Script {
    let mut script = Script::new();
    let mut time = between(rng, 1_800, 2_500);
    for _ in 0..1 + rng.below(2) {
        let lasts = between(rng, 200, 3_000);
        script.push(at(time, |world: &mut World| world.partition(HOME[0], HOME[1])));
        if rng.below(2) == 0 {
            let dies = Victim::primary(rng).episode(World::crash, World::restart);
            during(&mut script, time + between(rng, 50, 1_500), between(rng, 50, 1_500), dies);
        }
        time += lasts;
        script.push(at(time, |world: &mut World| world.heal_link(HOME[0], HOME[1])));
        time += between(rng, 300, 1_500);
    }
    script
}
