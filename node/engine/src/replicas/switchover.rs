//! Runs switchovers, which transfer a partition's primary role from this node to one of its replicas.
//!
//! The state machine is in `predis_replica` and is driven under the partition's lock. Operations hold that lock from start
//! to finish, so a switchover that has taken it only has to wait until every in-sync replica has the writes made so far.
//! This module does not commit metadata changes: it returns them as actions, and the caller proposes them and reports the
//! outcome.

use super::Replicas;
use crate::append_log::AppendLog;
use crate::partitions::{LockedPartition, Partition, PrimaryState};
use predis_replica::{Decision, Phase, Promotion, PromotionOutcome, Switchover, SwitchoverStep};
use predis_types::{
    NodeId, PartitionId,
    planted::{self, Bug},
};
use std::sync::atomic::Ordering::Relaxed;

/// A metadata change that a switchover needs. The caller proposes it and then calls [`Replicas::report_outcome`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SwitchoverAction {
    /// The number of this attempt, which the caller passes back with the outcome.
    pub attempt: u32,
    /// The change to propose, which also identifies the partition.
    pub proposal: Promotion,
}

impl Replicas {
    /// Pauses a partition and starts a switchover to `target`.
    ///
    /// Does nothing if this node does not currently serve the partition, if a switchover is already in progress, or if
    /// `target` is not an in-sync replica or is shutting down. The result is also empty while the replicas are still
    /// catching up; [`Replicas::poll_switchovers`] then returns the action later.
    pub fn begin_switchover(&self, partition: PartitionId, target: NodeId) -> Vec<SwitchoverAction> {
        self.drive_switchover(partition, |locked, now_us| {
            let this_node = self.partitions.identity.node;
            let is_allowed = locked.switchover.is_none() && target != this_node;
            match self.partitions.decide(locked) {
                Decision::Serve { epoch } if is_allowed => {
                    let can_take_over = locked.primary().is_some_and(|primary| {
                        primary.switchover_candidates().any(|candidate| candidate.node == target)
                    });
                    if !can_take_over {
                        return Vec::new();
                    }
                    let config = self.switchover_config;
                    locked.switchover =
                        Some(Switchover::start(partition, epoch, this_node, target, now_us, config));
                    // Clients wait until the replicas have caught up, so the pending changes are sent without delay.
                    if let Some(primary) = locked.primary() {
                        primary.flush_queues(partition);
                    }
                    advance_if_drained(locked, &self.partitions.log, now_us)
                }
                _ => Vec::new(),
            }
        })
    }

    /// Pauses a partition whose replicas do not respond to this node, in order to promote `target`, which is one of them,
    /// and to give up the local replica. Does nothing and returns no actions if the conditions for stepping down no longer
    /// hold.
    pub fn step_down(&self, partition: PartitionId, target: NodeId) -> Vec<SwitchoverAction> {
        let actions = self.drive_switchover(partition, |locked, now_us| {
            let min_in_sync = self.replication.min_in_sync();
            let should_step_down = |primary: &PrimaryState| {
                let unresponsive = primary.stream.unresponsive(now_us);
                unresponsive.iter().any(|replica| replica.node == target)
                    && primary.stream.step_down_target(now_us, min_in_sync, &unresponsive).is_some()
            };
            match self.partitions.decide(locked) {
                Decision::Serve { epoch } if locked.primary().is_some_and(should_step_down) => {
                    let this_node = self.partitions.identity.node;
                    let config = self.switchover_config;
                    let (switchover, tasks) =
                        Switchover::step_down(partition, epoch, this_node, target, now_us, config);
                    locked.switchover = Some(switchover);
                    tasks
                }
                _ => Vec::new(),
            }
        });
        if let Some(partition) = self.partitions.get(partition).filter(|_| !actions.is_empty()) {
            // Replies that wait for a commit must find out that this node will not send them.
            partition.committed.notify_waiters();
        }
        actions
    }

    /// Fails a partition over to an in-sync replica while a long command or a script occupies it. The effects of that
    /// command are discarded with the local replica. Does nothing and returns no actions unless a replica has every earlier
    /// write.
    pub fn fail_over_busy(&self, partition: PartitionId) -> Vec<SwitchoverAction> {
        self.drive_switchover(partition, |locked, now_us| {
            let is_possible = locked.is_occupied() && locked.switchover.is_none() && locked.is_drained();
            let Some(primary) = locked.primary().filter(|_| is_possible && self.partitions.lease.is_valid())
            else {
                return Vec::new();
            };
            // A replica that writes do not wait for is not meant to stay in the in-sync set, so it is not promoted.
            let not_awaited = &primary.stream.members().asynchronous;
            let Some(target) =
                primary.switchover_candidates().find(|candidate| !not_awaited.contains(candidate))
            else {
                return Vec::new();
            };
            let epoch = primary.stream.epoch();
            let this_node = self.partitions.identity.node;
            let (switchover, tasks) = Switchover::step_down(
                partition,
                epoch,
                this_node,
                target.node,
                now_us,
                self.switchover_config,
            );
            locked.switchover = Some(switchover);
            tasks
        })
    }

    /// Returns true if a long command or a script occupies the partition.
    pub fn is_busy(&self, partition: PartitionId) -> bool {
        self.partitions.get(partition).is_some_and(|partition| partition.lock().is_occupied())
    }

    /// Returns the partitions that this node serves and could switch over, in ascending order, each with the nodes that
    /// could become its primary. Partitions with a switchover in progress are not included.
    pub fn switchover_candidates(&self) -> Vec<(PartitionId, Vec<NodeId>)> {
        let candidates_for = |partition: &Partition| {
            let locked = partition.lock();
            let is_serving = matches!(self.partitions.decide(&locked), Decision::Serve { .. });
            let primary = locked.primary().filter(|_| is_serving)?;
            let not_awaited = &primary.stream.members().asynchronous;
            let candidates: Vec<NodeId> = primary
                .switchover_candidates()
                .filter(|candidate| !not_awaited.contains(candidate))
                .map(|candidate| candidate.node)
                .collect();
            (!candidates.is_empty()).then_some((partition.id, candidates))
        };
        self.partitions.all().iter().filter_map(candidates_for).collect()
    }

    /// Returns true if any partition has a switchover in progress.
    pub fn has_switchovers(&self) -> bool {
        self.partitions.all().iter().any(|partition| partition.in_switchover.load(Relaxed))
    }

    /// Waits until a switchover is in progress. Only one task may wait at a time.
    pub async fn wait_for_switchover(&self) {
        while !self.has_switchovers() {
            self.replication.switching.notified().await;
        }
    }

    /// Reports the outcome of a [`SwitchoverAction`], and returns the actions that follow from it.
    pub fn report_outcome(
        &self,
        partition: PartitionId,
        attempt: u32,
        outcome: PromotionOutcome,
    ) -> Vec<SwitchoverAction> {
        self.drive_switchover(partition, |locked, now_us| {
            let switchover = locked.switchover.as_mut();
            switchover.map_or_else(Vec::new, |switchover| switchover.report_outcome(attempt, outcome, now_us))
        })
    }

    /// Advances all switchovers: continues those whose replicas have caught up, releases requests that have been held for
    /// too long, and retries proposals whose outcome is unknown. Call it every few milliseconds. It is very cheap while no
    /// switchover is in progress.
    pub fn poll_switchovers(&self) -> Vec<SwitchoverAction> {
        let in_progress =
            self.partitions.all().iter().filter(|partition| partition.in_switchover.load(Relaxed));
        let poll = |partition: &Partition| {
            self.drive_switchover(partition.id, |locked, now_us| {
                let mut tasks = advance_if_drained(locked, &self.partitions.log, now_us);
                if let Some(switchover) = &mut locked.switchover {
                    tasks.extend(switchover.poll(now_us));
                }
                tasks
            })
        };
        in_progress.flat_map(poll).collect()
    }

    /// Waits until the replicas of a partition in a switchover have caught up. Call [`Replicas::poll_switchovers`]
    /// afterwards.
    pub async fn switchover_drained(&self) {
        self.replication.drained.notified().await;
    }

    /// Returns the phase of a partition's switchover, or `None` if no switchover is in progress.
    pub fn switchover_phase(&self, partition: PartitionId) -> Option<Phase> {
        self.partitions.get(partition)?.lock().switchover.as_ref().map(Switchover::phase)
    }

    /// Calls `transition` with the locked partition and the time in microseconds, and runs the tasks that it returns after
    /// unlocking. Returns the actions that are left to the caller.
    fn drive_switchover(
        &self,
        partition: PartitionId,
        transition: impl FnOnce(&mut LockedPartition, u64) -> Vec<SwitchoverStep>,
    ) -> Vec<SwitchoverAction> {
        let Some(partition) = self.partitions.get(partition) else { return Vec::new() };
        let mut locked = partition.lock();
        let tasks = transition(&mut locked, self.partitions.clock.mono_us());
        partition.refresh_switchover(&mut locked);
        if locked.switchover.is_some() {
            locked.end_quiet_periods();
            self.replication.switching.notify_one();
        }
        drop(locked);
        partition.run_switchover_tasks(tasks)
    }
}

/// Advances a partition's switchover if every in-sync replica has all of the primary's changes.
fn advance_if_drained(locked: &mut LockedPartition, log: &AppendLog, now_us: u64) -> Vec<SwitchoverStep> {
    // A transaction that has locked keys must execute here, because its parts on other nodes may have run already.
    if locked.locks.held_since_us(now_us).is_some() && !planted::active(Bug::SwitchoverBreaksLocks) {
        return Vec::new();
    }
    // Under `appendfsync always`, a primary with an unwritable log cannot commit its last changes, but its successor can.
    let awaits_only_disk =
        log.is_unwritable() && locked.primary().is_some_and(|primary| primary.stream.is_replicated());
    let is_drained = locked.is_drained() || awaits_only_disk || planted::active(Bug::MoveDropsLateWrites);
    match &mut locked.switchover {
        Some(switchover) if is_drained => switchover.drained(now_us, true),
        _ => Vec::new(),
    }
}

impl Partition {
    /// Removes a finished switchover, and updates the flag that shows without locking whether one is in progress. Call it
    /// after every change to the switchover.
    pub(super) fn refresh_switchover(&self, locked: &mut LockedPartition) {
        locked.switchover = locked.switchover.take().filter(|switchover| !switchover.is_finished());
        self.in_switchover.store(locked.switchover.is_some(), Relaxed);
    }

    /// Runs a switchover's tasks: wakes the requests that it held, and returns its proposals as actions for the caller. Call
    /// it after unlocking the partition.
    pub(super) fn run_switchover_tasks(&self, tasks: Vec<SwitchoverStep>) -> Vec<SwitchoverAction> {
        let mut actions = Vec::new();
        for task in tasks {
            match task {
                SwitchoverStep::Propose { attempt, promotion: change } => {
                    actions.push(SwitchoverAction { attempt, proposal: change })
                }
                SwitchoverStep::ReleaseHeld => self.released.notify_waiters(),
            }
        }
        actions
    }
}
