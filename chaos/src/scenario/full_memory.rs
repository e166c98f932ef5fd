//! A tenant writes more than it has room for, so that keys are evicted all the time, while nodes fail and partitions move.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, between, during, scatter},
};
use crate::{fault, layout::Layout};
use predis_types::SplitMix64;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "full-memory",
    nodes: Nodes { layout: Layout { cache_bytes: Some(64 * 1024), ..THREE.layout }, ..THREE },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let time = between(rng, 1_000, 3_000);
    let (lasts, episode) = fault::WEIGHT.episode(rng, nodes);
    during(&mut script, time, lasts, episode);
    scatter(&mut script, rng, &fault::transient(), nodes, 3, 1_500..=5_000);
    script
}
