//! Decides what one wait asks the primaries and when, and collects their replies. The caller sends the polls.

use super::Holders;
use predis_router::Topology;
use predis_types::{Epoch, NodeId, PartitionId, Sequence};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::Instant;

/// The pause after each of the first polls, in milliseconds. The last one applies from then on. Replication usually takes about
/// as long as a poll, so the first polls follow each other at once.
const POLL_PAUSES_MS: [u64; 9] = [0, 0, 1, 1, 2, 4, 8, 16, 32];

/// The writes that one client has sent to the primary of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Writes {
    /// The earliest epoch in which the first of the writes can have been executed. A primary in a later epoch may not have them.
    pub epoch: Epoch,
    /// A change that is not before the last of the writes, once the primary has named one.
    pub sequence: Option<Sequence>,
}

/// What one wait knows about the writes in one partition.
struct Progress {
    writes: Writes,
    holders: Option<Holders>,
}

/// The state of one wait for writes on other nodes.
pub struct Poller {
    partitions: BTreeMap<PartitionId, Progress>,
    polls: usize,
    next_poll_at: Instant,
}

impl Poller {
    /// Begins a wait for these writes.
    pub fn new(writes: BTreeMap<PartitionId, Writes>) -> Poller {
        let holders = Some(Holders::default());
        let partitions = writes.into_iter().map(|(id, writes)| (id, Progress { writes, holders })).collect();
        Poller { partitions, polls: 0, next_poll_at: Instant::now() }
    }

    /// Returns the nodes that are known to have the writes of each partition, in ascending order of partitions.
    pub fn holders(&self) -> impl Iterator<Item = Option<Holders>> {
        self.partitions.values().map(|progress| progress.holders)
    }

    /// Returns true if it is time for a poll.
    pub fn is_due(&self) -> bool {
        !self.partitions.is_empty() && Instant::now() >= self.next_poll_at
    }

    /// Resolves when the next poll is due, and never if there are no writes.
    pub async fn next_poll(&self) {
        if self.partitions.is_empty() {
            std::future::pending::<()>().await;
        }
        if Instant::now() < self.next_poll_at {
            tokio::time::sleep_until(self.next_poll_at).await;
        }
    }

    /// Returns what to ask each primary, and marks the partitions that have moved.
    pub fn queries(&mut self, topology: &Topology) -> BTreeMap<NodeId, Vec<(PartitionId, Writes)>> {
        let mut queries: BTreeMap<NodeId, Vec<_>> = BTreeMap::new();
        for (id, progress) in &mut self.partitions {
            let owner = topology.owner(*id).filter(|owner| owner.write_epoch() == progress.writes.epoch);
            match owner.map(|owner| owner.primary) {
                Some(Some(primary)) => queries.entry(primary).or_default().push((*id, progress.writes)),
                // The writes have waited for a primary, which this topology does not show yet.
                Some(None) => {}
                None => progress.holders = None,
            }
        }
        queries
    }

    /// Records a primary's reply to one of the [`Poller::queries`]. Returns false if the reply does not fit the query.
    pub fn record(&mut self, query: &[(PartitionId, Writes)], counts: &[u64]) -> bool {
        if counts.len() != 3 * query.len() {
            return false;
        }
        for ((id, _), counts) in query.iter().zip(counts.as_chunks().0) {
            let Some(progress) = self.partitions.get_mut(id) else { continue };
            progress.holders = Holders::from_counts(counts);
            progress.writes.sequence = Some(Sequence(counts[1]));
        }
        true
    }

    /// Ends a poll, and sets the time of the next one.
    pub fn schedule_next(&mut self) {
        let pause_ms = POLL_PAUSES_MS[self.polls.min(POLL_PAUSES_MS.len() - 1)];
        self.polls += 1;
        self.next_poll_at = Instant::now() + Duration::from_millis(pause_ms);
    }

    /// Returns the writes that some node still lacks, for the next wait.
    pub fn unconfirmed(&self) -> BTreeMap<PartitionId, Writes> {
        let kept = self.partitions.iter().filter(|(_, progress)| Holders::is_unconfirmed(progress.holders));
        kept.map(|(id, progress)| (*id, progress.writes)).collect()
    }
}
