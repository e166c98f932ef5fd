//! Switchovers of a partition while requests arrive.

use super::*;
use crate::{ReplicaReply, SwitchoverAction};
use predis_replica::{Ack, Phase, Promotion, PromotionOutcome};
use predis_types::Sequence;
use std::time::Duration;
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout},
};

const PARTITION: PartitionId = PartitionId(0);

fn ask(attempt: u32) -> SwitchoverAction {
    let ask = Promotion { partition: PARTITION, expected: Epoch(1), primary: OTHER.node, steps_down: false };
    SwitchoverAction { attempt, proposal: ask }
}

/// Every partition has the other node in sync.
fn replicated(partitions: u16, hold_us: u64) -> Rig {
    let rig = Rig::with_hold(partitions, hold_us);
    for partition in rig.count.iter() {
        rig.hold(partition.0, Some(ME), 1, Members { lost: 1, ..members(2, &[ME, OTHER]) });
    }
    rig
}

/// What was held is let go long before its time is up.
async fn let_go(waiting: JoinHandle<Vec<Came>>) -> Vec<Came> {
    timeout(Duration::from_secs(5), waiting).await.expect("still held").unwrap()
}

/// A request that must be held for now.
async fn held(rig: &Rig, line: &str) -> JoinHandle<Vec<Came>> {
    let submitted = rig.submit(0, TENANT, commands(&[line]));
    assert!(matches!(submitted, Submitted::Waiting(_)));
    let mut waiting = tokio::spawn(submitted.answers());
    assert!(timeout(Duration::from_millis(5), &mut waiting).await.is_err(), "answered too early");
    waiting
}

#[tokio::test]
async fn a_partition_moves_and_requests_wait_until_it_has() {
    let rig = replicated(2, HOLD_US);
    assert_eq!(rig.engine.replicas.begin_switchover(PARTITION, OTHER.node), [ask(1)]);
    assert_eq!(rig.engine.replicas.begin_switchover(PARTITION, OTHER.node), [], "one at a time");
    let waiting = held(&rig, "SET k v").await;
    assert_eq!(rig.engine.partitions.served(), [(PartitionId(1), Epoch(1))]);
    assert_eq!(rig.ask(1, commands(&["SET k v"])), [ok()], "other partitions go on");
    assert_eq!(rig.engine.replicas.report_outcome(PARTITION, 1, PromotionOutcome::Committed), []);
    assert_eq!(let_go(waiting).await, [Came::Refused(Rejection::Moved(OTHER.node))]);
    assert_eq!(
        rig.ask(0, commands(&["GET k"])),
        [Came::Refused(Rejection::Moved(OTHER.node))],
        "before the state says so too"
    );
    rig.own(0, Some(OTHER), 2);
    assert_eq!(rig.engine.replicas.switchover_phase(PARTITION), None);
    assert_eq!(rig.ask(0, commands(&["GET k"])), [Came::Refused(Rejection::Moved(OTHER.node))]);
}

#[tokio::test]
async fn a_refused_hand_over_resumes_and_what_was_held_is_served() {
    let rig = replicated(1, HOLD_US);
    rig.engine.replicas.begin_switchover(PARTITION, OTHER.node);
    let waiting = held(&rig, "SET k v").await;
    rig.engine.replicas.report_outcome(PARTITION, 1, PromotionOutcome::Rejected);
    assert_eq!(let_go(waiting).await, [ok()]);
    assert_eq!(rig.ask(0, commands(&["GET k"])), [text("v")]);
    assert_eq!(rig.engine.replicas.switchover_phase(PARTITION), None);
}

#[test]
fn a_partition_moves_once_the_other_has_everything_and_stays_if_it_is_not_in_sync() {
    let rig = replicated(1, 50_000);
    rig.ask(0, commands(&["SET k v"]));
    assert_eq!(rig.engine.replicas.begin_switchover(PARTITION, NodeId(3)), []);
    assert_eq!(rig.engine.replicas.switchover_phase(PARTITION), None, "it has no copy");
    assert_eq!(rig.engine.replicas.begin_switchover(PARTITION, OTHER.node), []);
    assert_eq!(rig.engine.replicas.switchover_phase(PARTITION), Some(Phase::Stopped), "it waits");
    let queue = rig.engine.replication.queue_to(OTHER).unwrap();
    rig.engine.replication.handle_replies(&queue, [(PARTITION, Epoch(1), has(1))]);
    assert_eq!(rig.engine.replicas.poll_switchovers(), [ask(1)]);
    rig.engine.replicas.report_outcome(PARTITION, 1, PromotionOutcome::Rejected);
    assert_eq!(rig.ask(0, commands(&["SET k w", "GET k"])), [ok(), text("w")]);
    // The other is too slow this time.
    rig.engine.replicas.begin_switchover(PARTITION, OTHER.node);
    rig.clock.advance_ms(50);
    assert_eq!(rig.engine.replicas.poll_switchovers(), []);
    assert_eq!(rig.engine.replicas.switchover_phase(PARTITION), None);
    assert_eq!(rig.ask(0, commands(&["GET k"])), [text("w")]);
}

#[test]
fn what_is_given_away_neither_expires_nor_is_evicted() {
    let rig = replicated(1, HOLD_US);
    rig.ask(0, commands(&["SET k v PX 10"]));
    let queue = rig.engine.replication.queue_to(OTHER).unwrap();
    rig.engine.replication.handle_replies(&queue, [(PARTITION, Epoch(1), has(1))]);
    assert_eq!(rig.engine.replicas.begin_switchover(PARTITION, OTHER.node), [ask(1)]);
    rig.clock.advance_ms(20);
    assert_eq!(rig.engine.memory.expire(10).removed, 0);
    rig.engine.memory.set_limit_bytes(Some(0));
    assert!(rig.used() > 0);
    rig.engine.replicas.report_outcome(PARTITION, 1, PromotionOutcome::Rejected);
    assert_eq!(rig.engine.memory.expire(10).removed, 1);
}

/// The other node has everything up to a sequence.
fn has(matched: u64) -> ReplicaReply {
    ReplicaReply::Ack(Ack { session: 1, matched: Sequence(matched), full_sync: None })
}

#[tokio::test(start_paused = true)]
async fn how_much_is_committed_is_told_at_once_to_whoever_takes_over_and_in_a_while_else() {
    let rig = replicated(1, HOLD_US);
    let queue = rig.engine.replication.queue_to(OTHER).unwrap();
    let mut batcher = crate::Batcher::new(queue.clone());
    let mut next =
        async || batcher.next(Instant::now() + std::time::Duration::from_secs(1)).await.unwrap().partitions;
    for (sequence, is_moving) in [(1, false), (2, true)] {
        rig.ask(0, commands(&["SET k v"]));
        if is_moving {
            rig.engine.replicas.begin_switchover(PARTITION, OTHER.node);
        }
        assert_eq!(next().await, [PARTITION], "the write");
        rig.engine.replication.build_message(&queue, &[(PARTITION, false)], 1000);
        rig.engine.replication.handle_replies(&queue, [(PARTITION, Epoch(1), has(sequence))]);
        let begun = Instant::now();
        assert_eq!(next().await, [PARTITION], "that it is committed");
        assert_eq!(begun.elapsed().is_zero(), is_moving);
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_position_is_sent_at_once_on_request_but_only_once() {
    let rig = replicated(1, HOLD_US);
    let replication = &rig.engine.replication;
    let queue = replication.queue_to(OTHER).unwrap();
    let mut batcher = crate::Batcher::new(queue.clone());
    rig.ask(0, commands(&["SET k v"]));
    batcher.next(Instant::now()).await;
    replication.build_message(&queue, &[(PARTITION, false)], 1000);
    replication.handle_replies(&queue, [(PARTITION, Epoch(1), has(1))]);
    for is_sent in [true, false] {
        replication.send_commit_position(PARTITION);
        assert_eq!(batcher.next(Instant::now()).await.unwrap().is_flush, is_sent);
        replication.build_message(&queue, &[(PARTITION, false)], 1000);
    }
}

#[test]
fn only_what_is_served_is_handed_over_and_not_to_oneself() {
    let rig = Rig::new(2);
    rig.own(0, Some(OTHER), 2);
    assert_eq!(rig.engine.replicas.begin_switchover(PARTITION, NodeId(3)), []);
    assert_eq!(rig.engine.replicas.begin_switchover(PartitionId(1), ME.node), []);
    assert_eq!(rig.engine.replicas.begin_switchover(PartitionId(7), OTHER.node), []);
    rig.lease.set(0);
    assert_eq!(rig.engine.replicas.begin_switchover(PartitionId(1), OTHER.node), []);
    rig.lease.set(FOREVER);
    assert_eq!(rig.ask(1, commands(&["SET k v"])), [ok()]);
}

#[tokio::test]
async fn an_unknown_outcome_is_held_no_longer_than_allowed_and_asked_again() {
    let rig = replicated(1, 50_000);
    rig.engine.replicas.begin_switchover(PARTITION, OTHER.node);
    rig.engine.replicas.report_outcome(PARTITION, 1, PromotionOutcome::Unknown);
    let waiting = held(&rig, "SET k v").await;
    rig.clock.advance_ms(50);
    assert_eq!(rig.engine.replicas.poll_switchovers(), []);
    assert_eq!(let_go(waiting).await, [Came::Refused(Rejection::TryAgain)]);
    assert_eq!(rig.ask(0, commands(&["GET k"])), [Came::Refused(Rejection::TryAgain)], "it stays stopped");
    rig.clock.advance_ms(150);
    assert_eq!(rig.engine.replicas.poll_switchovers(), [ask(2)]);
    assert_eq!(rig.engine.replicas.switchover_phase(PARTITION), Some(Phase::Unknown));
    rig.own(0, Some(OTHER), 2);
    assert_eq!(rig.ask(0, commands(&["GET k"])), [Came::Refused(Rejection::Moved(OTHER.node))]);
    assert_eq!(rig.engine.replicas.poll_switchovers(), []);
}

#[tokio::test]
async fn a_request_is_let_go_by_its_timer_though_nobody_polls() {
    let rig = replicated(1, 50_000);
    rig.engine.replicas.begin_switchover(PARTITION, OTHER.node);
    let waiting = held(&rig, "SET k v").await;
    assert_eq!(let_go(waiting).await, [Came::Refused(Rejection::TryAgain)]);
}

#[tokio::test]
async fn a_state_that_gives_the_partition_back_under_a_new_epoch_serves_what_was_held() {
    let rig = replicated(1, HOLD_US);
    rig.engine.replicas.begin_switchover(PARTITION, OTHER.node);
    let waiting = held(&rig, "SET k v").await;
    rig.own(0, Some(ME), 2);
    assert_eq!(let_go(waiting).await, [ok()]);
    assert_eq!(
        rig.engine.replicas.report_outcome(PARTITION, 1, PromotionOutcome::Rejected),
        [],
        "an answer that comes late"
    );
    assert_eq!(rig.ask(0, commands(&["GET k"])), [text("v")]);
}
