//! The partitions in which a client's writes are not known to be replicated, or synced to disk. WAIT and WAITAOF wait for these.

use predis_client::wait::{Goal, Writes};
use predis_engine::ChangePosition;
use predis_types::{Epoch, PartitionId};
use std::{collections::BTreeMap, mem};

/// The writes of one client that the next WAIT or WAITAOF must cover.
#[derive(Debug, Default)]
pub(crate) struct PendingWrites {
    /// The partitions written to since the last wait. This is a bitmap, because a busy client writes to most partitions.
    written_bitmap: Vec<u64>,
    /// The partitions to which the proxy has forwarded writes since the last wait, with their epochs before the first one.
    forwarded: BTreeMap<PartitionId, Epoch>,
    /// The earlier writes, indexed by [`Goal`]. Most clients never wait, so this is allocated on demand.
    earlier: Option<Box<[Unconfirmed; 2]>>,
}

/// The writes that are not known to have reached one [`Goal`] on every node.
#[derive(Debug, Default)]
pub(crate) struct Unconfirmed {
    /// The partitions written to on this node. Each comes with the position that the last wait waited for, or with `None` if the
    /// client has written to the partition since.
    pub(crate) local: BTreeMap<PartitionId, Option<ChangePosition>>,
    /// The writes that the proxy has forwarded.
    pub(crate) forwarded: BTreeMap<PartitionId, Writes>,
}

impl PendingWrites {
    /// Records that a write is about to be forwarded to `partition`, which is in `epoch`.
    pub(crate) fn add_forwarded(&mut self, partition: PartitionId, epoch: Epoch) {
        self.forwarded.entry(partition).or_insert(epoch);
    }

    /// Records a write to `partition`.
    pub(super) fn add(&mut self, partition: PartitionId) {
        let word = usize::from(partition.0 / 64);
        let bit = partition.0 % 64;
        if word >= self.written_bitmap.len() {
            self.written_bitmap.resize(word + 1, 0);
        }
        self.written_bitmap[word] |= 1 << bit;
    }

    /// Returns true if some of the writes were executed on this node.
    pub(crate) fn has_local(&self) -> bool {
        let mut earlier = self.earlier.iter().flat_map(|earlier| earlier.iter());
        !self.written_bitmap.is_empty() || earlier.any(|unconfirmed| !unconfirmed.local.is_empty())
    }

    /// Removes and returns the writes that a wait for `goal` must cover. They stay pending for the other goal.
    pub(crate) fn take(&mut self, goal: Goal) -> Unconfirmed {
        let bitmap = mem::take(&mut self.written_bitmap);
        let forwarded = mem::take(&mut self.forwarded);
        let earlier = self.earlier.get_or_insert_default();
        for unconfirmed in earlier.iter_mut() {
            for (word, bits) in (0u16..).zip(bitmap.iter().copied()) {
                let set_bits = (0..64u16).filter(|bit| (bits >> *bit) & 1 == 1);
                unconfirmed.local.extend(set_bits.map(|bit| (PartitionId(word * 64 + bit), None)));
            }
            for (&partition, &epoch) in &forwarded {
                let first = Writes { epoch, sequence: None };
                unconfirmed.forwarded.entry(partition).or_insert(first).sequence = None;
            }
        }
        mem::take(&mut earlier[goal as usize])
    }

    /// Gives back the writes that had not reached `goal` on every node when a wait ended.
    pub(crate) fn keep(&mut self, goal: Goal, unconfirmed: Unconfirmed) {
        self.earlier.get_or_insert_default()[goal as usize] = unconfirmed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::Sequence;

    #[test]
    fn a_later_forwarded_write_keeps_the_epoch_of_the_first_and_needs_a_new_sequence() {
        let mut pending = PendingWrites::default();
        let first = Writes { epoch: Epoch(1), sequence: Some(Sequence(7)) };
        let forwarded = [(PartitionId(1), first)].into();
        pending.keep(Goal::Replicated, Unconfirmed { forwarded, ..Unconfirmed::default() });
        pending.add_forwarded(PartitionId(1), Epoch(2));
        let expected = Writes { epoch: Epoch(1), sequence: None };
        assert_eq!(pending.take(Goal::Replicated).forwarded, [(PartitionId(1), expected)].into());
    }

    #[test]
    fn partitions_are_listed_once_and_in_order() {
        let mut pending = PendingWrites::default();
        assert!(pending.take(Goal::Replicated).local.is_empty());
        let position = Some(ChangePosition { epoch: Epoch(1), sequence: Sequence(7) });
        let local = [(PartitionId(5), position), (PartitionId(64), position)].into();
        pending.keep(Goal::Replicated, Unconfirmed { local, ..Unconfirmed::default() });
        for id in [16_383, 0, 64, 63, 255, 64] {
            pending.add(PartitionId(id));
        }
        let local = pending.take(Goal::Replicated).local;
        let all: Vec<_> = local.into_iter().map(|(id, position)| (id.0, position)).collect();
        assert_eq!(all, [(0, None), (5, position), (63, None), (64, None), (255, None), (16_383, None)]);
    }

    #[test]
    fn each_goal_gets_every_write_once() {
        let mut pending = PendingWrites::default();
        pending.add(PartitionId(1));
        pending.add_forwarded(PartitionId(2), Epoch(1));
        for (goal, count) in
            [(Goal::Replicated, 1), (Goal::Replicated, 0), (Goal::Synced, 1), (Goal::Synced, 0)]
        {
            let writes = pending.take(goal);
            assert_eq!((writes.local.len(), writes.forwarded.len()), (count, count));
        }
    }
}
