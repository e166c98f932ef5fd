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
fn only_a_full_cache_evicts_for_a_replica_and_only_after_a_wait() {
    for (keys, evicts) in [(80, false), (200, true)] {
        let rig = Rig::with_memory(4, 100_000);
        rig.engine.memory.set_move_eviction(MoveEviction::WhenFull);
        write(&rig, keys);
        for _ in 0..10 {
            assert!(!fits(&rig, 0, 40_000));
            rig.clock.advance_ms(1_000);
        }
        assert_eq!(fits(&rig, 0, 40_000), evicts, "{keys} keys");
    }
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
