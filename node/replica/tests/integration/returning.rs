//! Tests whether a replica retained from an earlier incarnation can catch up from the new primary.

use predis_replica::{Freshness, Members, PrimaryStream, ReplicaStream, StreamConfig};
use predis_types::{Epoch, Incarnation, NodeId, Replica, Sequence};

type Log = Vec<u64>;

const CONFIG: StreamConfig = StreamConfig {
    keep_bytes: 1,
    max_bytes: 100,
    awaited_factor: 1,
    ack_timeout_us: 1,
    retry_us: 1,
    page_bytes: 1,
};

fn replica(node: u64, incarnation: u64) -> Replica {
    Replica { node: NodeId(node), incarnation: Incarnation(incarnation) }
}

fn members(version: u64, in_sync: &[Replica], syncing: &[Replica]) -> Members {
    let assigned = in_sync.iter().chain(syncing).copied().collect();
    Members { version, in_sync: in_sync.iter().copied().collect(), assigned, ..Members::default() }
}

/// Replicates until nothing is left to send. Returns false if the replica needs a full sync.
fn replicate(
    primary: &mut PrimaryStream<Log>,
    to: Replica,
    stream: &mut ReplicaStream<Log>,
    data: &mut Log,
) -> bool {
    while let Some(part) = primary.next_part(to, 1) {
        if part.page.is_some() {
            return false;
        }
        data.extend(stream.receive(&part).apply);
        primary.handle_ack(to, stream.ack(), 0);
    }
    true
}

/// The first primary writes `written` entries, of which `received` reach its replica and `confirmed` are confirmed. The
/// replica is promoted and writes `missed` more. Returns both nodes' data if the first one then catches up.
fn fail_over(written: u64, received: u64, confirmed: u64, missed: u64, backlog: usize) -> Option<(Log, Log)> {
    let first = replica(1, 1);
    let second = replica(2, 1);
    let returned = replica(1, 2);
    let mut old = PrimaryStream::<Log>::new(first, Epoch(1), members(1, &[first, second], &[]), 0, CONFIG);
    let mut stream = ReplicaStream::new(Epoch(1), CONFIG);
    let mut new_data = Log::new();
    replicate(&mut old, second, &mut stream, &mut new_data);
    let mut old_data: Log = (1..=written).collect();
    old_data.iter().for_each(|entry| _ = old.append(0, |log| log.push(*entry)));
    for entry in 1..=received {
        new_data.extend(stream.receive(&old.next_part(second, 1).unwrap()).apply);
        if entry <= confirmed {
            old.handle_ack(second, stream.ack(), 0);
        }
    }

    let (mut new, unapplied, _) = stream.promote(second, Epoch(3), members(2, &[second], &[]), 0);
    new_data.extend(unapplied);
    new.keep_backlog(backlog, 0);
    for entry in 100..100 + missed {
        new.append(0, |log| log.push(entry));
        new_data.push(entry);
    }

    let freshness = Freshness::committed_up_to(old.committed());
    let retained = old.demote(Epoch(1));
    new.update_members(members(3, &[second], &[returned]), 0);
    let probe = new.clone().next_part(returned, 1).unwrap();
    let is_accepted = freshness.may_follow(&retained, &probe);
    let mut stream = retained.into_epoch(Epoch(3));
    (is_accepted && replicate(&mut new, returned, &mut stream, &mut old_data)).then_some((old_data, new_data))
}

#[test]
fn a_former_primary_catches_up_exactly_if_it_has_not_diverged() {
    for written in 0..4 {
        for received in 0..=written {
            for confirmed in 0..=received {
                for missed in 0..5 {
                    let case = format!("{written} {received} {confirmed} {missed}");
                    let caught_up = fail_over(written, received, confirmed, missed, 50);
                    assert_eq!(caught_up.is_some(), received == written, "{case}");
                    assert!(caught_up.is_none_or(|(old, new)| old == new), "{case}");
                }
            }
        }
    }
}

#[test]
fn a_replica_needs_a_full_sync_once_the_backlog_is_exceeded() {
    assert!(fail_over(2, 2, 2, 10, 10).is_some());
    assert!(fail_over(2, 2, 2, 12, 10).is_none());
    assert!(fail_over(2, 2, 2, 1, 0).is_none());
}

#[test]
fn a_replica_that_is_ahead_of_its_primary_does_not_follow_it() {
    let me = replica(1, 1);
    let other = replica(2, 2);
    let mut primary = PrimaryStream::<Log>::new(me, Epoch(2), members(1, &[me], &[other]), 0, CONFIG);
    let loaded = ReplicaStream::<Log>::restored(Sequence(5), Epoch(1), CONFIG);
    assert!(
        !Freshness::committed_up_to(Sequence(5)).may_follow(&loaded, &primary.next_part(other, 1).unwrap())
    );
}
