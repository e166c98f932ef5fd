//! Driving hand-overs: `predis_replica::HandOver` under the partition's lock, what it wants done handed out.
//!
//! Commands run under that lock from beginning to end, so none runs any more once it is locked; what is waited for is
//! that everybody in sync has what they did. Does not know how a change of the metadata is committed: the caller does, and
//! reports.

use super::update::Replicas;
use crate::partitions::{LockedPartition, Partition, PrimaryState};
use predis_replica::{Ask, AskOutcome, Decision, HandOver, Phase, Todo};
use predis_types::{
    NodeId, PartitionId,
    planted::{self, Bug},
};
use std::sync::atomic::Ordering::Relaxed;

/// Have this committed, then report with [`Replicas::answered`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandOverAction {
    /// To be given back with the outcome.
    pub attempt: u32,
    /// What to commit; names the partition.
    pub ask: Ask,
}

impl Replicas {
    /// Stops a partition that this node serves, in order to give it to another one. Nothing is returned, and
    /// nothing changed, when it does not serve it now, when it is being handed over already, or when the other one's
    /// copy is not in sync.
    pub fn begin_hand_over(&self, partition: PartitionId, to: NodeId) -> Vec<HandOverAction> {
        self.drive(partition, |guarded, now_us| {
            let allowed = guarded.switchover.is_none() && to != self.partitions.identity.node;
            match self.partitions.decide(guarded) {
                Decision::Serve { epoch } if allowed => {
                    let node = self.partitions.identity.node;
                    if !guarded.primary().is_some_and(|leading| leading.heirs().any(|heir| heir.node == to)) {
                        return Vec::new();
                    }
                    let hand_over = HandOver::start(partition, epoch, node, to, now_us, self.hand_over);
                    guarded.switchover = Some(hand_over);
                    guarded.primary().into_iter().for_each(|leading| leading.tell_at_once(partition));
                    drain(guarded, now_us)
                }
                _ => Vec::new(),
            }
        })
    }

    /// Stops a partition that this node serves, in order to give it to one of its replicas, which do not answer, and to
    /// give up the copy here. Nothing is returned, and nothing changed, when that is not right any more.
    pub fn step_aside(&self, partition: PartitionId, to: NodeId) -> Vec<HandOverAction> {
        let actions = self.drive(partition, |guarded, now_us| {
            let least = self.replication.min_in_sync();
            let right = |leading: &PrimaryState| {
                let silent = leading.lead.silent(now_us);
                silent.iter().any(|life| life.node == to)
                    && leading.lead.heir(now_us, least, &silent).is_some()
            };
            match self.partitions.decide(guarded) {
                Decision::Serve { epoch } if guarded.primary().is_some_and(right) => {
                    let (node, config) = (self.partitions.identity.node, self.hand_over);
                    let (hand_over, steps) = HandOver::step_aside(partition, epoch, node, to, now_us, config);
                    guarded.switchover = Some(hand_over);
                    steps
                }
                _ => Vec::new(),
            }
        });
        if let Some(partition) = self.partitions.get(partition).filter(|_| !actions.is_empty()) {
            // Whoever waits for a commitment gets no answer from here any more.
            partition.committed.notify_waiters();
        }
        actions
    }

    /// Fails a partition over to an in-sync replica while a long command or a script occupies it. Its effects are discarded
    /// with the copy here. Nothing is returned, and nothing changed, if no replica has every earlier write.
    pub fn abandon(&self, partition: PartitionId) -> Vec<HandOverAction> {
        self.drive(partition, |guarded, now_us| {
            let is_possible = guarded.is_occupied() && guarded.switchover.is_none() && guarded.is_drained();
            let Some(leading) = guarded.primary().filter(|_| is_possible && self.partitions.lease.is_valid())
            else {
                return Vec::new();
            };
            let Some(heir) = leading.heirs().find(|heir| !leading.lead.members().apart.contains(heir)) else {
                return Vec::new();
            };
            let (epoch, node) = (leading.lead.epoch(), self.partitions.identity.node);
            let (hand_over, steps) =
                HandOver::step_aside(partition, epoch, node, heir.node, now_us, self.hand_over);
            guarded.switchover = Some(hand_over);
            steps
        })
    }

    /// Whether a long command or a script occupies a partition.
    pub fn is_busy(&self, partition: PartitionId) -> bool {
        self.partitions.get(partition).is_some_and(|partition| partition.lock().is_occupied())
    }

    /// The partitions that this node serves and that others could go on with, each with whom it could give it to; in
    /// order. Those that are being handed over are not among them.
    pub fn inheritable(&self) -> Vec<(PartitionId, Vec<NodeId>)> {
        let inheritable = |partition: &Partition| {
            let guarded = partition.lock();
            let serves = matches!(self.partitions.decide(&guarded), Decision::Serve { .. });
            let leading = guarded.primary().filter(|_| serves)?;
            let apart = &leading.lead.members().apart;
            let heirs = leading.heirs().filter(|heir| !apart.contains(heir)).map(|heir| heir.node);
            let heirs: Vec<NodeId> = heirs.collect();
            (!heirs.is_empty()).then_some((partition.id, heirs))
        };
        self.partitions.all().iter().filter_map(inheritable).collect()
    }

    /// Whether any partition is being handed over.
    pub fn is_handing_over(&self) -> bool {
        self.partitions.all().iter().any(|partition| partition.moving.load(Relaxed))
    }

    /// Reports what became of an ask.
    pub fn answered(&self, partition: PartitionId, attempt: u32, outcome: AskOutcome) -> Vec<HandOverAction> {
        self.drive(partition, |guarded, now_us| {
            let hand_over = guarded.switchover.as_mut();
            hand_over.map_or_else(Vec::new, |hand_over| hand_over.answered(attempt, outcome, now_us))
        })
    }

    /// Time passed: lets go of requests that were held too long and asks again where an outcome is unknown. To be
    /// called every few milliseconds; costs next to nothing while nothing moves.
    pub fn poll_hand_overs(&self) -> Vec<HandOverAction> {
        let moving = self.partitions.all().iter().filter(|partition| partition.moving.load(Relaxed));
        let poll = |partition: &Partition| {
            self.drive(partition.id, |guarded, now_us| {
                let mut steps = drain(guarded, now_us);
                if let Some(hand_over) = &mut guarded.switchover {
                    steps.extend(hand_over.poll(now_us));
                }
                steps
            })
        };
        moving.flat_map(poll).collect()
    }

    /// Resolves when a hand-over can go on: poll them then.
    pub async fn hand_over_drained(&self) {
        self.replication.drained.notified().await;
    }

    /// How far a partition's hand-over is; `None`: there is none, or it is over.
    pub fn hand_over_phase(&self, partition: PartitionId) -> Option<Phase> {
        self.partitions.get(partition)?.lock().switchover.as_ref().map(HandOver::phase)
    }

    fn drive(
        &self,
        partition: PartitionId,
        step: impl FnOnce(&mut LockedPartition, u64) -> Vec<Todo>,
    ) -> Vec<HandOverAction> {
        let Some(partition) = self.partitions.get(partition) else { return Vec::new() };
        let mut guarded = partition.lock();
        let steps = step(&mut guarded, self.partitions.clock.mono_us());
        partition.settle(&mut guarded);
        drop(guarded);
        partition.carry_out(steps)
    }
}

/// Tells a hand-over that everybody in sync has everything, if that is so.
fn drain(guarded: &mut LockedPartition, now_us: u64) -> Vec<Todo> {
    let drained = guarded.is_drained() || planted::active(Bug::MoveDropsLateWrites);
    match &mut guarded.switchover {
        Some(hand_over) if drained => hand_over.drained(now_us, true),
        _ => Vec::new(),
    }
}

impl Partition {
    /// Forgets a hand-over that is over; after every change of one.
    pub(crate) fn settle(&self, guarded: &mut LockedPartition) {
        guarded.switchover = guarded.switchover.take().filter(|hand_over| !hand_over.is_finished());
        self.moving.store(guarded.switchover.is_some(), Relaxed);
    }

    /// Lets go of what is held, once the partition is unlocked; returns what is left to others.
    pub(crate) fn carry_out(&self, steps: Vec<Todo>) -> Vec<HandOverAction> {
        let mut actions = Vec::new();
        for step in steps {
            match step {
                Todo::Ask { attempt, ask } => actions.push(HandOverAction { attempt, ask }),
                Todo::ReleaseHeld => self.released.notify_waiters(),
            }
        }
        actions
    }
}
