//! A node of a full cache restarts as the clients stop writing, and must regain its replicas.

use super::{
    definition::Scenario,
    full_memory,
    script::{Script, any_node, at, between},
};
use crate::world::World;
use predis_types::SplitMix64;
use std::time::Duration;

pub(super) const SCENARIO: Scenario =
    Scenario { name: "full-memory-idle-restart", script, ..full_memory::SCENARIO };

/// The heaviest node is the one that limits the cache. The cache grows while it is down, so its replicas no longer fit, and
/// its new process has never evicted a key.
fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let node = any_node(rng, nodes);
    let crash = between(rng, 4_000, 5_000);
    vec![
        at(Duration::from_millis(800), move |world: &mut World| world.set_weight(node, 200)),
        at(crash, move |world: &mut World| world.crash(node)),
        at(crash + between(rng, 300, 2_500), move |world: &mut World| world.restart(node)),
    ]
}
