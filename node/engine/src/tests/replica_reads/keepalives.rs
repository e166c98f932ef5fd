//! Keepalives bound a replica's staleness, and stop whenever they could be wrong.

use super::*;
use crate::{ChangePosition, HeartbeatRound, Heartbeats};
use predis_types::Sequence;

const INTERVAL_MS: u64 = 200;

struct Link {
    pair: Pair,
    queue: Arc<ReplicationQueue>,
    heartbeats: Heartbeats,
    /// The quiet period of the last message that had one.
    period: u64,
}

impl Link {
    /// Returns a link that has replicated one write, and now carries keepalives.
    async fn quiet() -> Link {
        let pair = Pair::new();
        assert_eq!(pair.primary.call("SET k v"), ok());
        let mut link = Link { queue: pair.queue(), pair, heartbeats: Heartbeats::default(), period: 0 };
        link.settle().await;
        link
    }

    async fn settle(&mut self) {
        self.count_keepalives(6).await;
        assert_eq!(self.round().await, HeartbeatRound::Keepalive);
    }

    async fn count_keepalives(&mut self, rounds: usize) -> usize {
        let mut count = 0;
        for _ in 0..rounds {
            count += usize::from(self.round().await == HeartbeatRound::Keepalive);
        }
        count
    }

    async fn take_marks(&self) {
        crate::Batcher::new(self.queue.clone()).next(tokio::time::Instant::now()).await;
    }

    /// Lets one interval pass, and exchanges one message.
    async fn round(&mut self) -> HeartbeatRound {
        let Pair { primary, replica, answered_us } = &self.pair;
        primary.clock.advance_ms(INTERVAL_MS);
        replica.clock.advance_ms(INTERVAL_MS);
        let (replication, replicas) = (&primary.engine.replication, &replica.engine.replicas);
        self.take_marks().await;
        let round = self.heartbeats.next_round(replication, &self.queue);
        let due = [(PARTITION, round != HeartbeatRound::Keepalive)];
        let mut updates = replication.build_message(&self.queue, &due, 1000).updates;
        let period = self.heartbeats.period_for(&round, &updates);
        self.period = period.unwrap_or(self.period);
        let echoed_us = answered_us.replace(replica.clock.mono_us());
        let accepted = match updates.pop() {
            None => period.filter(|period| replicas.receive_keepalive(ME, *period, echoed_us)),
            Some(update) => {
                let last = ChangePosition { epoch: update.part.epoch, sequence: update.part.last };
                let reply = replicas.receive(ME, [update], Some(echoed_us))[0];
                replication.handle_replies(&self.queue, [(PARTITION, last.epoch, reply)]);
                period.filter(|period| replicas.accept_quiet_period(ME, *period, &[(PARTITION, last)], false))
            }
        };
        self.heartbeats.record_reply(accepted);
        round
    }
}

#[tokio::test(start_paused = true)]
async fn keepalives_bound_staleness_as_heartbeats_do() {
    let mut link = Link::quiet().await;
    let mut keepalives = 0;
    for _ in 0..50 {
        keepalives += link.count_keepalives(1).await;
        assert_eq!(link.pair.stale_ms(), Some(INTERVAL_MS));
    }
    assert_eq!(keepalives, 48, "there is a full round every five seconds");
    link.pair.replica.hold(0, None, 3, Members { lost: 7, ..members(3, &[OTHER]) });
    assert_eq!(link.pair.stale_ms(), Some(INTERVAL_MS), "the bound survives the end of the epoch");
}

#[tokio::test(start_paused = true)]
async fn a_write_ends_the_period_whether_or_not_the_sender_has_taken_its_mark() {
    for takes_mark in [false, true] {
        let mut link = Link::quiet().await;
        assert_eq!(link.pair.primary.call("SET k w"), ok());
        if takes_mark {
            link.take_marks().await;
        }
        for _ in 0..2 {
            let round = link.heartbeats.next_round(&link.pair.primary.engine.replication, &link.queue);
            assert_eq!(round, HeartbeatRound::Full(vec![PARTITION]));
            // A reply from the old period may still be in flight.
            link.heartbeats.record_reply(Some(link.period));
        }
        link.settle().await;
        assert_eq!(link.pair.read("GET k"), text("w"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_primary_that_may_be_replaced_or_has_dropped_the_replica_confirms_nothing() {
    let events: [fn(&Rig); 5] = [
        |primary| primary.lease.set(1),
        |primary| drop(primary.engine.replicas.begin_switchover(PARTITION, OTHER.node)),
        |primary| primary.hold(0, None, 3, Members { lost: 7, ..members(3, &[OTHER]) }),
        |primary| primary.hold(0, Some(ME), 2, Members { lost: 7, ..members(3, &[ME]) }),
        |primary| assert!(primary.engine.replicas.retain_all()),
    ];
    for (index, event) in events.into_iter().enumerate() {
        let mut link = Link::quiet().await;
        event(&link.pair.primary);
        assert_eq!(link.count_keepalives(3).await, 0, "event {index}");
        assert_eq!(link.pair.stale_ms(), Some(4 * INTERVAL_MS), "event {index}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_yet_to_join_the_in_sync_set_gets_heartbeats() {
    let mut link = Link::quiet().await;
    link.pair.agree(Some(ME), 2, &[ME]);
    assert_eq!(link.count_keepalives(8).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_replica_rejects_periods_that_are_old_unknown_or_ahead_of_it() {
    let Link { pair, period, .. } = Link::quiet().await;
    let replicas = &pair.replica.engine.replicas;
    let now_us = pair.replica.clock.mono_us();
    let accepts = |period, epoch, sequence| {
        let last = ChangePosition { epoch: Epoch(epoch), sequence: Sequence(sequence) };
        replicas.accept_quiet_period(ME, period, &[(PARTITION, last)], false)
    };
    assert!(accepts(period, 2, 1));
    assert!(!accepts(period - 1, 2, 1));
    assert!(!replicas.receive_keepalive(ME, period + 1, now_us));
    assert!(!accepts(period + 1, 2, 2));
    assert!(!accepts(period + 1, 3, 1));
    replicas.receive_keepalive(ME, period + 1, now_us);
    assert_eq!(pair.stale_ms(), Some(INTERVAL_MS));
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_log_was_turned_off_asks_for_heartbeats() {
    let mut link = Link::quiet().await;
    assert!(link.pair.replica.engine.replicas.accept_quiet_period(ME, link.period, &[], true));
    assert_eq!(link.round().await, HeartbeatRound::Keepalive);
    assert_eq!(link.round().await, HeartbeatRound::Full(vec![PARTITION]));
    assert_eq!(link.round().await, HeartbeatRound::Keepalive);
}
