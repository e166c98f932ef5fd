//! Orders the partitions for the next message to a replica.
//!
//! A message may be too small for all partitions that have changes, so they are served round-robin and none starves.

use predis_types::PartitionId;
use std::collections::BTreeSet;

/// The round-robin state for one replica.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The partitions whose heartbeat has not been sent yet.
    heartbeats: BTreeSet<PartitionId>,
    /// The first partition that did not fit into the last message. The next message starts with it.
    resume_at: PartitionId,
}

impl Schedule {
    /// Schedules a heartbeat for each partition, so that it is sent even if it has no changes.
    pub(super) fn queue_heartbeats(&mut self, partitions: &[PartitionId]) {
        self.heartbeats.extend(partitions);
    }

    /// Returns the `changed` partitions and those with a pending heartbeat in sending order, each with whether it needs a
    /// heartbeat.
    pub(super) fn due(&self, mut changed: Vec<PartitionId>) -> Vec<(PartitionId, bool)> {
        changed.extend(&self.heartbeats);
        changed.sort_unstable();
        changed.dedup();
        let (before, after) = changed.split_at(changed.partition_point(|id| *id < self.resume_at));
        after.iter().chain(before).map(|id| (*id, self.heartbeats.contains(id))).collect()
    }

    /// Records that the first `count` entries of `due` fit into the message.
    pub(super) fn mark_sent(&mut self, due: &[(PartitionId, bool)], count: usize) {
        for (id, _) in due.iter().take(count) {
            self.heartbeats.remove(id);
        }
        self.resume_at = due.get(count).map_or(PartitionId(0), |(id, _)| *id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: impl IntoIterator<Item = u16>) -> Vec<PartitionId> {
        ids.into_iter().map(PartitionId).collect()
    }

    #[test]
    fn skipped_partitions_come_first_and_all_get_a_heartbeat() {
        let mut schedule = Schedule::default();
        schedule.queue_heartbeats(&ids(0..10));
        let mut sent = Vec::new();
        // Partition 2 always has more changes than fit into a message.
        for _ in 0..6 {
            let due = schedule.due(ids([2]));
            let count = due.iter().position(|(id, _)| id.0 == 2).map_or(due.len(), |at| at + 1).min(4);
            sent.push(
                due[..count].iter().map(|(id, is_heartbeat)| (id.0, *is_heartbeat)).collect::<Vec<_>>(),
            );
            schedule.mark_sent(&due, count);
        }
        let heartbeats = |ids: std::ops::Range<u16>| ids.map(|id| (id, true)).collect::<Vec<_>>();
        assert_eq!(
            sent[..3],
            [heartbeats(0..3), heartbeats(3..7), [heartbeats(7..10), vec![(2, false)]].concat()]
        );
        assert!(
            sent[3..].iter().all(|message| *message == [(2, false)]),
            "no other partition is due: {sent:?}"
        );
    }
}
