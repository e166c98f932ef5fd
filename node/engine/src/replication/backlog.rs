//! The replication backlog: changes that a primary keeps for a while after a replica has dropped out, so that the replica can
//! catch up without a full sync.
//!
//! The backlogs have one budget for the whole node, all of which a single busy partition may use. The part of it that is unused
//! also lets logs grow for replicas that are behind but have not dropped out yet. Apart from that, every replica keeps a short
//! *history* of changes that all replicas have, which bridges a change of primary.

use super::primary::Replication;
use crate::partitions::{LocalReplica, Partition, PrimaryState, ReplicaRole};
use std::{
    cmp::Reverse,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

/// How long a backlog is kept, in microseconds.
const RETENTION_US: u64 = 30_000_000;

/// The same for a replica in another region. Links stay down for longer than nodes do, and a full sync over one is expensive.
const REMOTE_RETENTION_US: u64 = 600_000_000;

/// The node's unused backlog budget lets a log grow to at most this multiple of its configured limit.
const MAX_LOG_GROWTH: usize = 4;

/// Determines when backlogs are kept, and how large they may be.
pub(super) struct BacklogLimits {
    /// A partition with fewer in-sync replicas than this, including its primary, is missing a replica.
    replication_factor: AtomicUsize,
    /// The longest history of one partition, however large the memory budget is.
    max_history_bytes: usize,
    /// The part of the backlog budget that no partition's log used when they were last measured.
    unused_bytes: AtomicUsize,
}

impl BacklogLimits {
    pub(super) fn new(max_history_bytes: usize) -> BacklogLimits {
        BacklogLimits { replication_factor: 1.into(), max_history_bytes, unused_bytes: 0.into() }
    }
}

/// The size and deadline of one partition's backlog.
struct Backlog<'a> {
    partition: &'a Partition,
    bytes: usize,
    until_us: u64,
}

impl Replication {
    /// Sets the number of replicas, including the primary, that a partition has when none is missing.
    pub fn set_replication_factor(&self, replicas: usize) {
        self.backlog.replication_factor.store(replicas, Relaxed);
    }

    /// Starts or extends a backlog if the partition is missing a replica. Call it after a replica may have dropped out.
    pub(crate) fn start_backlog(&self, primary: &mut PrimaryState) {
        let now_us = self.partitions.clock.mono_us();
        if primary.stream.members().in_sync.len() < self.backlog.replication_factor.load(Relaxed) {
            primary.backlog_until_us = primary.backlog_until_us.max(Some(now_us + RETENTION_US));
        }
        // A single partition may use the whole limit. Flow control and `trim_backlogs` enforce the limit across partitions.
        let limit_bytes =
            primary.backlog_until_us.map_or(0, |_| self.partitions.buffer_limits.backlog_bytes());
        self.allow_log_growth(primary);
        primary.stream.keep_backlog(limit_bytes, now_us);
    }

    /// Starts or extends a backlog for an asynchronous replica that has dropped out.
    pub(crate) fn start_remote_backlog(&self, primary: &mut PrimaryState) {
        primary.backlog_until_us = Some(self.partitions.clock.mono_us() + REMOTE_RETENTION_US);
        self.start_backlog(primary);
    }

    /// Lets a partition's log grow by the unused part of the node's budget.
    fn allow_log_growth(&self, primary: &mut PrimaryState) {
        let bytes = primary.stream.log_bytes() + self.backlog.unused_bytes.load(Relaxed);
        let limit_bytes = self
            .partitions
            .buffer_limits
            .backlog_bytes()
            .min(self.config.max_bytes.saturating_mul(MAX_LOG_GROWTH));
        primary.stream.allow_log_bytes(bytes.min(limit_bytes));
    }

    /// Fits a replica's history to the node's budget and to the size of its keys.
    fn resize_history(&self, replica: &mut LocalReplica, now_us: u64) {
        let key_bytes = replica.recent_key_bytes();
        let share_bytes =
            self.partitions.buffer_limits.history_bytes(self.partitions.all().len(), key_bytes as usize);
        let bytes = share_bytes.min(self.backlog.max_history_bytes);
        match &mut replica.role {
            ReplicaRole::Primary(primary) => {
                self.record_link_progress(primary, now_us);
                primary.stream.keep_history(bytes, now_us);
            }
            ReplicaRole::Replica(state) => state.stream.keep_history(bytes),
        }
    }

    /// Sizes the buffers and histories for `memory_bytes`, the node's memory budget. Then releases expired backlogs, and the
    /// largest ones until the rest fit.
    pub fn trim_backlogs(&self, memory_bytes: Option<u64>) {
        self.partitions.size_buffers(memory_bytes);
        let limit_bytes = self.partitions.buffer_limits.backlog_bytes();
        let now_us = self.partitions.clock.mono_us();
        let mut backlogs = Vec::new();
        let mut all_logs_bytes = 0;
        for partition in self.partitions.all() {
            let Some(mut locked) = partition.lock_unless_busy() else { continue };
            let Some(replica) = &mut locked.replica else { continue };
            self.resize_history(replica, now_us);
            let Some(primary) = replica.as_primary_mut() else { continue };
            self.report_shrunk_log(primary, now_us);
            self.allow_log_growth(primary);
            let bytes = primary.stream.log_bytes();
            all_logs_bytes += bytes;
            backlogs.extend(primary.backlog_until_us.map(|until_us| Backlog { partition, bytes, until_us }));
        }
        self.backlog.unused_bytes.store(limit_bytes.saturating_sub(all_logs_bytes), Relaxed);
        backlogs.sort_by_key(|backlog| Reverse(backlog.bytes));
        let mut total_bytes: usize = backlogs.iter().map(|backlog| backlog.bytes).sum();
        for Backlog { partition, bytes, until_us } in backlogs {
            if (total_bytes > limit_bytes || now_us >= until_us)
                && let Some(primary) =
                    partition.lock().replica.as_mut().and_then(LocalReplica::as_primary_mut)
            {
                primary.backlog_until_us = None;
                primary.stream.keep_backlog(0, now_us);
                self.report_shrunk_log(primary, now_us);
                total_bytes -= bytes;
            }
        }
    }
}
