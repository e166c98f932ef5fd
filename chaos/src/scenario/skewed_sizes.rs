//! One partition has all keys of a tenant with little memory, while a node is drained. The tenant may use its whole budget for
//! that partition.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, between, during},
};
use crate::{
    fault,
    layout::{CacheUse, Layout},
};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "skewed-sizes",
    nodes: Nodes {
        layout: Layout { cache_bytes: Some(96 * 1024), cache_use: CacheUse::Skewed, ..THREE.layout },
        ..THREE
    },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let time = between(rng, 1_000, 4_000);
    let (lasts, episode) = fault::DRAIN.episode(rng, nodes);
    during(&mut script, time, lasts, episode);
    script
}
