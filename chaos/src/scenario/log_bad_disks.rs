//! The disks of the append-only log are slow, full or damaged. A slow or full disk must cost no lease, and an outage
//! afterwards shows whether the log has a gap.

use super::{
    definition::{Nodes, Scenario, logged},
    script::{RECOVERY, Script, any, any_node, at, between, numbers, outage, run_until},
};
use crate::{
    layout::{Layout, LogMode},
    world::{LogDamage, OnDamage, World},
};
use predis_types::{Rng, SplitMix64};
use std::{ops::RangeInclusive, time::Duration};

const ANY_POLICY: Nodes = logged(3, 2, LogMode::Changing);

/// Syncs of the append-only log take up to seconds.
pub(super) const SLOW: Scenario = Scenario {
    name: "log-slow-disk",
    nodes: Nodes { layout: Layout { is_only_busy: true, ..ANY_POLICY.layout }, ..ANY_POLICY },
    excuses: &[],
    script: slow_script,
};

/// The disks of the append-only log are full, or nearly so.
pub(super) const FULL: Scenario = Scenario { name: "log-full-disk", script: full_script, ..SLOW };

/// A bit flips in the log of a node whose partitions have replicas.
pub(super) const DAMAGED: Scenario = Scenario {
    name: "log-damaged",
    nodes: logged(3, 2, LogMode::Always),
    excuses: &[],
    script: |rng, nodes| damage_script(rng, nodes, LogDamage::FlippedBit),
};

/// A bit flips in the only log that has a partition.
pub(super) const DAMAGED_UNREPLICATED: Scenario =
    Scenario { name: "log-damaged-unreplicated", nodes: logged(3, 1, LogMode::Always), ..DAMAGED };

/// A file of a node's log is missing or truncated.
pub(super) const FILE_MISSING: Scenario = Scenario {
    name: "log-file-missing",
    script: |rng, nodes| {
        let damage =
            any(rng, &[LogDamage::MissingSegment, LogDamage::MissingManifest, LogDamage::TruncatedManifest]);
        damage_script(rng, nodes, damage)
    },
    ..DAMAGED
};

/// One node's log disk stays full, so the node must step aside.
pub(super) const ONE_FULL: Scenario = Scenario { name: "log-one-full-disk", script: one_full_script, ..SLOW };

const ONE_NODE: Nodes = logged(1, 1, LogMode::EverySecond);

/// The log's disk fills up while writers wait for a slow sync.
pub(super) const UNWRITABLE: Scenario = Scenario {
    name: "log-unwritable",
    nodes: Nodes { layout: Layout { is_async_only: true, ..ONE_NODE.layout }, ..ONE_NODE },
    excuses: &[],
    script: unwritable_script,
};

/// The only node restarts after a failed sync, and then loses power.
pub(super) const FAILED_SYNC: Scenario = Scenario {
    name: "log-failed-sync",
    nodes: logged(1, 1, LogMode::Changing),
    excuses: &[],
    script: failed_sync_script,
};

/// Less free space than the 64 MiB that the log keeps in reserve.
const NEARLY_FULL_BYTES: u64 = 48 << 20;

/// Starts a script by choosing the sync policy.
fn with_any_policy(rng: &mut SplitMix64) -> Script {
    let policy = any(rng, &["always", "everysec"]);
    vec![at(Duration::ZERO, move |world: &mut World| world.set("appendfsync", policy))]
}

fn disable_compaction(world: &mut World) {
    world.set("auto-aof-rewrite-percentage", "0");
}

fn one_or_all(rng: &mut SplitMix64, nodes: u64) -> RangeInclusive<u64> {
    let node = any_node(rng, nodes);
    if rng.below(3) == 0 { numbers(nodes) } else { node..=node }
}

fn slow_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = with_any_policy(rng);
    let begin = between(rng, 400, 1_000);
    let end = begin + between(rng, 3_000, 4_500);
    for node in one_or_all(rng, nodes) {
        let more = between(rng, 100, 4_000);
        script.push(at(begin, move |world: &mut World| world.slow_log(node, more)));
        script.push(at(end, move |world: &mut World| world.reset_disk_latency(node)));
    }
    // An outage during a slow sync shows whether writers were made to wait for it.
    let time = end + Duration::from_millis(any(rng, &[0, 2_000]));
    let last_start = outage(&mut script, rng, nodes, time);
    run_until(&mut script, last_start + RECOVERY);
    script
}

fn full_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = with_any_policy(rng);
    let begin = between(rng, 400, 1_000);
    let end = begin + between(rng, 2_000, 3_500);
    for node in one_or_all(rng, nodes) {
        let free_bytes = any(rng, &[NEARLY_FULL_BYTES, NEARLY_FULL_BYTES, 0]);
        script.push(at(begin, move |world: &mut World| world.fill_log_disk(node, free_bytes)));
        script.push(at(end, move |world: &mut World| world.clear_log_disk(node)));
    }
    let time = end + between(rng, 500, 4_000);
    let last_start = outage(&mut script, rng, nodes, time);
    run_until(&mut script, last_start + RECOVERY);
    script
}

fn one_full_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = with_any_policy(rng);
    let node = any_node(rng, nodes);
    let free_bytes = any(rng, &[NEARLY_FULL_BYTES, 0]);
    let begin = between(rng, 400, 1_000);
    let end = begin + between(rng, 6_000, 7_000);
    script.push(at(begin, move |world: &mut World| world.fill_log_disk(node, free_bytes)));
    script.push(at(end, move |world: &mut World| world.clear_log_disk(node)));
    script
}

fn unwritable_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = vec![at(Duration::ZERO, disable_compaction)];
    let node = any_node(rng, nodes);
    let mut time = between(rng, 400, 1_000);
    for _ in 0..4 {
        // Writers wait once a sync has taken a second.
        let more = between(rng, 1_500, 2_500);
        script.push(at(time, move |world: &mut World| world.slow_log(node, more)));
        time += between(rng, 2_000, 2_500);
        script.push(at(time, move |world: &mut World| world.fill_log_disk(node, 0)));
        script.push(at(time, move |world: &mut World| world.reset_disk_latency(node)));
        time += between(rng, 1_500, 2_000);
        script.push(at(time, move |world: &mut World| world.clear_log_disk(node)));
        time += between(rng, 1_000, 2_000);
    }
    let last_start = outage(&mut script, rng, nodes, time);
    run_until(&mut script, last_start + RECOVERY);
    script
}

fn failed_sync_script(rng: &mut SplitMix64, nodes: u64) -> Script {
    let mut script = with_any_policy(rng);
    // A compaction would replace the segment whose end is only in the page cache.
    script.push(at(Duration::ZERO, disable_compaction));
    let node = any_node(rng, nodes);
    let failure = between(rng, 500, 1_500);
    script.push(at(failure, move |world: &mut World| world.fail_log_sync(node)));
    let time = failure + between(rng, 500, 5_000);
    let last_start = outage(&mut script, rng, nodes, time);
    run_until(&mut script, last_start + RECOVERY);
    script
}

fn damage_script(rng: &mut SplitMix64, nodes: u64, damage: LogDamage) -> Script {
    // Without compactions, the damage is in a segment that is needed, and many syncs have followed it.
    let mut script = vec![at(Duration::ZERO, disable_compaction)];
    let time = between(rng, 1_500, 2_500);
    let victims = one_or_all(rng, nodes);
    let is_outage = victims == numbers(nodes);
    let damaged = if is_outage { any_node(rng, nodes) } else { *victims.start() };
    for node in victims.clone() {
        script.push(at(time + between(rng, 10, 3_000), move |world: &mut World| world.restart(node)));
    }
    script.push(at(time, move |world: &mut World| {
        // While a replica is out of sync, damage to the other one could lose writes through no fault of Predis.
        if world.check_logs_ready().is_err() {
            return;
        }
        let has_replicas = !is_outage && world.layout().copies != Some(1);
        victims.for_each(|node| world.lose_power(node));
        world.damage_log(
            damaged,
            damage,
            if has_replicas { OnDamage::MustResync } else { OnDamage::MayExit },
        );
    }));
    // The log that was cut must load again. By then the node has had time to find the damage.
    let again = time + between(rng, 6_000, 7_000);
    let last_start = outage(&mut script, rng, nodes, again);
    run_until(&mut script, last_start + RECOVERY);
    script
}
