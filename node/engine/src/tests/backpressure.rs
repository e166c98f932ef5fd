//! Two nodes with different amounts of memory, each the primary of partitions that the other replicates.

use super::*;

const MUCH: u64 = 800_000;
const LITTLE: u64 = 200_000;

/// Who is the primary of which partition.
const PRIMARIES: [(u16, Replica); 2] = [(0, ME), (1, OTHER)];

fn node(identity: Replica, memory_bytes: u64) -> Rig {
    let rig = Rig::made(identity, 2, Some(memory_bytes), HOLD_US, |_| None);
    for (partition, primary) in PRIMARIES {
        let members = Members { lost: 7, assigned: [ME, OTHER].into(), ..members(1, &[primary]) };
        rig.hold(partition, Some(primary), 2, members);
    }
    rig
}

/// Tells `to` what is new in a partition, until nothing is, and hears how full it is.
fn tell(partition: u16, from: (&Rig, Replica), to: (&Rig, Replica)) {
    let queue = from.0.engine.replication.queue_to(to.1).unwrap();
    while let Some(told) = from
        .0
        .engine
        .replication
        .build_message(&queue, &[(PartitionId(partition), false)], 100_000)
        .updates
        .pop()
    {
        let epoch = told.part.epoch;
        let heard = to.0.engine.replicas.receive(from.1, [told], None).remove(0);
        from.0.engine.replication.handle_replies(&queue, [(PartitionId(partition), epoch, heard)]);
    }
    from.0
        .engine
        .memory
        .record_replica_utilization(&queue, to.0.engine.memory.replica_utilization().into_iter().collect());
}

/// Writes the keys 0, 1, 2 and so on to partition 0.
fn fill(rig: &Rig, count: usize) {
    for key in 0..count {
        rig.ask(0, commands(&[&format!("SET {key} {:0200}", 0)]));
    }
}

/// Passes a report of the replica on `OTHER` to its primary.
fn report(primary: &Rig, utilization: u32) {
    let queue = primary.engine.replication.queue_to(OTHER).unwrap();
    primary.engine.memory.record_replica_utilization(&queue, [(TENANT, utilization)].into());
}

fn limit(rig: &Rig) -> u64 {
    rig.engine.memory.budget(TENANT).unwrap().limit_bytes.unwrap()
}

fn all_used(rig: &Rig) -> u64 {
    let budget = rig.engine.memory.budget(TENANT).unwrap();
    budget.used_bytes + budget.replica_bytes
}

#[test]
fn both_keep_to_their_memory_while_both_are_written_to() {
    let (big, small) = (node(ME, MUCH), node(OTHER, LITTLE));
    let mut least_used = u64::MAX;
    for round in 0..120 {
        for n in 0..60 {
            for (partition, rig) in [(0, &big), (1, &small)] {
                let line = format!("SET key-{round}-{n} {}", "v".repeat(200));
                assert_eq!(rig.ask(partition, commands(&[&line])), [ok()]);
            }
        }
        tell(0, (&big, ME), (&small, OTHER));
        tell(1, (&small, OTHER), (&big, ME));
        if round >= 60 {
            assert!(
                all_used(&big) <= MUCH && all_used(&small) <= LITTLE,
                "round {round}: {}",
                all_used(&small)
            );
            least_used = least_used.min(all_used(&small));
        }
        big.engine.memory.adjust_primary_caps();
        small.engine.memory.adjust_primary_caps();
    }
    assert!(least_used > LITTLE * 8 / 10, "what there is is used: {least_used}");
}

#[test]
fn one_partition_may_use_the_whole_budget_on_both_nodes() {
    for policy in [PolicyKind::Lru, PolicyKind::Noeviction] {
        let (primary, replica) = (node(ME, LITTLE), node(OTHER, LITTLE));
        for rig in [&primary, &replica] {
            rig.engine.memory.configure_tenant(TENANT, policy, None, false);
        }
        for key in 0..1_500 {
            primary.ask(0, commands(&[&format!("SET {key} {:0200}", 0)]));
            if key % 50 == 49 {
                tell(0, (&primary, ME), (&replica, OTHER));
                primary.engine.memory.adjust_primary_caps();
            }
        }
        for rig in [&primary, &replica] {
            assert!(all_used(rig).abs_diff(LITTLE) < LITTLE / 100, "{policy:?}: {}", all_used(rig));
        }
    }
}

#[test]
fn without_eviction_writes_resume_soon_after_an_overfull_replica_has_shrunk() {
    let (primary, replica) = (node(ME, LITTLE), node(OTHER, LITTLE));
    for rig in [&primary, &replica] {
        rig.engine.memory.configure_tenant(TENANT, PolicyKind::Noeviction, None, false);
    }
    let run = |line: &str| {
        let reply = primary.ask(0, commands(&[line])).remove(0);
        for _ in 0..20 {
            tell(0, (&primary, ME), (&replica, OTHER));
            primary.engine.memory.adjust_primary_caps();
        }
        reply
    };
    for key in (0..).take_while(|_| all_used(&primary) < LITTLE * 91 / 100) {
        assert_eq!(primary.ask(0, commands(&[&format!("SET {key} {:0500}", 0)])), [ok()]);
    }
    assert_eq!(run(&format!("SET b {}", "v".repeat(30_000))), ok());
    assert_eq!(run("SET c v"), Came::Refused(Rejection::OutOfMemory));
    assert_eq!(run("DEL b"), number(1));
    assert_eq!(run("SET c v"), ok(), "{} bytes are used", all_used(&primary));
}

#[test]
fn the_last_report_of_a_silent_replica_shrinks_its_primary_only_once() {
    let primary = node(ME, LITTLE);
    fill(&primary, 1_500);
    report(&primary, 1_200);
    for _ in 0..10 {
        primary.clock.advance_ms(500);
        primary.engine.memory.adjust_primary_caps();
    }
    let percent = all_used(&primary) * 100 / LITTLE;
    assert!((75..=80).contains(&percent), "{percent}");
}

#[test]
fn a_report_from_before_a_flush_leaves_the_empty_primary_its_memory() {
    for policy in [PolicyKind::Lru, PolicyKind::Noeviction] {
        let primary = node(ME, LITTLE);
        primary.engine.memory.configure_tenant(TENANT, policy, None, false);
        fill(&primary, 1_500);
        report(&primary, 1_000);
        primary.ask(0, KeyspaceCommand::Flush);
        report(&primary, 1_050);
        primary.engine.memory.adjust_primary_caps();
        fill(&primary, 300);
        assert_eq!(primary.ask(0, commands(&["EXISTS 0 299"])), [number(2)], "{policy:?}");
    }
}

#[test]
fn an_old_peak_does_not_delay_the_cap() {
    let primary = node(ME, LITTLE);
    fill(&primary, 1_500);
    report(&primary, 1_000);
    primary.ask(0, KeyspaceCommand::Flush);
    fill(&primary, 100);
    for _ in 0..4 {
        primary.engine.memory.adjust_primary_caps();
    }
    report(&primary, 1_050);
    assert!(limit(&primary).abs_diff(all_used(&primary)) <= LITTLE / 1_000, "{}", limit(&primary));
}

#[test]
fn the_cap_is_lifted_by_the_first_report_of_free_memory() {
    let primary = node(ME, LITTLE);
    fill(&primary, 100);
    for (utilization, is_capped) in [(1_050, true), (900, true), (880, false)] {
        report(&primary, utilization);
        assert_eq!(limit(&primary) < LITTLE / 2, is_capped, "at {utilization}");
    }
}

#[test]
fn the_periodic_check_leaves_eviction_to_writes_until_they_pause() {
    let rig = Rig::with_memory(1, LITTLE);
    for key in 0..1_500 {
        assert_eq!(rig.call(&format!("SET {key} {:0200}", 0)), ok());
    }
    // This is the state between a write and its eviction.
    rig.engine.memory.tenants.load().pool(TENANT).unwrap().hold(1_000);
    rig.engine.memory.adjust_primary_caps();
    assert!(all_used(&rig) > LITTLE);
    rig.clock.advance_ms(1_250);
    rig.engine.memory.adjust_primary_caps();
    assert!(all_used(&rig) <= LITTLE);
}

#[test]
fn a_tenants_total_budget_is_its_share_of_the_node() {
    let rig = Rig::with_memory(1, 1_000_000);
    let total_bytes = || rig.engine.memory.budget(TENANT).unwrap().total_bytes;
    assert_eq!(total_bytes(), Some(1_000_000));
    rig.engine.memory.configure_tenant(TenantId(1), PolicyKind::Lru, None, false);
    assert_eq!(total_bytes(), Some(500_000));
    rig.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, Some(3_000_000), false);
    assert_eq!(total_bytes(), Some(1_000_000), "a reservation cannot exceed the node's memory");
}
