//! All nodes lose power, and one of them returns late or never. The others must recover from their own disks.

use super::{
    definition::{Nodes, Scenario, THREE, logged},
    script::{Script, any_node, at, between, numbers},
};
use crate::{
    layout::{Layout, LogMode},
    world::World,
};
use predis_types::SplitMix64;
use std::time::Duration;

/// Shortens the runs. `replica-resumes` expects this value.
const LOST_AFTER: (&str, &str) = ("lost-after", "2s");

const LOGGED: Layout =
    Layout { settings: &[LOST_AFTER, ("appendonly", "yes")], ..logged(3, 2, LogMode::EverySecond).layout };

/// All nodes lose power and one never returns, with appendfsync always.
pub(super) const ALWAYS: Scenario = Scenario {
    name: "log-always-node-gone",
    nodes: logged(3, 2, LogMode::Always),
    excuses: &[],
    script: |rng, nodes| script(rng, nodes, Duration::from_secs(9), World::never_return),
};

/// All nodes lose power and one never returns, with appendfsync everysec and async tenants.
pub(super) const EVERYSEC: Scenario = Scenario {
    name: "log-everysec-node-gone",
    nodes: Nodes { layout: Layout { is_async_only: true, ..LOGGED }, ..THREE },
    ..ALWAYS
};

/// All nodes lose power and one returns long after lost-after, with a quorum tenant.
pub(super) const QUORUM: Scenario = Scenario {
    name: "log-everysec-node-late",
    nodes: Nodes { layout: LOGGED, ..THREE },
    excuses: &[],
    script: |rng, nodes| script(rng, nodes, Duration::from_secs(9), World::restart),
};

/// All nodes lose power and one never returns, with snapshots and no log.
pub(super) const SNAPSHOTS: Scenario = Scenario {
    name: "save-node-gone",
    nodes: Nodes {
        layout: Layout { is_async_only: true, settings: &[("save", "1")], ..THREE.layout },
        ..THREE
    },
    excuses: &[],
    script: |rng, nodes| script(rng, nodes, Duration::from_secs(62), World::never_return),
};

/// `finally` decides what becomes of the absent node after `absence`, in which the others can recover without it.
fn script(rng: &mut SplitMix64, nodes: u64, absence: Duration, finally: fn(&mut World, u64)) -> Script {
    let absent = any_node(rng, nodes);
    // By then every replica has been in sync for long enough to be in a snapshot.
    let outage = between(rng, 4_000, 5_000);
    let mut script = vec![at(outage, World::lose_all_power_in_sync)];
    for node in numbers(nodes).filter(|node| *node != absent) {
        script.push(at(outage + between(rng, 10, 1_000), move |world: &mut World| world.restart(node)));
    }
    script.push(at(outage + absence, move |world: &mut World| finally(world, absent)));
    script
}
