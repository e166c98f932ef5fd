//! Models come and go, some of them damaged, and evict, while the leader is lost and nodes are cut off or fail.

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
    name: "models-under-faults",
    nodes: Nodes {
        layout: Layout { cache_bytes: Some(64 * 1024), has_models: true, ..THREE.layout },
        ..THREE
    },
    excuses: &[],
    script,
};

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let (time, down) = (between(rng, 1_500, 3_000), between(rng, 10, 1_500));
    during(&mut script, time, down, Victim::leader().episode(World::crash, World::restart));
    scatter(&mut script, rng, &[fault::PARTITION], nodes, 1, 2_000..=5_000);
    scatter(&mut script, rng, &fault::transient(), nodes, 2, 1_500..=5_000);
    script
}
