//! A tenant writes more than it has room for, so that keys are evicted all the time, while nodes fail and partitions move.

use super::{Nodes, Scenario, Script, THREE, any_node, at, between, during, scatter};
use crate::{
    fault,
    world::{Layout, World},
};
use predis_types::SplitMix64;
use std::time::Duration;

pub(super) const SCENARIO: Scenario = Scenario {
    name: "full-memory",
    about: "keys are evicted while nodes fail and partitions move",
    nodes: Nodes { layout: Layout { cache_bytes: Some(64 * 1024), ..THREE.layout }, ..THREE },
    excuses: &[],
    script,
};

pub(super) const IDLE_RESTART: Scenario = Scenario {
    name: "full-memory-idle-restart",
    about: "a node of a full cache restarts as the clients stop writing, and must regain its replicas",
    script: restart_script,
    ..SCENARIO
};

/// The heaviest node is the one that limits the cache. The cache grows while it is down, so its replicas no longer fit, and
/// its new process has never evicted a key.
fn restart_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let node = any_node(rng, nodes);
    let crash = between(rng, 4_000, 5_000);
    vec![
        at(Duration::from_millis(800), move |world: &mut World| world.weigh(node, 200)),
        at(crash, move |world: &mut World| world.crash(node)),
        at(crash + between(rng, 300, 2_500), move |world: &mut World| world.restart(node)),
    ]
}

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let time = between(rng, 1_000, 3_000);
    let (lasts, episode) = fault::WEIGHT.episode(rng, nodes);
    during(&mut script, time, lasts, episode);
    scatter(&mut script, rng, (&fault::passing(), nodes), 3, (1_500, 5_000));
    script
}
