//! What replicas answered: how much is committed by that, and who has what.

use super::tell::Replication;
use crate::partitions::{Partition, Queue};
use predis_replica::Ack;
use predis_types::{Epoch, PartitionId, Sequence};

/// The replicas that have a change and all before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holders {
    /// How many they are.
    pub count: usize,
    /// Whether there is one, and no other one that does not.
    pub are_all: bool,
}

/// How a replica answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heard {
    /// It took the part in and has this.
    Ack(Ack),
    /// It has applied another epoch than the part's: the part changed nothing.
    OtherEpoch(Epoch),
    /// It has no memory for a full sync: the part changed nothing.
    NoRoom,
}

impl Replication {
    /// A replica answered what it was told, each in an epoch.
    pub fn acknowledged(
        &self,
        queue: &Queue,
        answers: impl IntoIterator<Item = (PartitionId, Epoch, Heard)>,
    ) {
        let now_us = self.partitions.clock.mono_us();
        let answer = |(id, epoch, heard)| self.answer(queue, (id, epoch), Some(heard), now_us);
        let committed: Vec<&Partition> = answers.into_iter().filter_map(answer).collect();
        // Whoever waits for several of them is woken when it has them all.
        committed.into_iter().for_each(|partition| partition.committed.notify_waiters());
        self.heard.notify_waiters();
    }

    /// Takes note of an answer, or of there being none; returns the partition if more of it is committed than before.
    fn answer(
        &self,
        queue: &Queue,
        (id, epoch): (PartitionId, Epoch),
        heard: Option<Heard>,
        now_us: u64,
    ) -> Option<&Partition> {
        let partition = self.partitions.get(id)?;
        let mut guarded = partition.lock();
        let is_moving = guarded.switchover.is_some();
        let leading = guarded.leading_in(epoch)?;
        let lead = &mut leading.lead;
        let committed = match heard {
            // The next heartbeat asks again.
            Some(Heard::NoRoom) => {
                leading.without_room.insert(queue.to);
                false
            }
            Some(Heard::Ack(ack)) => {
                leading.without_room.remove(&queue.to);
                let committed = lead.answered(queue.to, ack, now_us);
                if lead.has_more_for(queue.to) {
                    queue.mark(id);
                }
                committed
            }
            Some(Heard::OtherEpoch(_)) | None => {
                queue.mark_lazily(id);
                lead.failed(queue.to, now_us)
            }
        };
        if committed && is_moving {
            leading.tell_at_once(id);
        } else if committed {
            leading.queues.iter().for_each(|queue| queue.mark_committed(id));
        }
        self.plan_look(id, leading, now_us);
        if is_moving && guarded.is_drained() {
            self.drained.notify_one();
        }
        committed.then_some(partition)
    }

    /// It is not known whether a replica heard what it was told in an epoch.
    pub fn unheard(&self, queue: &Queue, id: PartitionId, epoch: Epoch) {
        if let Some(partition) = self.answer(queue, (id, epoch), None, self.partitions.clock.mono_us()) {
            partition.committed.notify_waiters();
        }
    }

    /// A partition's epoch and its last change, if this node is its primary.
    pub fn last_change(&self, id: PartitionId) -> Option<(Epoch, Sequence)> {
        let guarded = self.partitions.get(id)?.lock();
        let lead = &guarded.primary()?.lead;
        Some((lead.epoch(), lead.last()))
    }

    /// Which replicas have everything up to a change that was made in an epoch; `None`: this node is not the primary any
    /// more.
    pub fn holders(&self, id: PartitionId, epoch: Epoch, at: Sequence) -> Option<Holders> {
        let mut guarded = self.partitions.get(id)?.lock();
        let lead = &guarded.leading_in(epoch)?.lead;
        let count = lead.holders(at);
        Some(Holders { count, are_all: count > 0 && count == lead.followers().count() })
    }

    /// Resolves when a replica next answers.
    pub fn heard(&self) -> tokio::sync::futures::Notified<'_> {
        self.heard.notified()
    }
}
