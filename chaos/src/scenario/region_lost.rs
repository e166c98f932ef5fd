//! The machines of the data's home are gone for good. An operator has the partitions go on from the copies elsewhere, and
//! that region is the home from then on.

use super::{
    definition::{Nodes, REGIONS, Scenario},
    script::{Script, at, between, run_until},
};
use crate::{layout::Layout, world::World};
use predis_types::{Rng, SplitMix64};

pub(super) const SCENARIO: Scenario = Scenario {
    name: "region-lost",
    nodes: Nodes {
        layout: Layout { settings: &[("home-region", "eu"), ("region-copies", "2")], ..REGIONS.layout },
        ..REGIONS
    },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, _: u64) -> Script {
    let mut script = Script::new();
    let lost = between(rng, 2_500, 4_000);
    if rng.below(2) == 0 {
        // Its links had been getting worse, so that the copies are not all equally far.
        let latency = between(rng, 20, 150);
        script.push(at(lost - between(rng, 100, 1_000), move |world: &mut World| {
            for (home, away) in [(1, 2), (3, 4)] {
                world.delay(home, away, latency);
            }
        }));
    }
    script.push(at(lost, |world: &mut World| world.lose_region("eu")));
    // Time to judge, to decide, and to work on.
    run_until(&mut script, lost + between(rng, 4_000, 5_500));
    script
}
