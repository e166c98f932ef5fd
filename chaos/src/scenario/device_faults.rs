//! Strings are stored on devices, two of them too small, which fail while keys are evicted and partitions move.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, between, during, scatter},
};
use crate::{
    fault::{self, Victim},
    layout::Layout,
    world::World,
};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "device-faults",
    nodes: Nodes {
        layout: Layout {
            cache_bytes: Some(64 << 10),
            device_bytes: &[8 << 10, 24 << 10, 1 << 20],
            ..THREE.layout
        },
        ..THREE
    },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let (lasts, episode) = fault::WEIGHT.episode(rng, nodes);
    during(&mut script, between(rng, 1_000, 3_000), lasts, episode);
    for (from, to) in [(1_500, 3_000), (4_000, 6_000)] {
        let episode = Victim::draw(rng, nodes).episode(World::break_device, |_, _| {});
        during(&mut script, between(rng, from, to), between(rng, 1_200, 1_500), episode);
    }
    scatter(&mut script, rng, &fault::transient(), nodes, 1, 1_500..=5_000);
    script
}
