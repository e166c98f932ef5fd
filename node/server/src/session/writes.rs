//! Where a connection wrote what not every replica is known to have.

use predis_types::{Epoch, PartitionId, Sequence};
use std::collections::BTreeMap;

/// What may be waited for.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// Partitions written to since it was last looked at: a bit for each, since a connection that writes much writes
    /// everywhere.
    lately: Vec<u64>,
    /// What was looked at and found lacking somewhere.
    lacking: BTreeMap<PartitionId, (Epoch, Sequence)>,
}

impl Written {
    /// It wrote to this partition.
    pub(super) fn add(&mut self, partition: PartitionId) {
        let (word, bit) = (usize::from(partition.0 / 64), partition.0 % 64);
        if word >= self.lately.len() {
            self.lately.resize(word + 1, 0);
        }
        self.lately[word] |= 1 << bit;
    }

    /// What it wrote before this change has yet to reach some replica.
    pub(super) fn lacks(&mut self, partition: PartitionId, at: (Epoch, Sequence)) {
        self.lacking.insert(partition, at);
    }

    /// All of it, with the change up to which it has been looked at; `None` where it wrote since.
    pub(super) fn partitions(&self) -> BTreeMap<PartitionId, Option<(Epoch, Sequence)>> {
        let lately = (0..).zip(&self.lately).flat_map(|(word, bits): (u16, _)| {
            let set = (0..64).filter(move |bit| bits >> bit & 1 == 1);
            set.map(move |bit| (PartitionId(word * 64 + bit), None))
        });
        self.lacking.iter().map(|(id, at)| (*id, Some(*at))).chain(lately).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_added_is_there_once_and_in_order() {
        let mut written = Written::default();
        assert!(written.partitions().is_empty());
        let at = (Epoch(1), Sequence(7));
        written.lacks(PartitionId(5), at);
        written.lacks(PartitionId(64), at);
        let ids = [16_383, 0, 64, 63, 255, 64].map(PartitionId);
        ids.into_iter().for_each(|id| written.add(id));
        let all: Vec<_> = written.partitions().into_iter().map(|(id, at)| (id.0, at)).collect();
        assert_eq!(all, [(0, None), (5, Some(at)), (63, None), (64, None), (255, None), (16_383, None)]);
    }
}
