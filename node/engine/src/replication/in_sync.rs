//! Determines when a partition's in-sync set should change.
//!
//! Partitions are not polled. A check is scheduled only when a write, a reply, a send failure or a metadata update means
//! that the set may have to change, now or after a timeout.
//!
//! ```text
//! schedule_in_sync_check -> CheckSchedule -> wait_for_in_sync_checks -> check_in_sync_sets
//!     -> the node proposes the changes through Raft -> in_sync_change_failed, unless they were committed
//! ```

use super::primary::Replication;
use crate::partitions::{LockedPartition, Partition, PrimaryState};
use predis_replica::{Members, SetChange, Switchover};
use predis_types::{Clock, NodeId, PartitionId, Replica, lock};
use std::{
    collections::BTreeSet,
    sync::{Mutex, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::sync::Notify;

/// The delay before a check is repeated when it cannot be concluded now, for example because the node has no lease. In
/// microseconds.
const RECHECK_DELAY_US: u64 = 50_000;

/// The action that a check of a partition's in-sync set calls for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InSyncAction {
    /// Propose this change of the in-sync set.
    Propose(SetChange),
    /// So many replicas are unresponsive that removing them would leave fewer than `min-in-sync`. If they are alive, one of
    /// them would be a better primary. Find out which replicas are alive, and check again with that information.
    CheckLiveness,
    /// Give the partition to this node, whose replica is alive but does not reply to this primary.
    StepAside(NodeId),
}

impl Replication {
    /// Sets how long a replica may only be stalled.
    pub fn set_stall_timeout(&self, timeout: Duration) {
        self.stall_timeout_us.store(timeout.as_micros() as u64, Relaxed);
    }

    /// Brings a partition's acknowledgement timers up to date with its links. Call it before judging its replicas.
    pub(super) fn record_link_progress(&self, primary: &mut PrimaryState, now_us: u64) {
        let max_wait_us = self.stall_timeout_us.load(Relaxed);
        for queue in &primary.queues {
            primary.stream.record_link_progress(queue.to, queue.progress_until_us(now_us), max_wait_us);
        }
    }

    /// Records which replicas leave a partition's in-sync set with `members`, although they stay assigned and their nodes are up.
    pub(crate) fn record_left_behind(&self, primary: &mut PrimaryState, members: &Members) {
        let is_behind = |replica: &Replica| {
            members.assigned.contains(replica)
                && !members.in_sync.contains(replica)
                && !members.asynchronous.contains(replica)
        };
        primary.left_behind_us.retain(|replica, _| is_behind(replica));
        for replica in primary.stream.members().in_sync.iter().copied().filter(is_behind) {
            primary.left_behind_us.insert(replica, self.partitions.clock.mono_us());
            self.counts.left_behind.fetch_add(1, Relaxed);
            *lock(&self.unlogged_left_behind).entry(replica.node).or_default() += 1;
        }
    }

    /// Logs the replicas that were left behind since the last call, in one line for each node.
    pub(crate) fn log_left_behind(&self) {
        for (node, partitions) in std::mem::take(&mut *lock(&self.unlogged_left_behind)) {
            tracing::warn!(%node, partitions, "replicas were left behind: they are not in sync until they have caught up");
        }
    }

    /// Returns true if a partition has too few in-sync replicas for quorum writes, but the missing ones may only be stalled.
    #[cold]
    pub(crate) fn expects_min_in_sync(&self, locked: &LockedPartition) -> bool {
        let Some(primary) = locked.primary().filter(|primary| !self.has_min_in_sync(&primary.stream)) else {
            return false;
        };
        let now_us = self.partitions.clock.mono_us();
        let timeout_us = self.stall_timeout_us.load(Relaxed);
        let stalled = primary.left_behind_us.values().filter(|since_us| now_us < **since_us + timeout_us);
        primary.stream.members().in_sync.len() + stalled.count() >= self.min_in_sync()
    }

    /// Schedules a check for the earliest time at which the partition's in-sync set may have to change. Call it after any
    /// event that affects that time.
    pub(super) fn schedule_in_sync_check(&self, id: PartitionId, primary: &mut PrimaryState, now_us: u64) {
        if let Some(at_us) = primary.stream.next_set_change_at(now_us) {
            self.schedule_check_at(id, primary, at_us);
        }
    }

    /// Schedules a check at `at_us`, unless one is already scheduled for that time or earlier.
    fn schedule_check_at(&self, id: PartitionId, primary: &mut PrimaryState, at_us: u64) {
        if primary.next_check_us.is_none_or(|scheduled_us| at_us < scheduled_us) {
            primary.next_check_us = Some(at_us);
            self.in_sync_checks.add(at_us, id);
        }
    }

    /// Waits until the in-sync set of at least one partition is due for a check. Returns those partitions in ascending
    /// order.
    pub async fn wait_for_in_sync_checks(&self) -> Vec<PartitionId> {
        self.in_sync_checks.wait_until_due(self.partitions.clock.as_ref()).await
    }

    /// Checks the in-sync sets of the partitions in `ids` whose primary is this node, and returns the actions to take.
    ///
    /// `alive` holds the replicas from which other nodes have heard recently, or is `None` if that is not known yet.
    pub fn check_in_sync_sets(
        &self,
        ids: &[PartitionId],
        alive: Option<&BTreeSet<Replica>>,
    ) -> Vec<(PartitionId, InSyncAction)> {
        let lease_valid = self.partitions.lease.is_valid();
        let now_us = self.partitions.clock.mono_us();
        let min_in_sync = self.min_in_sync();
        let check = |partition: &Partition| {
            let mut locked = partition.lock();
            let epoch = locked.owner.epoch;
            let in_switchover = locked.switchover.is_some();
            let is_stepping_aside = locked.switchover.as_ref().is_some_and(Switchover::is_stepping_down);
            let primary = locked.primary_in_epoch(epoch)?;
            primary.next_check_us = None;
            self.record_link_progress(primary, now_us);

            // Restart the timeout of each replica whose replies are held up by a large message, or by this node's device. A
            // command that waits for a stalled device blocks the senders, and the replicas may soon have the only copies.
            let is_device_stalled = self.partitions.device().is_some_and(|device| device.is_stalled());
            for queue in
                primary.queues.iter().filter(|queue| is_device_stalled || queue.is_timeout_suspended(now_us))
            {
                primary.stream.restart_ack_timer(queue.to, now_us);
            }
            // A node without a lease may not act for its partitions, and a primary that is stepping aside must not remove
            // the replica that is about to take over.
            if !lease_valid || is_stepping_aside {
                self.schedule_check_at(partition.id, primary, now_us + RECHECK_DELAY_US);
                return None;
            }

            // Until liveness is known, assume that all replicas are alive. The caller then has to find out only if the
            // reply could make this primary step aside.
            let may_be_alive = |replica: &Replica| alive.is_none_or(|alive| alive.contains(replica));
            let candidates = primary.switchover_candidates().filter(may_be_alive).collect();
            let action = match primary
                .stream
                .step_down_target(now_us, min_in_sync, &candidates)
                .filter(|_| !in_switchover)
            {
                Some(_) if alive.is_none() => Some(InSyncAction::CheckLiveness),
                Some(successor) => Some(InSyncAction::StepAside(successor.node)),
                None => primary.stream.poll_set_change(now_us).map(InSyncAction::Propose),
            };
            match action {
                // These actions leave the unresponsive replicas in the set, so a regular check would be due at once and
                // would spin.
                Some(InSyncAction::CheckLiveness | InSyncAction::StepAside(_)) => {
                    self.schedule_check_at(partition.id, primary, now_us + RECHECK_DELAY_US);
                }
                _ => self.schedule_in_sync_check(partition.id, primary, now_us),
            }
            Some((partition.id, action?))
        };
        ids.iter().filter_map(|id| self.partitions.get(*id)).filter_map(check).collect()
    }

    /// Records that a proposed change of an in-sync set was not confirmed, and schedules a retry. `is_certain` is true if
    /// the change is known not to have been applied, and false if its outcome is unknown.
    pub fn in_sync_change_failed(&self, id: PartitionId, change: &SetChange, is_certain: bool) {
        let Some(partition) = self.partitions.get(id) else { return };
        if let Some(primary) = partition.lock().primary_in_epoch(change.epoch) {
            let now_us = self.partitions.clock.mono_us();
            primary.stream.set_change_failed(change.epoch, change.version, is_certain, now_us);
            self.schedule_in_sync_check(id, primary, now_us);
        }
    }
}

/// One scheduled check. The field order sorts checks by time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ScheduledCheck {
    /// When the check is due, in microseconds of the monotonic clock.
    at_us: u64,
    partition: PartitionId,
}

/// A timer queue for checks of in-sync sets. Checks are added while their partition is locked.
#[derive(Default)]
pub(super) struct CheckSchedule {
    checks: Mutex<BTreeSet<ScheduledCheck>>,
    /// Wakes the waiting task when a new check becomes the earliest one.
    earliest_changed: Notify,
}

impl CheckSchedule {
    /// Schedules a check of `partition` at `at_us`.
    fn add(&self, at_us: u64, partition: PartitionId) {
        let mut checks = lock(&self.checks);
        let earliest = checks.first().copied();
        checks.insert(ScheduledCheck { at_us, partition });
        if checks.first().copied() != earliest {
            self.earliest_changed.notify_one();
        }
    }

    /// Waits until at least one check is due, and removes all checks that are. Returns their partitions in ascending order,
    /// without duplicates.
    async fn wait_until_due(&self, clock: &dyn Clock) -> Vec<PartitionId> {
        loop {
            let now_us = clock.mono_us();
            let next_us = {
                let mut checks = lock(&self.checks);
                let cutoff = ScheduledCheck { at_us: now_us.saturating_add(1), partition: PartitionId(0) };
                let later = checks.split_off(&cutoff);
                let due = std::mem::replace(&mut *checks, later);
                if !due.is_empty() {
                    let partitions: BTreeSet<_> = due.into_iter().map(|check| check.partition).collect();
                    return partitions.into_iter().collect();
                }
                checks.first().map(|check| check.at_us)
            };
            match next_us {
                None => self.earliest_changed.notified().await,
                Some(at_us) => {
                    let delay = Duration::from_micros(at_us.saturating_sub(now_us));
                    let _ = tokio::time::timeout(delay, self.earliest_changed.notified()).await;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::ManualClock;
    use std::sync::Arc;

    #[tokio::test(start_paused = true)]
    async fn schedule_returns_due_partitions_together_and_others_on_time() {
        let schedule = Arc::new(CheckSchedule::default());
        let clock = Arc::new(ManualClock::new(0));
        for (at_us, partition) in [(0, 7), (0, 3), (0, 7), (5_000, 1)] {
            schedule.add(at_us, PartitionId(partition));
        }
        assert_eq!(schedule.wait_until_due(&*clock).await, [3, 7].map(PartitionId));
        let waiting = tokio::spawn({
            let schedule = schedule.clone();
            let clock = clock.clone();
            async move { (schedule.wait_until_due(&*clock).await, schedule.wait_until_due(&*clock).await) }
        });
        tokio::task::yield_now().await;
        clock.advance_ms(1);
        schedule.add(1_000, PartitionId(9));
        tokio::time::sleep(Duration::from_millis(1)).await;
        clock.advance_ms(4);
        assert_eq!(waiting.await.unwrap(), (vec![PartitionId(9)], vec![PartitionId(1)]));
    }
}
