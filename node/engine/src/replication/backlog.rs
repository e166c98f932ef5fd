//! The replication backlog: changes that a primary keeps for a while after a replica has dropped out, so that the replica can
//! catch up without a full sync.
//!
//! The backlogs have one budget for the whole node, all of which a single busy partition may use. The part of it that is unused
//! also lets logs grow for replicas that are behind but have not dropped out yet.

use super::primary::Replication;
use crate::partitions::{LocalReplica, Partition, PrimaryState};
use std::{
    cmp::Reverse,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

/// How long a backlog is kept, in microseconds.
const RETENTION_US: u64 = 30_000_000;

/// Together, a node's backlogs may use an eighth of its memory budget, but no less than this.
const MIN_TOTAL_BYTES: u64 = 4 << 20;

/// The most that a node's backlogs may use together. This is also the limit on a node without a memory budget.
const MAX_TOTAL_BYTES: u64 = 256 << 20;

/// The node's unused backlog budget lets a log grow to at most this multiple of its configured limit.
const MAX_LOG_GROWTH: usize = 4;

/// Determines when backlogs are kept, and how large they may be.
pub(super) struct BacklogLimits {
    /// A partition with fewer in-sync replicas than this, including its primary, is missing a replica.
    replication_factor: AtomicUsize,
    /// The size limit for the backlogs of all partitions together.
    total_bytes: AtomicUsize,
    /// The part of `total_bytes` that no partition's log used when they were last measured.
    unused_bytes: AtomicUsize,
}

impl Default for BacklogLimits {
    fn default() -> BacklogLimits {
        BacklogLimits {
            replication_factor: 1.into(),
            total_bytes: (MIN_TOTAL_BYTES as usize).into(),
            unused_bytes: 0.into(),
        }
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
            primary.backlog_until_us = Some(now_us + RETENTION_US);
        }
        // A single partition may use the whole limit. `trim_backlogs` enforces the limit across partitions.
        let limit_bytes = primary.backlog_until_us.map_or(0, |_| self.backlog.total_bytes.load(Relaxed));
        self.allow_log_growth(primary);
        primary.stream.keep_backlog(limit_bytes, now_us);
    }

    /// Lets a partition's log grow by the unused part of the node's budget.
    fn allow_log_growth(&self, primary: &mut PrimaryState) {
        let bytes = primary.stream.log_bytes() + self.backlog.unused_bytes.load(Relaxed);
        let limit_bytes =
            self.backlog.total_bytes.load(Relaxed).min(self.config.most_bytes.saturating_mul(MAX_LOG_GROWTH));
        primary.stream.allow_log_bytes(bytes.min(limit_bytes));
    }

    /// Releases expired backlogs, and releases the largest backlogs until the rest fit into their share of `memory_bytes`,
    /// the node's memory budget.
    pub fn trim_backlogs(&self, memory_bytes: Option<u64>) {
        let share = |budget: u64| (budget / 8).clamp(MIN_TOTAL_BYTES, MAX_TOTAL_BYTES);
        let limit_bytes = memory_bytes.map_or(MAX_TOTAL_BYTES, share) as usize;
        self.backlog.total_bytes.store(limit_bytes, Relaxed);
        let now_us = self.partitions.clock.mono_us();
        let mut backlogs = Vec::new();
        let mut all_logs_bytes = 0;
        for partition in self.partitions.all() {
            let Some(mut locked) = partition.lock_unless_busy() else { continue };
            let Some(primary) = locked.replica.as_mut().and_then(LocalReplica::as_primary_mut) else {
                continue;
            };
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
                total_bytes -= bytes;
            }
        }
    }
}
