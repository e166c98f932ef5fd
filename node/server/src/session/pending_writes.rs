//! The partitions in which a client's writes are not known to have reached every replica. WAIT waits for these.

use predis_engine::ChangePosition;
use predis_types::PartitionId;
use std::collections::BTreeMap;

/// The writes of one client that the next WAIT must cover.
#[derive(Debug, Default)]
pub(super) struct PendingWrites {
    /// The partitions written to since the last WAIT. This is a bitmap, because a busy client writes to most partitions.
    written_bitmap: Vec<u64>,
    /// The positions that some replica had not reached when the last WAIT ended.
    unreplicated: BTreeMap<PartitionId, ChangePosition>,
}

impl PendingWrites {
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
    use predis_types::{Epoch, Sequence};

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
