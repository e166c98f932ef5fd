//! Chooses between a heartbeat for each partition and one keepalive for all of them.
//!
//! A *quiet period* lasts while this node holds its lease, and nothing happens to the partitions that it replicates to one node.
//!
//! ```text
//! a heartbeat for each partition, with the period's id -> the replica has everything, and accepts the period
//! a keepalive, with only that id                       -> those heartbeats are still accurate
//! ```
//! A replica of an older release accepts no period, and so keeps getting heartbeats.

use super::{messages::PartitionUpdate, primary::Replication};
use crate::partitions::ReplicationQueue;
use predis_types::PartitionId;

/// Each partition gets a heartbeat at least this often, in microseconds, because only those make a replica report its state.
const FULL_ROUND_INTERVAL_US: u64 = 5_000_000;

/// What a replica gets when its heartbeats are due.
#[derive(Debug, PartialEq, Eq)]
pub enum HeartbeatRound {
    /// A message without parts.
    Keepalive,
    /// A part for each of these partitions.
    Full(Vec<PartitionId>),
}

/// The primary's state of the quiet period with one replica.
#[derive(Debug, Default)]
pub struct Heartbeats {
    /// The id of the period, or 0 before the first.
    period: u64,
    is_accepted: bool,
    /// Whether the replica was about to join an in-sync set at the last full round. It joins only by acknowledging parts.
    is_joining: bool,
    last_full_round_us: u64,
}

impl Heartbeats {
    /// Plans a round. Handle no reply between this call and encoding the request, or the replica would underestimate its
    /// staleness.
    pub fn next_round(&mut self, replication: &Replication, queue: &ReplicationQueue) -> HeartbeatRound {
        let partitions = &replication.partitions;
        let now_us = partitions.clock.mono_us();
        let lease_valid = partitions.lease.is_valid();
        if queue.take_activity() || !lease_valid || self.period == 0 {
            // The clock keeps the ids increasing if another sender takes over for the same replica.
            self.period = now_us.max(self.period + 1);
            self.is_accepted = false;
        }
        if self.is_accepted && now_us < self.last_full_round_us + FULL_ROUND_INTERVAL_US {
            return HeartbeatRound::Keepalive;
        }

        self.last_full_round_us = now_us;
        self.is_joining = false;
        let mut replicated = Vec::new();
        for partition in partitions.all() {
            if let Some(primary) = partition.lock().primary()
                && primary.queues.iter().any(|attached| attached.to == queue.to)
            {
                let members = primary.stream.members();
                self.is_joining |=
                    !members.in_sync.contains(&queue.to) && !members.asynchronous.contains(&queue.to);
                replicated.push(partition.id);
            }
        }
        HeartbeatRound::Full(replicated)
    }

    /// Returns the id of the quiet period, if the message that was built for the latest `round` may carry it.
    pub fn period_for(&self, round: &HeartbeatRound, updates: &[PartitionUpdate]) -> Option<u64> {
        let is_quiet = match round {
            HeartbeatRound::Keepalive => updates.is_empty(),
            HeartbeatRound::Full(partitions) => {
                !self.is_joining
                    && !updates.is_empty()
                    && updates.len() == partitions.len()
                    && updates.iter().all(|update| update.is_heartbeat && update.primary_was_serving)
            }
        };
        is_quiet.then_some(self.period)
    }

    /// Records which period a reply has accepted, if any.
    pub fn record_reply(&mut self, period: Option<u64>) {
        self.is_accepted = period == Some(self.period);
    }
}
