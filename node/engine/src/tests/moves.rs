//! Whether a replica may move to a node that has a memory budget.

use super::*;
use crate::MoveEviction;

fn fits(rig: &Rig, partition: u16, bytes: u64) -> bool {
    rig.engine.memory.reserve_for_sync(PartitionId(partition), &[(TENANT, bytes)], |_| 0)
}

fn write(rig: &Rig, keys: u64) {
    (0..keys).for_each(|key| assert_eq!(rig.call(&format!("SET {key} {:01000}", 0)), ok()));
}

#[test]
fn syncs_under_way_count_against_the_budget() {
    let rig = Rig::with_memory(4, 100_000);
    write(&rig, 30);
    assert!(fits(&rig, 0, 40_000));
    assert!(!fits(&rig, 1, 40_000));
    rig.engine.memory.release_reservation(PartitionId(0));
    assert!(fits(&rig, 1, 40_000));
    assert_eq!(rig.engine.memory.stats(TENANT).keys, 30);
}

#[test]
fn a_node_over_its_budget_admits_a_sync_that_replaces_as_much() {
    let rig = Rig::with_memory(4, 100_000);
    assert!(fits(&rig, 0, 101_000));
    let replaces_5000 =
        |bytes| rig.engine.memory.reserve_for_sync(PartitionId(1), &[(TENANT, bytes)], |_| 5_000);
    assert!(!replaces_5000(5_001));
    assert!(replaces_5000(5_000));
    assert_eq!(rig.engine.memory.evicting_syncs(TENANT), 0);
}

/// Requires the sync of partition 0 after `wait_s`.
fn when_full(wait_s: u64, allows_rebalancing: bool) -> MoveEviction {
    MoveEviction::WhenFull { required: [(PartitionId(0), wait_s * 1_000_000)].into(), allows_rebalancing }
}

fn full_cache(eviction: MoveEviction) -> Rig {
    let rig = Rig::with_memory(4, 100_000);
    write(&rig, 200);
    rig.engine.memory.set_full_caches([TENANT].into());
    rig.engine.memory.set_move_eviction(eviction);
    rig
}

/// Retries a sync every second, for up to 100 s. Returns when it was admitted.
fn admitted_after_s(rig: &Rig, partition: u16, each_second: impl Fn()) -> Option<u64> {
    (0..100).find(|_| {
        each_second();
        let is_admitted = fits(rig, partition, 40_000);
        rig.clock.advance_ms(1_000);
        is_admitted
    })
}

#[test]
fn only_a_full_cache_evicts_for_a_replica_and_only_after_a_wait() {
    for is_full in [false, true] {
        // This node has never evicted a key.
        let rig = Rig::with_memory(4, 100_000);
        write(&rig, 80);
        rig.engine.memory.set_move_eviction(when_full(0, true));
        rig.engine.memory.set_full_caches(is_full.then_some(TENANT).into_iter().collect());
        rig.clock.advance_ms(3_600_000);
        assert_eq!(admitted_after_s(&rig, 0, || ()), is_full.then_some(10));
        assert_eq!(rig.engine.memory.evicting_syncs(TENANT), u64::from(is_full));
    }
}

#[test]
fn a_partitions_wait_restarts_only_when_its_length_changes() {
    let rig = full_cache(when_full(60, true));
    rig.clock.advance_ms(50_000);
    assert_eq!(
        admitted_after_s(&rig, 0, || rig.engine.memory.set_move_eviction(when_full(30, true))),
        Some(30)
    );
}

#[test]
fn rebalancing_evicts_only_while_writes_do() {
    for (allows_rebalancing, keys, expected) in [(true, 0, None), (true, 200, Some(10)), (false, 200, None)] {
        let rig = full_cache(when_full(0, allows_rebalancing));
        assert_eq!(admitted_after_s(&rig, 1, || write(&rig, keys)), expected);
    }
}

#[test]
fn syncs_wait_until_eviction_has_caught_up() {
    let rig = full_cache(when_full(0, true));
    assert!(admitted_after_s(&rig, 1, || write(&rig, 200)).is_some());
    assert!(!fits(&rig, 0, 40_000));
    rig.engine.memory.release_reservation(PartitionId(1));
    assert!(fits(&rig, 0, 40_000));
}

#[test]
fn a_replica_that_is_larger_than_the_budget_never_fits() {
    let rig = Rig::with_memory(4, 100_000);
    rig.engine.memory.set_move_eviction(MoveEviction::Always);
    write(&rig, 80);
    assert!(!fits(&rig, 0, 100_001) && fits(&rig, 0, 90_000));
}

#[test]
fn a_partition_that_fills_a_whole_node_fits_on_an_empty_one() {
    for (policy, largest_bytes) in [(PolicyKind::Lru, 102_000), (PolicyKind::Noeviction, 112_500)] {
        let rig = Rig::with_memory(4, 100_000);
        rig.engine.memory.configure_tenant(TENANT, policy, None, false);
        assert!(!fits(&rig, 0, largest_bytes + 1) && fits(&rig, 0, largest_bytes), "{policy:?}");
        assert!(!fits(&rig, 1, 1), "only the tenant's first replica may exceed the budget");
    }
}
