//! What happens to the cluster, one file each: a script of faults over a few simulated seconds.
//!
//! A script is drawn from the seed before it is played; only whom a fault hits may depend on the run (the leader,
//! say). A long run plays several scripts of its scenario, one after the other.

mod absent_node;
mod all_stop;
mod async_last_holder;
mod back_within_lease;
mod bad_saves;
mod blocked_threads;
mod clock_jumps;
mod clocks_far_off;
mod device_faults;
mod disk_faults;
mod drain_over_slow_link;
mod drain_under_faults;
mod duplicated_calls;
mod everything;
mod flapping_link;
mod full_memory;
mod held_messages;
mod home_cut_off;
mod home_moves;
mod home_torn;
mod join_and_leave_under_faults;
mod join_during_failure;
mod killed_after_start;
mod late_replica_promoted;
mod leader_crash;
mod leader_cut_off;
mod log_bad_disks;
mod log_outages;
mod log_resync;
mod log_under_faults;
mod long_commands;
mod long_links;
mod lossy_network;
mod many_partitions;
mod models_under_faults;
mod no_eviction;
mod one_way_partition;
mod panics;
mod partition_and_heal;
mod pause_primary;
mod power_loss;
mod region_bandwidth;
mod region_cut_off;
mod region_links;
mod region_lost;
mod restart_when_ready;
mod restore_under_faults;
mod rolling_restart;
mod rolling_upgrade;
mod rollouts_under_faults;
mod scripts_and_moves;
mod search_under_faults;
mod skewed_sizes;
mod slow_node;
mod slow_then_cut;
mod smart_client;
mod staggered_pauses;
mod stalls;
mod three_copies;
mod transfers;
mod transfers_under_faults;
mod weights_change;

use crate::{
    fault::{Action, Episode, Fault},
    world::{CacheUse, HostSpec, Layout, LogMode, Transfers, World},
};
use predis_types::{Rng, SplitMix64};
use std::{ops::RangeInclusive, time::Duration};

/// A script: what happens, and when after it began.
pub type Script = Vec<(Duration, Action)>;

/// A kind of trouble.
#[derive(Clone, Copy)]
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// What happens, in a few words.
    pub about: &'static str,
    /// The nodes that the cluster begins with.
    pub nodes: Nodes,
    /// The invariants that need not hold in it, by name: the trouble is beyond what the product bears.
    pub excuses: &'static [&'static str],
    /// Draws a script for a cluster of so many nodes.
    pub script: fn(&mut SplitMix64, u64) -> Script,
}

/// The nodes that a cluster begins with.
#[derive(Clone, Copy, Debug)]
pub struct Nodes {
    /// How many there are, unless the layout is drawn.
    pub count: u64,
    /// Where they are.
    pub layout: Layout,
}

impl From<u64> for Nodes {
    /// So many, all near each other.
    fn from(count: u64) -> Nodes {
        near(count)
    }
}

/// All scenarios.
pub const ALL: &[Scenario] = &[
    leader_crash::SCENARIO,
    leader_cut_off::SCENARIO,
    partition_and_heal::SCENARIO,
    one_way_partition::SCENARIO,
    lossy_network::SCENARIO,
    slow_then_cut::SCENARIO,
    power_loss::SCENARIO,
    all_stop::SCENARIO,
    back_within_lease::SCENARIO,
    join_during_failure::SCENARIO,
    pause_primary::SCENARIO,
    flapping_link::SCENARIO,
    held_messages::SCENARIO,
    duplicated_calls::SCENARIO,
    disk_faults::SCENARIO,
    slow_node::SCENARIO,
    clock_jumps::SCENARIO,
    clocks_far_off::SCENARIO,
    join_and_leave_under_faults::SCENARIO,
    drain_under_faults::SCENARIO,
    weights_change::SCENARIO,
    rolling_restart::SCENARIO,
    everything::SCENARIO,
    three_copies::SCENARIO,
    region_cut_off::SCENARIO,
    home_cut_off::SCENARIO,
    home_torn::SCENARIO,
    region_lost::SCENARIO,
    home_moves::SCENARIO,
    long_links::SCENARIO,
    rolling_upgrade::SCENARIO,
    full_memory::SCENARIO,
    many_partitions::SCENARIO,
    models_under_faults::SCENARIO,
    device_faults::SCENARIO,
    rollouts_under_faults::SCENARIO,
    staggered_pauses::SCENARIO,
    restart_when_ready::SCENARIO,
    killed_after_start::SCENARIO,
    long_commands::SCENARIO,
    skewed_sizes::SCENARIO,
    no_eviction::SCENARIO,
    blocked_threads::SCENARIO,
    async_last_holder::SCENARIO,
    transfers::SCENARIO,
    transfers_under_faults::SCENARIO,
    drain_over_slow_link::SCENARIO,
    late_replica_promoted::SCENARIO,
    log_outages::ALWAYS,
    log_outages::ALWAYS_UNREPLICATED,
    log_outages::ALWAYS_AFTER_FAILOVER,
    log_outages::EVERYSEC,
    log_outages::EVERYSEC_ONE_NODE,
    log_outages::ALL_STOP,
    log_under_faults::ALWAYS,
    log_under_faults::EVERYSEC,
    log_under_faults::POLICY_CHANGES,
    log_bad_disks::SLOW,
    log_bad_disks::FULL,
    log_bad_disks::DAMAGED,
    log_bad_disks::DAMAGED_UNREPLICATED,
    log_bad_disks::FILE_MISSING,
    log_bad_disks::ONE_FULL,
    log_bad_disks::UNWRITABLE,
    log_bad_disks::FAILED_SYNC,
    log_resync::SCENARIO,
    absent_node::ALWAYS,
    absent_node::EVERYSEC,
    absent_node::QUORUM,
    absent_node::SNAPSHOTS,
    bad_saves::DAMAGED,
    bad_saves::DAMAGED_UNREPLICATED,
    bad_saves::FULL,
    panics::WITH_SNAPSHOTS,
    panics::WITH_LOG,
    full_memory::IDLE_RESTART,
    region_links::ANY_ORDER,
    region_links::HOME_RETURNS,
    region_links::STALE_STANDBY,
    region_bandwidth::SCENARIO,
    smart_client::SCENARIO,
    rollouts_under_faults::OLD_GROUP_LOST,
    restore_under_faults::SCENARIO,
    scripts_and_moves::WHILE_MOVING,
    scripts_and_moves::UNDER_FAULTS,
    scripts_and_moves::THROUGH_RESTARTS,
    search_under_faults::SCENARIO,
    stalls::PAUSES,
    stalls::SLOW_DISKS,
    stalls::WRITE_BURST,
];

/// How many nodes most scenarios start with.
const THREE: Nodes = near(3);

/// How many nodes those start with that shrink the cluster, or break more than one of it.
const FIVE: Nodes = near(5);

/// Five in three regions: two at home, where both copies are that are waited for, two that have a copy, and a third
/// region that lets any one be gone.
const REGIONS: Nodes = Nodes {
    layout: Layout {
        regions: &["eu", "us", "eu", "us", "ap"],
        settings: &[("home-region", "eu"), ("region-copies", "1")],
        ..FIVE.layout
    },
    ..FIVE
};

const fn near(count: u64) -> Nodes {
    let layout = Layout {
        regions: &[],
        region_choices: &[],
        has_late_operator: false,
        round_trip_ms: (0, 0),
        partitions: None,
        copies: None,
        cache_bytes: None,
        cache_use: CacheUse::Even,
        has_models: false,
        green: &[],
        device_bytes: &[],
        calculates_ms: 0,
        has_control_thread: false,
        is_only_busy: false,
        is_only_stalled: false,
        has_short_timeout: false,
        is_async_only: false,
        has_lists: false,
        has_large_value: false,
        has_smart_client: false,
        has_interactive_transactions: false,
        has_counters: false,
        has_restore: false,
        has_search: false,
        transfers: Transfers::None,
        log: LogMode::Off,
        settings: &[],
    };
    Nodes { count, layout }
}

/// A cluster with the append-only log and a replication factor of `copies`. It has few partitions, so that each is written often.
const fn logged(count: u64, copies: u8, log: LogMode) -> Nodes {
    let usual = near(count).layout;
    let layout = Layout {
        partitions: Some(8),
        copies: Some(copies),
        has_lists: true,
        log,
        settings: log.settings(),
        ..usual
    };
    Nodes { count, layout }
}

/// How many partitions a simulated cluster has: enough to be spread, few enough to be quick.
pub const PARTITIONS: u16 = 16;

/// The scenario of this name.
pub fn named(name: &str) -> Option<Scenario> {
    ALL.iter().copied().find(|scenario| scenario.name == name)
}

/// The numbers of so many nodes.
pub fn numbers(nodes: u64) -> RangeInclusive<u64> {
    1..=nodes
}

/// So many nodes, a cluster of their own, and clients, as every scenario begins.
pub fn begin(world: &mut World, nodes: impl Into<Nodes>) {
    begin_without_clients(world, nodes);
    world.add_clients();
}

/// So many nodes, a cluster of their own.
pub fn begin_without_clients(world: &mut World, nodes: impl Into<Nodes>) {
    let Nodes { count, layout } = nodes.into();
    world.lay_out(layout);
    let count = if layout.is_drawn() { world.layout().regions.len() as u64 } else { count };
    for node in numbers(count) {
        let join = if node == 1 { vec![] } else { vec![1] };
        let partitions = layout.partitions.unwrap_or(PARTITIONS);
        world.add_node(HostSpec { node, join, partitions });
    }
}

/// A random time between two, in milliseconds.
fn between(rng: &mut SplitMix64, from_ms: u64, to_ms: u64) -> Duration {
    Duration::from_millis(from_ms + rng.below(to_ms - from_ms + 1))
}

/// A random node of so many.
fn any_node(rng: &mut SplitMix64, nodes: u64) -> u64 {
    1 + rng.below(nodes)
}

/// One of several.
fn any<T: Copy>(rng: &mut SplitMix64, of: &[T]) -> T {
    of[rng.below(of.len() as u64) as usize]
}

fn at(time: Duration, action: impl FnOnce(&mut World) + 'static) -> (Duration, Action) {
    (time, Box::new(action))
}

/// Something goes wrong at a time, and is over after another.
fn during(script: &mut Script, time: Duration, lasts: Duration, episode: Episode) {
    script.push((time, episode.begin));
    script.push((time + lasts, episode.end));
}

/// Some of these faults, so many, begin at random times between two and may overlap.
fn scatter(
    script: &mut Script,
    rng: &mut SplitMix64,
    (faults, nodes): (&[Fault], u64),
    count: u64,
    (from_ms, to_ms): (u64, u64),
) {
    for _ in 0..count {
        let time = between(rng, from_ms, to_ms);
        let (lasts, episode) = any(rng, faults).episode(rng, nodes);
        during(script, time, lasts, episode);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariant;
    use std::collections::BTreeSet;

    #[test]
    fn scenarios_have_names_of_their_own_and_scripts_that_do_something() {
        let names: BTreeSet<_> = ALL.iter().map(|scenario| scenario.name).collect();
        assert_eq!(names.len(), ALL.len());
        let judged = invariant::all();
        for excused in ALL.iter().flat_map(|scenario| scenario.excuses) {
            assert!(judged.iter().any(|invariant| invariant.name() == *excused), "{excused}");
        }
        for scenario in ALL {
            for seed in 0..20 {
                let script = (scenario.script)(&mut SplitMix64::new(seed), scenario.nodes.count);
                assert!(!script.is_empty(), "{} {seed}", scenario.name);
            }
        }
    }
}
