//! Of which partitions a replica is told next, in which order: so that every one of them has its turn.
//!
//! Messages have room for some partitions only. Does not know what there is to tell, nor how much room there is.

use predis_types::PartitionId;
use std::collections::BTreeSet;

/// What is to be told to one replica.
#[derive(Debug, Default)]
pub(super) struct Agenda {
    /// Of these it is still to be told in this beat, whether anything is new or not.
    beats: BTreeSet<PartitionId>,
    /// The first that the last message had no room for: the next one begins there.
    from: PartitionId,
}

impl Agenda {
    /// The replica is to be told of all these, whether anything is new or not.
    pub(super) fn beat(&mut self, partitions: Vec<PartitionId>) {
        self.beats.extend(partitions);
    }

    /// Those to tell of now, where something may be new in `news`, and whether also if nothing is.
    pub(super) fn due(&self, mut news: Vec<PartitionId>) -> Vec<(PartitionId, bool)> {
        news.extend(&self.beats);
        news.sort_unstable();
        news.dedup();
        let (before, after) = news.split_at(news.partition_point(|id| *id < self.from));
        after.iter().chain(before).map(|id| (*id, self.beats.contains(id))).collect()
    }

    /// Of those due there was room for the first `count`.
    pub(super) fn told(&mut self, due: &[(PartitionId, bool)], count: usize) {
        for (id, _) in due.iter().take(count) {
            self.beats.remove(id);
        }
        self.from = due.get(count).map_or(PartitionId(0), |(id, _)| *id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: impl IntoIterator<Item = u16>) -> Vec<PartitionId> {
        ids.into_iter().map(PartitionId).collect()
    }

    #[test]
    fn whoever_did_not_fit_comes_first_and_a_beat_reaches_everybody() {
        let mut agenda = Agenda::default();
        agenda.beat(ids(0..10));
        let mut told = Vec::new();
        // Partition 2 always has more to tell than there is room for.
        for _ in 0..6 {
            let due = agenda.due(ids([2]));
            let count = due.iter().position(|(id, _)| id.0 == 2).map_or(due.len(), |at| at + 1).min(4);
            told.push(due[..count].iter().map(|(id, beat)| (id.0, *beat)).collect::<Vec<_>>());
            agenda.told(&due, count);
        }
        let beats = |ids: std::ops::Range<u16>| ids.map(|id| (id, true)).collect::<Vec<_>>();
        assert_eq!(told[..3], [beats(0..3), beats(3..7), [beats(7..10), vec![(2, false)]].concat()]);
        assert!(told[3..].iter().all(|told| *told == [(2, false)]), "nobody else is due: {told:?}");
    }
}
