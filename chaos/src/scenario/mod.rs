//! The scenarios. Each combines a cluster with a script of faults; `docs/guides/chaos.md` shows how to add one.
//!
//! A script is drawn from the seed before it runs. Only the target of a fault, such as the leader, may depend on the
//! run. A long run plays several scripts in sequence.

mod definition;
mod script;

pub use definition::{Nodes, Scenario, begin, begin_without_clients};
pub use script::Script;

/// Declares each module and lists its scenarios, so that a new file needs only one line here.
macro_rules! scenarios {
    ($($module:ident: $($scenario:ident),+;)+) => {
        $(mod $module;)+

        /// All scenarios, in the order in which `--all` runs them.
        pub const ALL: &[Scenario] = &[$($($module::$scenario,)+)+];
    };
}

// Add new scenarios at the end, because the order determines which seed `--all` gives to each.
scenarios! {
    leader_crash: SCENARIO;
    leader_cut_off: SCENARIO;
    partition_and_heal: SCENARIO;
    one_way_partition: SCENARIO;
    lossy_network: SCENARIO;
    slow_then_cut: SCENARIO;
    power_loss: SCENARIO;
    all_stop: SCENARIO;
    back_within_lease: SCENARIO;
    join_during_failure: SCENARIO;
    pause_primary: SCENARIO;
    flapping_link: SCENARIO;
    held_messages: SCENARIO;
    duplicated_calls: SCENARIO;
    disk_faults: SCENARIO;
    slow_node: SCENARIO;
    clock_jumps: SCENARIO;
    clocks_far_off: SCENARIO;
    join_and_leave_under_faults: SCENARIO;
    drain_under_faults: SCENARIO;
    weights_change: SCENARIO;
    rolling_restart: SCENARIO;
    everything: SCENARIO;
    three_copies: SCENARIO;
    region_cut_off: SCENARIO;
    home_cut_off: SCENARIO;
    home_torn: SCENARIO;
    region_lost: SCENARIO;
    home_moves: SCENARIO;
    long_links: SCENARIO;
    rolling_upgrade: SCENARIO;
    full_memory: SCENARIO;
    many_partitions: SCENARIO;
    models_under_faults: SCENARIO;
    device_faults: SCENARIO;
    rollouts_under_faults: SCENARIO;
    staggered_pauses: SCENARIO;
    restart_when_ready: SCENARIO;
    killed_after_start: SCENARIO;
    long_commands: SCENARIO;
    skewed_sizes: SCENARIO;
    no_eviction: SCENARIO;
    blocked_threads: SCENARIO;
    async_last_holder: SCENARIO;
    transfers: SCENARIO;
    transfers_under_faults: SCENARIO;
    drain_over_slow_link: SCENARIO;
    late_replica_promoted: SCENARIO;
    log_outages: ALWAYS, ALWAYS_UNREPLICATED, ALWAYS_AFTER_FAILOVER, EVERYSEC, EVERYSEC_ONE_NODE, ALL_STOP;
    log_under_faults: ALWAYS, EVERYSEC, POLICY_CHANGES;
    log_bad_disks: SLOW, FULL, DAMAGED, DAMAGED_UNREPLICATED, FILE_MISSING, ONE_FULL, UNWRITABLE, FAILED_SYNC;
    log_resync: SCENARIO;
    absent_node: ALWAYS, EVERYSEC, QUORUM, SNAPSHOTS;
    bad_saves: DAMAGED, DAMAGED_UNREPLICATED, FULL;
    panics: WITH_SNAPSHOTS, WITH_LOG;
    full_memory_idle_restart: SCENARIO;
    region_links: ANY_ORDER, HOME_RETURNS, STALE_STANDBY;
    region_bandwidth: SCENARIO;
    smart_client: SCENARIO;
    rollout_old_group_lost: SCENARIO;
    restore_under_faults: SCENARIO;
    scripts_and_moves: WHILE_MOVING, UNDER_FAULTS, THROUGH_RESTARTS;
    search_under_faults: SCENARIO;
    stalls: PAUSES, SLOW_DISKS, WRITE_BURST;
    consecutive_pauses: SCENARIO;
    full_memory_leave: SCENARIO;
    requested_switchovers: SCENARIO;
    large_lists: SCENARIO;
}

/// The scenario of this name.
pub fn named(name: &str) -> Option<Scenario> {
    ALL.iter().copied().find(|scenario| scenario.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariant;
    use predis_types::SplitMix64;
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

    #[test]
    fn the_guide_shows_a_real_scenario() {
        let guide = include_str!("../../../docs/guides/chaos.md");
        assert!(guide.contains(include_str!("leader_crash.rs")), "copy leader_crash.rs into the guide");
    }
}
