//! All nodes stop and start twice. Either the first save is damaged, and the second must not overwrite it, or the disks fill
//! during the second, which must leave the first intact.

use super::{
    definition::{Nodes, Scenario, THREE},
    script::{Script, any_node, at, between, numbers},
};
use crate::{layout::Layout, world::World};
use predis_types::{Rng, SplitMix64};
use std::time::Duration;

/// A file of one node's saved keys is damaged or missing.
pub(super) const DAMAGED: Scenario =
    Scenario { name: "save-damaged", nodes: THREE, excuses: &[], script: damage_script };

/// A file of the only saved copy of some partitions is damaged or missing.
pub(super) const DAMAGED_UNREPLICATED: Scenario = Scenario {
    name: "save-damaged-unreplicated",
    nodes: Nodes { layout: Layout { copies: Some(1), is_async_only: true, ..THREE.layout }, ..THREE },
    ..DAMAGED
};

/// Disks fill up during snapshots, and during the save at a stop.
pub(super) const FULL: Scenario = Scenario { name: "save-full-disk", script: full_script, ..DAMAGED };

/// How long nodes get to stop before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_millis(4_500);

/// Stops all nodes at `time`, and starts them again. Returns a time at which all are down.
fn restart_all(script: &mut Script, rng: &mut SplitMix64, nodes: u64, time: Duration) -> Duration {
    let down = time + STOP_TIMEOUT;
    for node in numbers(nodes) {
        script.push(at(time, move |world: &mut World| world.stop(node)));
        script.push(at(down, move |world: &mut World| world.crash(node)));
        script.push(at(down + between(rng, 10, 500), move |world: &mut World| world.restart(node)));
    }
    down
}

fn damage_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let node = any_node(rng, nodes);
    let first_stop = between(rng, 1_500, 2_000);
    let down = restart_all(&mut script, rng, nodes, first_stop);
    script.push(at(down, move |world: &mut World| world.damage_save(node)));
    let second_stop = down + between(rng, 2_000, 6_000);
    restart_all(&mut script, rng, nodes, second_stop);
    script
}

fn full_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = Script::new();
    let first_stop = between(rng, 1_500, 2_000);
    let fill = restart_all(&mut script, rng, nodes, first_stop) + between(rng, 3_000, 3_500);
    if rng.below(2) == 0 {
        script.push(at(fill, |world: &mut World| world.set("save", "1")));
    }
    let second_stop = fill + between(rng, 10, 2_000);
    let down = restart_all(&mut script, rng, nodes, second_stop);
    for node in numbers(nodes) {
        let percent = rng.below(250);
        script.push(at(fill, move |world: &mut World| world.fill_disk_during_save(node, percent)));
        script.push(at(down, move |world: &mut World| world.clear_disk(node)));
    }
    script
}
