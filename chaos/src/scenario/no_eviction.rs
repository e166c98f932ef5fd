//! A tenant that never evicts fills its budget while scripts move its jobs, and a primary is paused. A script that has taken a
//! job must be able to put it back.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, between, during},
};
use crate::{
    fault::Victim,
    layout::{CacheUse, Layout},
    world::World,
};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "no-eviction",
    nodes: Nodes {
        layout: Layout { cache_bytes: Some(64 * 1024), cache_use: CacheUse::Jobs, ..THREE.layout },
        ..THREE
    },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, _nodes: u64) -> Script {
    let mut script = Script::new();
    let (time, lasts) = (between(rng, 2_500, 4_000), between(rng, 200, 2_500));
    during(&mut script, time, lasts, Victim::primary(rng).episode(World::pause, World::resume));
    script
}
