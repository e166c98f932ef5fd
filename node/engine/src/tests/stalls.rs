//! What waits for a lapsed lease or a stalled replica, and what a slow replica keeps.

use super::{replication::Pair, *};
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

const PARTITION: PartitionId = PartitionId(0);
const STALL_TIMEOUT: Duration = Duration::from_secs(6);

fn let_lease_lapse(rig: &Rig) {
    rig.lease.set_max_wait(STALL_TIMEOUT);
    rig.lease.set(1_000);
    rig.clock.advance_ms(5);
}

fn submit_waiting(rig: &Rig, line: &str) -> Submitted {
    let submitted = rig.submit(0, TENANT, commands(&[line]));
    assert!(matches!(submitted, Submitted::Waiting(_)), "{line}");
    submitted
}

fn in_sync_pair() -> Pair {
    let pair = Pair::new();
    pair.first.engine.replication.set_stall_timeout(STALL_TIMEOUT);
    pair.tell(|| false);
    pair.agree(ME, 2, members(2, &[ME, OTHER]));
    pair
}

#[tokio::test(start_paused = true)]
async fn a_command_waits_for_a_lapsed_lease_and_is_then_checked_again() {
    let outcome = async |end: fn(&Rig)| {
        let rig = Rig::new(1);
        let_lease_lapse(&rig);
        let waiting = submit_waiting(&rig, "INCR n");
        end(&rig);
        waiting.answers().await.remove(0)
    };
    assert_eq!(outcome(|rig| rig.lease.set(FOREVER)).await, number(1));
    assert_eq!(outcome(|rig| rig.lease.set(0)).await, Came::Refused(Rejection::ClusterDown));
    assert_eq!(outcome(|rig| rig.clock.advance_ms(6_000)).await, Came::Refused(Rejection::ClusterDown));
    let depose = |rig: &Rig| {
        rig.own(0, Some(OTHER), 2);
        rig.lease.set(FOREVER);
    };
    assert_eq!(outcome(depose).await, Came::Refused(Rejection::Moved(OTHER.node)));
}

#[tokio::test(start_paused = true)]
async fn a_reply_waits_for_a_lapsed_lease_and_is_suppressed_if_the_node_was_deposed() {
    for (is_deposed, expected) in [(false, crate::Suppressed::Nothing), (true, crate::Suppressed::All)] {
        let rig = Rig::new(1);
        let executor = &rig.engine.executor;
        let mut batch = executor.batch(Caller::new(TENANT, Protocol::Resp2), 0);
        batch.execute_on_keyspace(PARTITION, &KeyspaceCommand::Len).unwrap();
        let barrier = batch.finish();
        let_lease_lapse(&rig);
        assert!(executor.try_release(&barrier).is_none());
        let renew = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            if is_deposed {
                rig.own(0, Some(OTHER), 2);
            }
            rig.lease.set(FOREVER);
        };
        assert_eq!(tokio::join!(executor.wait_for(barrier), renew).0.suppressed, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn quorum_writes_wait_for_a_stalled_replica_until_the_timeout() {
    let pair = in_sync_pair();
    pair.first.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, None, true);
    pair.first.engine.replication.set_min_in_sync(2);
    let executed = tokio::spawn(submit_waiting(&pair.first, "SET k v").answers());
    pair.agree(ME, 2, members(3, &[ME]));
    tokio::task::yield_now().await;
    assert!(!executed.is_finished());
    pair.tell(|| false);
    pair.agree(ME, 2, members(4, &[ME, OTHER]));
    assert_eq!(executed.await.unwrap(), [ok()]);

    pair.agree(ME, 2, members(5, &[ME]));
    let held = submit_waiting(&pair.first, "SET k w");
    pair.first.clock.advance_ms(6_000);
    assert_eq!(held.answers().await, [Came::Refused(Rejection::NoReplicas)]);
    assert_eq!(pair.first.engine.replication.counts().left_behind.load(Relaxed), 2);
}

#[test]
fn a_replica_times_out_by_the_silence_of_its_link_or_if_its_turn_never_comes() {
    for (waited_ms, overdue_ms, is_dropped) in [(3_000, 900, false), (3_000, 1_000, true), (7_000, 0, true)] {
        let pair = in_sync_pair();
        pair.first.call("SET k v");
        pair.first.clock.advance_ms(waited_ms);
        pair.queue().set_overdue(Duration::from_millis(overdue_ms));
        let actions = pair.first.engine.replication.check_in_sync_sets(&[PARTITION], None);
        assert_eq!(!actions.is_empty(), is_dropped, "{waited_ms} {overdue_ms}");
    }
}

const OLD_KEYS: u64 = 2_000;

/// Returns a pair whose replica has old keys, and has received the first pages of a full sync. Its memory is `percent` of them.
fn pair_in_full_sync(percent: u64) -> Pair {
    let pair = in_sync_pair();
    for n in 0..OLD_KEYS {
        pair.first.call(&format!("SET old-{n} v"));
    }
    pair.tell(|| false);
    pair.second.engine.memory.set_limit_bytes(Some(pair.first.used() * percent / 100));
    // A primary without replicas keeps no log.
    pair.first.hold(0, Some(ME), 2, Members { lost: 7, ..members(3, &[ME]) });
    pair.first.call("SET new v");
    pair.agree(ME, 2, members(4, &[ME]));
    let replication = &pair.first.engine.replication;
    for _ in 0..3 {
        let updates = replication.build_message(&pair.queue(), &[(PARTITION, false)], 1000).updates;
        let reply = pair.second.engine.replicas.receive(ME, updates, None)[0];
        replication.handle_replies(&pair.queue(), [(PARTITION, Epoch(2), reply)]);
    }
    assert!(pair.second.engine.replicas.is_syncing(PARTITION));
    pair
}

#[test]
fn the_old_keys_survive_a_primary_that_fails_during_a_full_sync() {
    let Pair { second, .. } = pair_in_full_sync(300);
    second.hold(0, None, 3, Members { lost: 7, assigned: [OTHER].into(), ..members(5, &[]) });
    second.hold(0, Some(OTHER), 4, Members { lost: 8, ..members(6, &[OTHER]) });
    assert!((0..OLD_KEYS).all(|n| second.call(&format!("GET old-{n}")) == text("v")));
}

#[test]
fn the_old_keys_are_freed_when_the_full_sync_is_complete_or_needs_their_memory() {
    for (percent, retained) in [(300, 1), (110, 0)] {
        let pair = pair_in_full_sync(percent);
        assert_eq!(pair.second.engine.replicas.retained().len(), retained);
        pair.tell(|| false);
        assert!(pair.second.engine.replicas.retained().is_empty());
    }
}
