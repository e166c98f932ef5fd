//! Reads from replicas: which clients may use them, which data they return, and how stale that data may be.

mod keepalives;

use super::*;
use crate::{ReplicaReadiness, ReplicaReply, ReplicationQueue};
use predis_resp::{Protocol, ReplyDecoder, ReplyLimits};
use predis_types::Clock;

const PARTITION: PartitionId = PartitionId(0);

/// A primary and a replica of one partition, each with a clock of its own.
struct Pair {
    primary: Rig,
    replica: Rig,
    /// What the replica said of when it last answered.
    answered_us: std::cell::Cell<u64>,
}

impl Pair {
    fn new() -> Pair {
        let pair =
            Pair { primary: Rig::with_hold(1, HOLD_US), replica: Rig::of(OTHER), answered_us: 0.into() };
        // No moment is 0.
        pair.primary.clock.advance_ms(1);
        pair.replica.clock.advance_ms(1);
        pair.agree(Some(ME), 2, &[ME, OTHER]);
        pair
    }

    fn agree(&self, primary: Option<Replica>, epoch: u64, in_sync: &[Replica]) {
        let members = Members { lost: 7, assigned: [ME, OTHER].into(), ..members(epoch, in_sync) };
        self.primary.hold(0, primary, epoch, members.clone());
        self.replica.hold(0, primary, epoch, members);
    }

    fn queue(&self) -> Arc<ReplicationQueue> {
        self.primary.engine.replication.queue_to(OTHER).unwrap()
    }

    /// One call, with a beat; false when there is nothing to tell.
    fn call(&self) -> bool {
        let due = [(PARTITION, true)];
        let told = self.primary.engine.replication.build_message(&self.queue(), &due, 1000).updates;
        let Some(told) = told.into_iter().next() else { return false };
        let epoch = told.part.epoch;
        let made_after = Some(self.answered_us.get()).filter(|at| *at > 0);
        let heard = self.replica.engine.replicas.receive(ME, [told], made_after)[0];
        self.answered_us.set(self.replica.clock.mono_us());
        assert!(matches!(heard, ReplicaReply::Ack(_)));
        self.primary.engine.replication.handle_replies(&self.queue(), [(PARTITION, epoch, heard)]);
        true
    }

    /// What a client that said READONLY gets on the replica.
    fn read(&self, line: &str) -> Came {
        read(&self.replica, line)
    }

    fn stale_ms(&self) -> Option<u64> {
        self.replica.engine.executor.replica_readiness().stale_us.map(|us| us / 1000)
    }
}

/// What a client that said READONLY gets here.
fn read(rig: &Rig, line: &str) -> Came {
    let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let mut turn = rig.engine.executor.batch(Caller::new(TENANT, Protocol::Resp2), rig.clock.mono_us());
    let (asked, mut out) = (
        KeyCommand { may_use_replica: true, ..asked(&turn, PARTITION, &args) },
        crate::ReplyBuffer::default(),
    );
    match turn.execute(&asked, &mut out) {
        Err(refused) => Came::Refused(refused),
        Ok(()) => {
            let reply = ReplyDecoder::new(ReplyLimits::default()).decode(&mut out.bytes);
            Came::Reply(reply.unwrap().expect("a whole reply"))
        }
    }
}

#[test]
fn a_copy_shows_what_is_committed_and_how_old_it_is() {
    let pair = Pair::new();
    assert_eq!(pair.read("GET k"), Came::Refused(Rejection::Moved(ME.node)), "nothing is known yet");
    assert_eq!(pair.primary.call("SET k v"), ok());
    (0..3).for_each(|_| _ = pair.call());
    assert_eq!(pair.read("GET k"), text("v"));
    pair.replica.clock.advance_ms(30);
    assert_eq!(pair.stale_ms(), Some(30), "since the answer behind the last call");
    pair.call();
    assert_eq!(pair.stale_ms(), Some(30), "it was made after the answer of then");
    pair.call();
    assert_eq!(pair.stale_ms(), Some(0));
    assert_eq!(pair.primary.call("SET k w"), ok());
    pair.call();
    assert_eq!(pair.read("GET k"), text("v"), "the other is not committed yet");
    pair.call();
    assert_eq!(pair.read("GET k"), text("w"));
    assert_eq!(
        pair.replica.call("GET k"),
        Came::Refused(Rejection::Moved(ME.node)),
        "to whom a copy will not do"
    );
    assert_eq!(pair.read("SET k x"), Came::Refused(Rejection::Moved(ME.node)), "a copy takes no write");
    assert_eq!(
        pair.replica.engine.executor.replica_readiness(),
        ReplicaReadiness { total: 1, readable: 1, stale_us: Some(0) }
    );
}

#[test]
fn a_copy_beyond_the_bound_is_not_read() {
    let pair = Pair::new();
    (0..3).for_each(|_| _ = pair.call());
    pair.replica.engine.executor.set_max_staleness_us(Some(50_000));
    pair.replica.clock.advance_ms(50);
    assert_eq!(pair.read("GET k"), nil());
    pair.replica.clock.advance_ms(1);
    assert_eq!(pair.read("GET k"), Came::Refused(Rejection::Moved(ME.node)));
    pair.replica.hold(0, None, 3, Members { lost: 7, ..members(3, &[OTHER]) });
    assert_eq!(pair.read("GET k"), Came::Refused(Rejection::Stale), "there is no primary");
    assert_eq!(pair.replica.call("GET k"), Came::Refused(Rejection::ClusterDown));
    pair.replica.engine.executor.set_max_staleness_us(None);
    assert_eq!(pair.read("GET k"), nil());
}

#[test]
fn a_primary_that_cannot_answer_vouches_for_nothing() {
    let pair = Pair::new();
    (0..3).for_each(|_| _ = pair.call());
    pair.primary.lease.set(1);
    pair.replica.clock.advance_ms(40);
    (0..3).for_each(|_| _ = pair.call());
    assert_eq!(pair.stale_ms(), Some(40), "what it was told since is of a primary without a lease");
    pair.primary.lease.set(FOREVER);
    assert!(pair.call() && pair.call());
    assert_eq!(pair.stale_ms(), Some(0));
}

#[test]
fn a_primary_without_a_lease_is_read_while_everybody_has_what_it_shows() {
    let pair = Pair::new();
    assert_eq!(pair.primary.call("SET k v"), ok());
    (0..3).for_each(|_| _ = pair.call());
    let read = || read(&pair.primary, "GET k");
    assert_eq!(pair.primary.engine.executor.replica_readiness(), ReplicaReadiness::default());
    pair.primary.lease.set(1);
    pair.primary.clock.advance_ms(9);
    let stale_us = Some(pair.primary.clock.mono_us() - 1);
    assert_eq!(
        pair.primary.engine.executor.replica_readiness(),
        ReplicaReadiness { total: 1, readable: 1, stale_us }
    );
    assert_eq!(read(), text("v"));
    assert_eq!(pair.primary.call("GET k"), Came::Refused(Rejection::ClusterDown));
    pair.primary.lease.set(FOREVER);
    assert_eq!(pair.primary.call("SET k w"), ok());
    pair.primary.lease.set(1);
    assert_eq!(read(), Came::Refused(Rejection::ClusterDown), "it may be lost yet");
}

#[test]
fn an_expired_key_is_not_found_in_a_copy_and_stays_there() {
    let pair = Pair::new();
    assert_eq!(pair.primary.call("SET k v PX 100"), ok());
    (0..3).for_each(|_| _ = pair.call());
    assert_eq!(pair.read("GET k"), text("v"));
    pair.replica.clock.advance_ms(101);
    assert_eq!(pair.read("GET k"), nil());
    assert_eq!(pair.read("EXISTS k"), number(0));
    pair.agree(None, 3, &[OTHER]);
    pair.replica.hold(0, Some(OTHER), 4, Members { lost: 7, ..members(4, &[OTHER]) });
    assert_eq!(
        ready(pair.replica.submit(0, TENANT, KeyspaceCommand::Len)),
        [Came::Answer(KeyspaceReply::Count(1))]
    );
}

#[test]
fn a_copy_goes_on_behind_the_others_from_one_primary_to_the_next() {
    let pair = Pair::new();
    assert_eq!(pair.primary.call("SET k v"), ok());
    (0..3).for_each(|_| _ = pair.call());
    // It has left the set, and the primary is another one since.
    let third = Replica { node: predis_types::NodeId(9), ..ME };
    let behind = Members { lost: 7, assigned: [third, OTHER].into(), ..members(8, &[third]) };
    pair.replica.hold(0, Some(third), 5, behind.clone());
    assert_eq!(pair.read("GET k"), text("v"));
    pair.replica.hold(0, Some(third), 6, Members { lost: 8, ..behind });
    assert_eq!(
        pair.read("GET k"),
        Came::Refused(Rejection::Moved(third.node)),
        "the partition restarted empty"
    );
}

#[test]
fn what_a_copy_received_is_there_when_a_partition_goes_on_from_it() {
    for fails_over_before in [false, true] {
        let pair = Pair::new();
        assert_eq!(pair.primary.call("SET k v"), ok());
        (0..3).for_each(|_| _ = pair.call());
        // Another one is waited for, and does not answer: nothing more is committed.
        let third = Replica { node: predis_types::NodeId(9), ..ME };
        let state = |version, in_sync: &[Replica], lost| Members {
            lost,
            assigned: [ME, OTHER, third].into(),
            ..members(version, in_sync)
        };
        pair.primary.hold(0, Some(ME), 2, state(3, &[ME, third], 7));
        pair.replica.hold(0, Some(ME), 2, state(3, &[ME, third], 7));
        assert_eq!(pair.primary.call("SET k w"), ok());
        (0..3).for_each(|_| _ = pair.call());
        assert_eq!(pair.read("GET k"), text("v"));
        if fails_over_before {
            pair.replica.hold(0, None, 3, state(4, &[third], 7));
            pair.replica.hold(0, Some(third), 4, state(4, &[third], 7));
        }
        pair.replica.hold(0, None, 5, state(5, &[], 7));
        assert_eq!(pair.read("GET k"), text("v"), "the other is not committed still");
        assert_eq!(
            pair.replica.engine.replicas.position(PARTITION).map(|has| (has.last.0, has.last_epoch.0)),
            Some((2, 2))
        );
        pair.replica.hold(0, Some(OTHER), 6, Members { recovered: true, ..state(6, &[OTHER], 8) });
        assert_eq!(pair.replica.call("GET k"), text("w"));
    }
}

/// Returns a pair whose replica has the key `k`, and has been retained.
fn retained_pair() -> Pair {
    let pair = Pair::new();
    assert_eq!(pair.primary.call("SET k v"), ok());
    (0..3).for_each(|_| _ = pair.call());
    assert!(pair.replica.engine.replicas.retain_all());
    pair
}

#[test]
fn a_retained_replica_is_read_within_the_bound_and_while_it_catches_up() {
    let pair = retained_pair();
    let engine = &pair.replica.engine;
    assert_eq!(pair.read("GET k"), Came::Refused(Rejection::Moved(ME.node)));
    engine.replicas.serve_retained(&engine.replicas);
    pair.replica.clock.advance_ms(30);
    assert_eq!((pair.read("GET k"), pair.stale_ms()), (text("v"), Some(30)));
    engine.executor.set_max_staleness_us(Some(29_000));
    assert_eq!(pair.read("GET k"), Came::Refused(Rejection::Moved(ME.node)));
    engine.executor.set_max_staleness_us(None);

    pair.agree(Some(ME), 3, &[ME]);
    assert_eq!(pair.read("GET k"), text("v"), "the new replica is still empty");
    // The first message of a connection says nothing about staleness.
    pair.answered_us.set(0);
    assert!(pair.call());
    assert!(engine.replicas.retained().is_empty(), "the replica was adopted");
    assert_eq!((pair.read("GET k"), pair.stale_ms()), (text("v"), Some(30)));
}

#[test]
fn another_engine_reads_a_retained_replica_until_its_partition_is_lost() {
    let pair = retained_pair();
    let interim = Rig::of(OTHER);
    interim.engine.replicas.serve_retained(&pair.replica.engine.replicas);
    assert_eq!(read(&interim, "GET k"), Came::Refused(Rejection::ClusterDown), "there is no metadata yet");
    interim.hold(0, Some(ME), 2, Members { lost: 7, ..members(2, &[ME]) });
    assert_eq!(read(&interim, "GET k"), text("v"));
    interim.hold(0, Some(ME), 3, Members { lost: 8, ..members(3, &[ME]) });
    assert_eq!(read(&interim, "GET k"), Came::Refused(Rejection::Moved(ME.node)));
}
