//! The home region is lost permanently. An operator recovers its partitions in another region, which becomes the home.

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
        // Slow links make some remote replicas lag more than others.
        let latency = between(rng, 20, 150);
        script.push(at(lost - between(rng, 100, 1_000), move |world: &mut World| {
            for (home, away) in [(1, 2), (3, 4)] {
                world.delay(home, away, latency);
            }
        }));
    }
    script.push(at(lost, |world: &mut World| world.lose_region("eu")));
    // This leaves time to detect the failure, recover and serve clients again.
    run_until(&mut script, lost + between(rng, 4_000, 5_500));
    script
}
