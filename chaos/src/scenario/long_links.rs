//! The round trip between regions is 50 to 200 ms. Nodes fail, or a region is cut off.

use super::{
    definition::{Nodes, REGIONS, Scenario},
    script::{Script, any, between, during},
};
use crate::{
    fault::{Episode, Victim},
    layout::Layout,
    world::World,
};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "long-links",
    nodes: Nodes { layout: Layout { round_trip_ms: (50, 200), ..REGIONS.layout }, ..REGIONS },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let mut time = between(rng, 4_000, 5_500);
    for _ in 0..2 {
        let (lasts, victim) = (between(rng, 50, 4_000), Victim::draw(rng, nodes));
        let episode = match any(rng, &["crash", "pause", "power", "cut"]) {
            "crash" => victim.episode(World::crash, World::restart),
            "pause" => victim.episode(World::pause, World::resume),
            "power" => victim.episode(World::lose_power, World::restart),
            _ => Episode {
                begin: Box::new(|world| world.isolate_region("us")),
                end: Box::new(|world| world.rejoin_region("us")),
            },
        };
        during(&mut script, time, lasts, episode);
        time += between(rng, 1_500, 4_000);
    }
    script
}
