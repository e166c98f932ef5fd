//! Tests of when a replica may join the in-sync set.

use super::*;

#[test]
fn a_replica_needs_all_inherited_entries_to_join() {
    let mut b = ReplicaStream::new(Epoch(1), StreamConfig { keep_bytes: 1000, ..CONFIG });
    receive_entries(&mut b, 1, &[(1, 1), (1, 2), (1, 3)], 2);
    let (mut primary, ..) = b.promote(B, Epoch(2), members(2, &[B, C], &[ME, B, C]), 0);
    // The previous primary may have committed entry 3, since C, which is in sync but silent, may have it too. So a third replica
    // may not join with entries 1 and 2 only.
    let mut third = replica(2);
    replicate(&mut primary, ME, &mut third);
    let part = primary.next_part(ME, 2).unwrap();
    receive(&mut third, &part, None);
    primary.handle_ack(ME, third.ack(), 0);
    assert_eq!((third.last(), primary.committed()), (Sequence(2), Sequence(2)));
    assert_eq!(primary.poll_set_change(0), None);
    replicate(&mut primary, ME, &mut third);
    assert_eq!(primary.poll_set_change(0), change(2, 2, &[ME, B, C]));
}

#[test]
fn a_replica_that_has_timed_out_does_not_join() {
    let mut primary = primary(&[ME, C], &[ME, B, C]);
    let mut b = replica(1);
    let mut c = replica(1);
    replicate(&mut primary, B, &mut b);
    replicate(&mut primary, C, &mut c);
    primary.append(0, |payloads| payloads.push(1));
    primary.handle_ack(C, c.ack(), 600);
    assert_eq!(primary.poll_set_change(999), change(1, 1, &[ME, B, C]), "it has all that is committed");
    primary.set_change_failed(Epoch(1), 1, true, 999);
    primary.update_members(members(2, &[ME, C], &[ME, B, C]), 999);
    assert_eq!(primary.poll_set_change(1000), None, "and owes the rest for too long");
}

#[test]
fn a_replica_joins_only_once_the_writes_in_its_full_sync_are_committed() {
    let mut primary = primary(&[ME, C], &[ME, B, C]);
    let mut b = replica(1);
    let mut c = replica(1);
    for upto in 1..=2 {
        append(&mut primary, upto..=upto);
        replicate(&mut primary, C, &mut c);
        replicate(&mut primary, C, &mut c);
    }
    append(&mut primary, 3..=3);
    // B's full sync includes entry 3, which C lacks.
    replicate(&mut primary, B, &mut b);
    replicate(&mut primary, B, &mut b);
    assert!(b.is_complete() && b.applied() == Sequence(3) && primary.committed() == Sequence(2));
    assert_eq!(primary.poll_set_change(0), None);
    // The primary misses version 2 of the replica set, and so forgets B's full sync. B keeps its data.
    primary.update_members(members(3, &[ME, C], &[ME, B, C]), 0);
    replicate(&mut primary, B, &mut b);
    assert_eq!((primary.acknowledged_by(Sequence(3)), primary.poll_set_change(0)), (1, None));
    assert_eq!(primary.confirmed_by(Sequence(3)), 0, "a failover would promote C, and lose the entry");
    replicate(&mut primary, C, &mut c);
    assert_eq!(primary.confirmed_by(Sequence(3)), 2);
    assert_eq!((primary.committed(), primary.poll_set_change(0)), (Sequence(3), change(1, 3, &[ME, B, C])));
}

#[test]
fn a_replica_joins_even_if_writes_outpace_its_acks() {
    let mut primary = primary(&[ME], &[ME, B]);
    let mut b = replica(1);
    replicate(&mut primary, B, &mut b);
    append(&mut primary, 1..=3);
    let mut rounds = 0;
    while primary.poll_set_change(0).is_none() {
        rounds += 1;
        assert!(rounds < 5, "it never has all");
        let part = primary.next_part(B, MAX_BYTES).unwrap();
        append(&mut primary, 1..=3);
        deliver(&mut primary, B, &mut b, &part, None);
        primary.handle_ack(B, b.ack(), 0);
        append(&mut primary, 1..=3);
    }
    assert!(rounds > 0 && primary.committed() < primary.last());
}
