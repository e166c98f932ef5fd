//! The partitions in which a client's writes are not known to have reached every replica. WAIT waits for these.

use predis_engine::ChangePosition;
use predis_types::{Epoch, PartitionId, Sequence};
use std::collections::BTreeMap;

/// The writes of one client that the next WAIT must cover.
#[derive(Debug, Default)]
pub(crate) struct PendingWrites {
    /// The partitions written to since the last WAIT. This is a bitmap, because a busy client writes to most partitions.
    written_bitmap: Vec<u64>,
    /// The positions that some replica had not reached when the last WAIT ended.
    unreplicated: BTreeMap<PartitionId, ChangePosition>,
    /// The writes that the proxy has forwarded.
    forwarded: BTreeMap<PartitionId, ForwardedWrites>,
}

/// The writes of one client that the proxy has forwarded to the primary of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ForwardedWrites {
    /// The partition's epoch before the first of the writes was sent. A primary in a later epoch may not have them.
    pub(crate) epoch: Epoch,
    /// A change that is not before the last of the writes, once the primary has named one.
    pub(crate) sequence: Option<Sequence>,
}

impl PendingWrites {
    /// Records that a write is about to be forwarded to `partition`, which is in `epoch`.
    pub(crate) fn add_forwarded(&mut self, partition: PartitionId, epoch: Epoch) {
        self.forwarded.entry(partition).or_insert(ForwardedWrites { epoch, sequence: None }).sequence = None;
    }

    /// Removes and returns the forwarded writes.
    pub(crate) fn take_forwarded(&mut self) -> BTreeMap<PartitionId, ForwardedWrites> {
        std::mem::take(&mut self.forwarded)
    }

    /// Records forwarded writes that some replica had not received when a WAIT ended.
    pub(crate) fn keep_forwarded(&mut self, partition: PartitionId, writes: ForwardedWrites) {
        self.forwarded.insert(partition, writes);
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

    /// Records that some replica of `partition` has not reached `position` yet.
    pub(super) fn add_unreplicated(&mut self, partition: PartitionId, position: ChangePosition) {
        self.unreplicated.insert(partition, position);
    }

    /// Returns every partition with pending writes. Each comes with the position that the last WAIT waited for, or with
    /// `None` if the client has written to the partition since.
    pub(super) fn partitions(&self) -> BTreeMap<PartitionId, Option<ChangePosition>> {
        let written = (0..).zip(&self.written_bitmap).flat_map(|(word, bits): (u16, _)| {
            let set_bits = (0..64).filter(move |bit| bits >> bit & 1 == 1);
            set_bits.map(move |bit| (PartitionId(word * 64 + bit), None))
        });
        // Newer writes come last, so that they replace a partition's older position.
        self.unreplicated.iter().map(|(id, position)| (*id, Some(*position))).chain(written).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_forwarded_write_keeps_the_epoch_of_the_first_and_needs_a_new_sequence() {
        let mut pending = PendingWrites::default();
        pending
            .keep_forwarded(PartitionId(1), ForwardedWrites { epoch: Epoch(1), sequence: Some(Sequence(7)) });
        pending.add_forwarded(PartitionId(1), Epoch(2));
        let expected = ForwardedWrites { epoch: Epoch(1), sequence: None };
        assert_eq!(pending.take_forwarded(), [(PartitionId(1), expected)].into());
    }

    #[test]
    fn partitions_are_listed_once_and_in_order() {
        let mut pending = PendingWrites::default();
        assert!(pending.partitions().is_empty());
        let position = ChangePosition { epoch: Epoch(1), sequence: Sequence(7) };
        pending.add_unreplicated(PartitionId(5), position);
        pending.add_unreplicated(PartitionId(64), position);
        for id in [16_383, 0, 64, 63, 255, 64] {
            pending.add(PartitionId(id));
        }
        let all: Vec<_> = pending.partitions().into_iter().map(|(id, position)| (id.0, position)).collect();
        assert_eq!(
            all,
            [(0, None), (5, Some(position)), (63, None), (64, None), (255, None), (16_383, None)]
        );
    }
}
