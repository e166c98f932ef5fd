//! A remote region is cut off and returns. Meanwhile it serves READONLY reads within the staleness that it reports,
//! until that exceeds `max-staleness-ms`.

use super::{
    definition::{REGIONS, Scenario},
    script::{Script, any, at, between, during},
};
use crate::{fault::Victim, world::World};
use predis_types::{Rng, SplitMix64};
use std::time::Duration;

pub(super) const SCENARIO: Scenario =
    Scenario { name: "region-cut-off", nodes: REGIONS, excuses: &[], script };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let mut time = between(rng, 2_100, 2_800);
    if rng.below(2) == 0 {
        let bound = between(rng, 300, 1_200).as_millis().to_string();
        script.push(at(time - Duration::from_millis(500), move |world: &mut World| {
            world.set("max-staleness-ms", &bound)
        }));
    }
    for _ in 0..2 {
        let (region, cut) = (any(rng, &["us", "us", "ap"]), between(rng, 300, 2_500));
        script.push(at(time, move |world: &mut World| world.isolate_region(region)));
        if rng.below(2) == 0 {
            let (from, lasts) = (time + between(rng, 0, 1_500), between(rng, 50, 1_500));
            during(&mut script, from, lasts, Victim::draw(rng, nodes).episode(World::crash, World::restart));
        }
        time += cut;
        script.push(at(time, move |world: &mut World| world.rejoin_region(region)));
        time += between(rng, 200, 1_200);
    }
    script
}
