//! With the append-only log on, all nodes go down: under load, during a compaction, and again while they recover. They
//! return in any order, and one may be so late that the others decide without it.

use super::{
    all_stop,
    definition::{Scenario, logged},
    killed_after_start,
    script::{RECOVERY, Script, any, at, between, numbers, outage, run_until},
};
use crate::{layout::LogMode, world::World};
use predis_types::{Rng, SplitMix64};
use std::time::Duration;

/// All nodes lose power, with appendfsync always.
pub(super) const ALWAYS: Scenario =
    Scenario { name: "log-always", nodes: logged(3, 2, LogMode::Always), excuses: &[], script };

/// All nodes lose power, with appendfsync always and a replication factor of 1.
pub(super) const ALWAYS_UNREPLICATED: Scenario =
    Scenario { name: "log-always-unreplicated", nodes: logged(3, 1, LogMode::Always), ..ALWAYS };

/// Replicas whose disks have stalled are promoted, and then lose power.
pub(super) const ALWAYS_AFTER_FAILOVER: Scenario =
    Scenario { name: "log-always-after-failover", script: failover_script, ..ALWAYS };

/// All nodes lose power, with appendfsync everysec.
pub(super) const EVERYSEC: Scenario =
    Scenario { name: "log-everysec", nodes: logged(3, 2, LogMode::EverySecond), ..ALWAYS };

/// The only node loses power, with appendfsync everysec.
pub(super) const EVERYSEC_ONE_NODE: Scenario =
    Scenario { name: "log-everysec-one-node", nodes: logged(1, 1, LogMode::EverySecond), ..ALWAYS };

/// All nodes stop cleanly, and resume from their logs.
pub(super) const ALL_STOP: Scenario = Scenario { name: "log-all-stop", script: stop_script, ..EVERYSEC };

fn script(rng: &mut SplitMix64, nodes: u64) -> Script {
    // A compaction also syncs, so only runs without any show that the sync policy works.
    let percentage = any(rng, &["0", "10", "100"]);
    let mut script = vec![at(Duration::ZERO, move |world: &mut World| {
        world.set("auto-aof-rewrite-percentage", percentage)
    })];
    let mut time = between(rng, 300, 1_000);
    for _ in 0..2 {
        time += between(rng, 0, 2_000);
        if rng.below(2) == 0 {
            script.push(at(time, World::compact_logs));
            let latest_ms = any(rng, &[10, 50, 200]);
            time += between(rng, 1, latest_ms);
        }
        time = outage(&mut script, rng, nodes, time);
        if rng.below(2) == 0 {
            let latest_ms = any(rng, &[100, 1_500, 2_500]);
            time += between(rng, 1, latest_ms);
            time = outage(&mut script, rng, nodes, time);
        }
        time += RECOVERY;
    }
    run_until(&mut script, time);
    script
}

fn failover_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let first_node = 1 + rng.below(nodes);
    let stall = between(rng, 1_000, 2_000);
    let first_cut = stall + between(rng, 100, 400);
    // By then the replicas have been promoted, so they are the only last holders.
    let cut = first_cut + Duration::from_millis(3_500);
    let start = cut + Duration::from_millis(100);
    let mut script = vec![at(first_cut, move |world: &mut World| world.lose_power(first_node))];
    for node in numbers(nodes) {
        if node != first_node {
            script.push(at(stall, move |world: &mut World| world.slow_log(node, Duration::from_secs(10))));
            script.push(at(cut, move |world: &mut World| world.lose_power(node)));
            script.push(at(start, move |world: &mut World| world.reset_disk_latency(node)));
        }
        script.push(at(start, move |world: &mut World| world.restart(node)));
    }
    run_until(&mut script, start + RECOVERY);
    script
}

fn stop_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let scenario = any(rng, &[all_stop::SCENARIO, killed_after_start::SCENARIO]);
    let mut script = (scenario.script)(rng, nodes);
    // Both scripts have stopped the nodes by then, and start them later. A stop that did not sync loses its tail here.
    script.push(at(Duration::from_millis(5_900), move |world: &mut World| {
        for node in numbers(nodes) {
            if !world.hosts()[&node].is_running() {
                world.lose_power(node);
            }
        }
    }));
    script
}
