//! Step-by-step tests of replication between one primary and its replicas.

mod joining;
mod pipeline;

use super::{
    Ack, Cursor, Entries, Members, PageHead, Part, PrimaryStream, ReplicaStream, Run, SetChange, StreamConfig,
};
use predis_types::{Epoch, Incarnation, NodeId, Replica, Sequence, TenantId};
use std::collections::BTreeSet;

const ME: Replica = identity(1);
const B: Replica = identity(2);
const C: Replica = identity(3);
const CONFIG: StreamConfig = StreamConfig {
    keep_bytes: 0,
    max_bytes: 100,
    awaited_factor: 8,
    ack_timeout_us: 1000,
    retry_us: 300,
    page_bytes: 0,
};
const MAX_BYTES: usize = 100;

const fn identity(node: u64) -> Replica {
    Replica { node: NodeId(node), incarnation: Incarnation(1) }
}

fn set(replicas: &[Replica]) -> BTreeSet<Replica> {
    replicas.iter().copied().collect()
}

fn members(version: u64, in_sync: &[Replica], assigned: &[Replica]) -> Members {
    Members { version, in_sync: set(in_sync), assigned: set(assigned), ..Members::default() }
}

fn primary(in_sync: &[Replica], assigned: &[Replica]) -> PrimaryStream<Vec<u64>> {
    PrimaryStream::new(ME, Epoch(1), members(1, in_sync, assigned), 0, CONFIG)
}

fn replica(epoch: u64) -> ReplicaStream<Vec<u64>> {
    ReplicaStream::new(Epoch(epoch), CONFIG)
}

/// Appends one entry for each payload. Each counts as one byte.
fn append(primary: &mut PrimaryStream<Vec<u64>>, payloads: std::ops::RangeInclusive<u64>) {
    for payload in payloads {
        primary.append(0, |payloads| payloads.push(payload));
    }
}

/// Sends one message and acknowledges it. Returns the entries that the replica applied, or `None` if there was nothing to send.
fn replicate(
    primary: &mut PrimaryStream<Vec<u64>>,
    to: Replica,
    replica: &mut ReplicaStream<Vec<u64>>,
) -> Option<Vec<u64>> {
    let part = primary.next_part(to, MAX_BYTES)?;
    let applied = deliver(primary, to, replica, &part, None);
    primary.handle_ack(to, replica.ack(), 0);
    Some(applied)
}

/// Delivers a message without acknowledging it. If it has a batch of full-sync keys, the scan continues at `next`.
fn deliver(
    primary: &mut PrimaryStream<Vec<u64>>,
    to: Replica,
    replica: &mut ReplicaStream<Vec<u64>>,
    part: &Part<Vec<u64>>,
    next: Option<Cursor>,
) -> Vec<u64> {
    if let Some(head) = part.page {
        primary.record_page_end(to, head, next);
    }
    receive(replica, part, next)
}

fn receive(replica: &mut ReplicaStream<Vec<u64>>, part: &Part<Vec<u64>>, next: Option<Cursor>) -> Vec<u64> {
    let received = replica.receive(part);
    if let Some(head) = part.page.filter(|_| received.page) {
        replica.page_loaded(head, next.is_none());
    }
    received.apply
}

fn at(position: u64) -> Option<Cursor> {
    Some(Cursor { tenant: TenantId(0), position })
}

fn change(epoch: u64, version: u64, in_sync: &[Replica]) -> Option<SetChange> {
    Some(SetChange { epoch: Epoch(epoch), version, in_sync: set(in_sync) })
}

#[test]
fn an_entry_is_committed_once_every_in_sync_replica_has_it() {
    let mut primary = primary(&[ME, B, C], &[ME, B, C]);
    let mut b = replica(1);
    let mut c = replica(1);
    append(&mut primary, 1..=2);
    assert_eq!((primary.last(), primary.committed(), primary.lag()), (Sequence(2), Sequence(0), 2));
    // The first message to each replica only asks for its position.
    replicate(&mut primary, B, &mut b);
    replicate(&mut primary, C, &mut c);
    assert_eq!(replicate(&mut primary, B, &mut b).unwrap(), [], "nothing is applied before it is committed");
    assert_eq!((b.last(), b.applied(), primary.committed()), (Sequence(2), Sequence(0), Sequence(0)));
    assert_eq!(replicate(&mut primary, C, &mut c).unwrap(), []);
    assert_eq!((primary.committed(), primary.acknowledged_by(Sequence(2))), (Sequence(2), 2));
    // Both replicas still need the new commit position. After that, there is nothing to send.
    assert!(!primary.has_more_for(B));
    assert_eq!(replicate(&mut primary, B, &mut b).unwrap(), [1, 2]);
    assert_eq!(replicate(&mut primary, C, &mut c).unwrap(), [1, 2]);
    assert!(primary.next_part(B, MAX_BYTES).is_none() && primary.next_part(C, MAX_BYTES).is_none());
    assert_eq!(primary.poll_set_change(0), None);
}

#[test]
fn a_replica_that_fails_to_apply_leaves_the_set_and_gets_a_full_sync() {
    let mut primary = primary(&[ME, B], &[ME, B]);
    let mut b = replica(1);
    replicate(&mut primary, B, &mut b);
    append(&mut primary, 1..=3);
    replicate(&mut primary, B, &mut b);
    assert_eq!(replicate(&mut primary, B, &mut b).unwrap(), [1, 2, 3]);
    b.request_resync();
    append(&mut primary, 4..=4);
    replicate(&mut primary, B, &mut b);
    assert!(primary.next_part(B, MAX_BYTES).is_none(), "no full sync starts while it is in sync");
    assert_eq!(primary.poll_set_change(0), change(1, 1, &[ME]));
    primary.update_members(members(2, &[ME], &[ME, B]), 0);
    replicate(&mut primary, B, &mut b);
    let part = primary.next_part(B, MAX_BYTES).unwrap();
    deliver(&mut primary, B, &mut b, &part, None);
    primary.handle_ack(B, b.ack(), 0);
    assert_eq!(primary.poll_set_change(0), change(1, 2, &[ME, B]));
}

#[test]
fn a_part_respects_the_size_limit_but_has_at_least_one_entry() {
    let mut primary = primary(&[ME, B], &[ME, B]);
    let mut b = replica(1);
    replicate(&mut primary, B, &mut b);
    append(&mut primary, 1..=5);
    let sizes: Vec<usize> =
        [2, 0, 100].map(|max_bytes| primary.next_part(B, max_bytes).unwrap().entries.len()).into();
    assert_eq!(sizes, [2, 1, 2]);
    // All three messages are lost, so the primary must resend their five entries.
    primary.handle_failure(B, 0);
    replicate(&mut primary, B, &mut b);
    assert_eq!(primary.next_part(B, MAX_BYTES).unwrap().entries.len(), 5);
}

#[test]
fn a_replica_behind_the_log_gets_a_full_sync_and_concurrent_writes() {
    let mut primary = primary(&[ME], &[ME, B]);
    let mut b = replica(1);
    append(&mut primary, 1..=3);
    assert_eq!(primary.committed(), Sequence(3));
    replicate(&mut primary, B, &mut b);
    assert_eq!(primary.full_syncs().count(), 1);
    let first = primary.next_part(B, MAX_BYTES).unwrap();
    let head = PageHead { sync_id: 1, index: 0, at: Sequence(3), from: Cursor::default() };
    assert_eq!((first.page, first.entries.len()), (Some(head), 0));
    assert!(b.receive(&first).starts_full_sync && !b.is_complete());
    primary.record_page_end(B, head, at(7));
    b.page_loaded(head, false);
    primary.handle_ack(B, b.ack(), 0);
    // A write between two batches of a full sync is sent with the second, and applied at once because that batch reflects it.
    append(&mut primary, 4..=4);
    let second = primary.next_part(B, MAX_BYTES).unwrap();
    let page = second.page.unwrap();
    assert_eq!((page.index, page.at, page.from), (1, Sequence(4), at(7).unwrap()));
    assert_eq!(deliver(&mut primary, B, &mut b, &second, None), [4]);
    assert!(b.is_complete() && b.applied() == Sequence(4));
    primary.handle_ack(B, b.ack(), 0);
    assert_eq!(primary.poll_set_change(0), change(1, 1, &[ME, B]));
}

#[test]
fn a_delayed_page_from_an_earlier_session_is_ignored() {
    let mut primary = primary(&[ME], &[ME, B]);
    let mut b = replica(1);
    append(&mut primary, 1..=3);
    replicate(&mut primary, B, &mut b);
    let first = primary.next_part(B, MAX_BYTES).unwrap();
    deliver(&mut primary, B, &mut b, &first, at(3));
    primary.handle_ack(B, b.ack(), 0);
    let late = primary.next_part(B, MAX_BYTES).unwrap();
    primary.record_page_end(B, late.page.unwrap(), at(5));
    primary.handle_failure(B, 0);
    // The replica's reply shows that the batch of keys never arrived. The batch is read again, and may end at another position.
    replicate(&mut primary, B, &mut b);
    let again = primary.next_part(B, MAX_BYTES).unwrap();
    assert_eq!(again.page, late.page);
    let before = b.clone();
    receive(&mut b, &late, at(5));
    assert_eq!(b, before);
    deliver(&mut primary, B, &mut b, &again, at(9));
    primary.handle_ack(B, b.ack(), 0);
    assert_eq!(primary.next_part(B, MAX_BYTES).unwrap().page.unwrap().from, at(9).unwrap());
}

#[test]
fn an_older_full_sync_never_replaces_a_newer_one() {
    let mut b = replica(1);
    let page = |sync_id, at| {
        let head = PageHead { sync_id, index: 0, at: Sequence(at), from: Cursor::default() };
        let epoch = Epoch(1);
        let first = Sequence(at + 1);
        let last = Sequence(at);
        Part {
            epoch,
            session: 1,
            first,
            entries: Entries::default(),
            committed: last,
            last,
            page: Some(head),
            history: Vec::new(),
        }
    };
    receive(&mut b, &page(2, 9), at(4));
    assert_eq!(b.ack().full_sync, Some((2, 1)));
    receive(&mut b, &page(1, 8), at(4));
    assert_eq!(b.ack(), Ack { session: 1, matched: Sequence(9), full_sync: Some((2, 1)) });
    assert!(b.receive(&page(3, 9)).starts_full_sync);
}

/// Delivers `entries`, which are pairs of epoch and payload, starting at sequence number `first`.
fn receive_entries(
    replica: &mut ReplicaStream<Vec<u64>>,
    first: u64,
    entries: &[(u64, u64)],
    committed: u64,
) {
    let run = |&(epoch, _): &(u64, u64)| Run { epoch: Epoch(epoch), count: 1 };
    let epoch = replica.epoch();
    let first = Sequence(first);
    let committed = Sequence(committed);
    let last = Sequence(first.0 + entries.len() as u64 - 1);
    let payloads = entries.iter().map(|(_, payload)| *payload).collect();
    let entries = Entries::new(entries.iter().map(run), payloads).unwrap();
    replica.receive(&Part {
        epoch,
        session: 1,
        first,
        entries,
        committed,
        last,
        page: None,
        history: Vec::new(),
    });
}

#[test]
fn a_new_primary_keeps_its_log_and_others_replace_theirs_where_it_differs() {
    // C's entries 4 to 6 come from a primary that reached no other replica, so they were never committed.
    let mut b = replica(2);
    let mut c = replica(2);
    receive_entries(&mut b, 1, &[(2, 1), (2, 2), (2, 3), (2, 4), (2, 5)], 2);
    receive_entries(&mut c, 1, &[(2, 1), (2, 2), (2, 3), (1, 41), (1, 51), (1, 61)], 2);
    let two = members(2, &[B, C], &[B, C]);
    let (mut primary, unapplied, lost) = b.into_epoch(Epoch(3)).promote(B, Epoch(4), two, 0);
    assert_eq!((unapplied, lost), (vec![3, 4, 5], 0));
    assert_eq!((primary.last(), primary.committed()), (Sequence(5), Sequence(2)));
    let mut c = c.into_epoch(Epoch(4));
    assert_eq!(c.ack().matched, Sequence(2), "of the rest it is not known whether it is shared");
    replicate(&mut primary, C, &mut c);
    assert_eq!(c.last(), Sequence(5), "the sixth is none of its; the others stay until they are replaced");
    assert_eq!(c.clone().promote(C, Epoch(9), Members::default(), 0).1, [3, 41, 51]);
    replicate(&mut primary, C, &mut c);
    assert_eq!((c.last(), primary.committed()), (Sequence(5), Sequence(5)));
    assert_eq!(replicate(&mut primary, C, &mut c).unwrap(), [3, 4, 5]);
}

#[test]
fn lost_entries_are_counted_once() {
    let mut b = replica(1);
    let part = |epoch, last| {
        let epoch = Epoch(epoch);
        let first = Sequence(0);
        let committed = Sequence(0);
        let last = Sequence(last);
        Part {
            epoch,
            session: 1,
            first,
            entries: Entries::default(),
            committed,
            last,
            page: None,
            history: Vec::new(),
        }
    };
    b.receive(&part(1, 9));
    let lost = |b: &ReplicaStream<Vec<u64>>| b.clone().promote(B, Epoch(9), Members::default(), 0).2;
    assert_eq!(lost(&b), 9);
    let mut b = b.into_epoch(Epoch(2)).into_epoch(Epoch(3));
    assert_eq!(lost(&b), 9);
    // Another replica was promoted with 4 entries, and reports the loss of the other 5 itself.
    b.receive(&part(3, 4));
    assert_eq!(lost(&b), 4);
}

#[test]
fn commits_wait_for_a_proposed_replica_until_the_version_changes() {
    let mut primary = primary(&[ME], &[ME, B]);
    let mut b = replica(1);
    replicate(&mut primary, B, &mut b);
    let joins = change(1, 1, &[ME, B]);
    assert_eq!(primary.poll_set_change(0), joins);
    append(&mut primary, 1..=1);
    assert_eq!(primary.committed(), Sequence(0), "it counts from the moment of the proposal");
    assert_eq!(primary.poll_set_change(5000), None, "its outcome is awaited");
    primary.set_change_failed(Epoch(1), 1, false, 5000);
    assert_eq!(primary.poll_set_change(5299), None);
    // B has timed out, but the proposal to add it is unresolved until the version changes. So the primary repeats that
    // proposal, and then proposes to remove B.
    assert_eq!(primary.poll_set_change(5300), joins);
    primary.update_members(members(2, &[ME, B], &[ME, B]), 5300);
    assert_eq!((primary.committed(), primary.poll_set_change(5300)), (Sequence(0), change(1, 2, &[ME])));
    primary.update_members(members(3, &[ME], &[ME, B]), 5300);
    assert_eq!((primary.committed(), primary.poll_set_change(5300)), (Sequence(1), None));
}

#[test]
fn the_rejection_of_another_proposal_is_ignored() {
    let mut primary = primary(&[ME], &[ME, B]);
    replicate(&mut primary, B, &mut replica(1));
    let joins = change(1, 1, &[ME, B]);
    assert_eq!(primary.poll_set_change(0), joins);
    primary.set_change_failed(Epoch(1), 0, true, 0);
    primary.set_change_failed(Epoch(0), 1, true, 0);
    assert_eq!(primary.poll_set_change(0), None);
    primary.set_change_failed(Epoch(1), 1, true, 0);
    append(&mut primary, 1..=1);
    assert_eq!((primary.poll_set_change(0), primary.committed()), (joins, Sequence(0)));
}

#[test]
fn commits_wait_until_an_unresponsive_replica_has_left_the_set() {
    let mut primary = primary(&[ME, B], &[ME, B]);
    replicate(&mut primary, B, &mut replica(1));
    primary.append(100, |payloads| payloads.push(1));
    assert_eq!(primary.poll_set_change(1099), None);
    assert_eq!(primary.poll_set_change(1100), change(1, 1, &[ME]));
    assert_eq!(primary.committed(), Sequence(0));
    primary.update_members(members(2, &[ME], &[ME, B]), 1100);
    assert_eq!(primary.committed(), Sequence(1));
}

#[test]
fn out_of_sync_replicas_are_probed_again_after_skipped_versions() {
    let mut primary = primary(&[ME, C], &[ME, B, C]);
    let mut b = replica(1);
    let mut c = replica(1);
    append(&mut primary, 1..=2);
    for _ in 0..2 {
        replicate(&mut primary, B, &mut b);
        replicate(&mut primary, C, &mut c);
    }
    assert_eq!(primary.acknowledged_by(Sequence(2)), 2);
    // Version 2 unassigned B, which dropped its data, and version 3 assigned it again. Then an old acknowledgement arrives.
    primary.update_members(members(3, &[ME, C], &[ME, B, C]), 0);
    primary.handle_ack(B, b.ack(), 0);
    assert_eq!((primary.acknowledged_by(Sequence(2)), primary.poll_set_change(0)), (1, None));
    replicate(&mut primary, B, &mut replica(1));
    assert_eq!((primary.acknowledged_by(Sequence(2)), primary.poll_set_change(0)), (1, None));
}

#[test]
fn entries_that_clients_wait_for_have_a_higher_limit() {
    let config = StreamConfig { max_bytes: 2, awaited_factor: 2, ..CONFIG };
    let mut primary = PrimaryStream::new(ME, Epoch(1), members(1, &[ME, B], &[ME, B]), 0, config);
    append(&mut primary, 1..=4);
    assert_eq!(primary.log_bytes(), 4);
    append(&mut primary, 5..=9);
    assert_eq!(primary.log_bytes(), 4);
}

#[test]
fn an_in_sync_replica_leaves_the_set_before_a_full_sync() {
    let config = StreamConfig { max_bytes: 2, ..CONFIG };
    let mut primary = PrimaryStream::new(ME, Epoch(1), members(1, &[ME, B], &[ME, B]), 0, config);
    let mut b = replica(1);
    replicate(&mut primary, B, &mut b);
    append(&mut primary, 1..=3);
    assert_eq!(primary.log_bytes(), 3, "clients wait for all of it");
    primary.mark_exposed();
    append(&mut primary, 4..=4);
    assert_eq!(primary.log_bytes(), 2, "a bound is a bound");
    assert!(primary.next_part(B, MAX_BYTES).is_none() && !primary.has_more_for(B));
    assert_eq!((primary.committed(), primary.poll_set_change(0)), (Sequence(0), change(1, 1, &[ME])));
    primary.update_members(members(2, &[ME], &[ME, B]), 0);
    assert_eq!(primary.committed(), Sequence(4));
    replicate(&mut primary, B, &mut b);
    assert!(primary.next_part(B, MAX_BYTES).unwrap().page.is_some());
}

#[test]
fn a_drained_primary_switches_over_and_continues_as_a_replica() {
    let mut old = primary(&[ME, B], &[ME, B, C]);
    let mut b = replica(1);
    append(&mut old, 1..=2);
    replicate(&mut old, B, &mut b);
    assert!(!old.may_switch_over_to(B));
    replicate(&mut old, B, &mut b);
    assert!(old.may_switch_over_to(B) && !old.may_switch_over_to(C) && !old.may_switch_over_to(ME));
    let (mut new, unapplied, lost) = b.promote(B, Epoch(2), members(1, &[ME, B], &[ME, B, C]), 0);
    assert_eq!((unapplied, lost), (vec![1, 2], 0));
    let mut me = old.demote(Epoch(2));
    append(&mut new, 3..=3);
    replicate(&mut new, ME, &mut me);
    replicate(&mut new, ME, &mut me);
    assert_eq!((new.committed(), replicate(&mut new, ME, &mut me)), (Sequence(3), Some(vec![3])));
}
