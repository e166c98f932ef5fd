//! The replication backlog: changes that a primary keeps for a while after a replica has dropped out, so that the replica can
//! catch up without a full sync.

use super::tell::Replication;
use crate::partitions::{LocalReplica, Partition, PrimaryState};
use std::{
    cmp::Reverse,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

/// How long a backlog is kept, in microseconds.
const KEPT_US: u64 = 30_000_000;

/// The backlogs of a node take an eighth of its memory budget together, within these bounds.
const MIN_BYTES: u64 = 4 << 20;
const MAX_BYTES: u64 = 256 << 20;

/// When backlogs are kept, and how large they may be.
pub(super) struct BacklogLimits {
    /// A partition with fewer replicas in sync than this is missing one.
    replication_factor: AtomicUsize,
    /// For all partitions together.
    total_bytes: AtomicUsize,
}

impl Default for BacklogLimits {
    fn default() -> BacklogLimits {
        BacklogLimits { replication_factor: 1.into(), total_bytes: (MIN_BYTES as usize).into() }
    }
}

impl Replication {
    /// Sets how many replicas a partition has when none is missing, its primary included.
    pub fn set_replication_factor(&self, replicas: usize) {
        self.backlog.replication_factor.store(replicas, Relaxed);
    }

    /// Starts a backlog if the partition is missing a replica. Call it after a replica may have dropped out.
    pub(crate) fn start_backlog(&self, leading: &mut PrimaryState) {
        let now_us = self.partitions.clock.mono_us();
        let is_missing = leading.lead.members().in_sync.len() < self.backlog.replication_factor.load(Relaxed);
        leading.backlog_until_us = is_missing.then_some(now_us + KEPT_US).or(leading.backlog_until_us);
        let bytes = leading.backlog_until_us.map_or(0, |_| self.backlog.total_bytes.load(Relaxed));
        leading.lead.keep_backlog(bytes, now_us);
    }

    /// Releases the backlogs whose time is over, and then the largest ones until the rest fit into their share of
    /// `memory_bytes`, the node's budget.
    pub fn trim_backlogs(&self, memory_bytes: Option<u64>) {
        let limit = memory_bytes.map_or(MAX_BYTES, |bytes| (bytes / 8).clamp(MIN_BYTES, MAX_BYTES)) as usize;
        self.backlog.total_bytes.store(limit, Relaxed);
        let now_us = self.partitions.clock.mono_us();
        let measure = |partition: &Partition| {
            let guarded = partition.lock_unless_busy()?;
            let leading = guarded.primary()?;
            Some((leading.lead.log_bytes(), leading.backlog_until_us?))
        };
        let all = self.partitions.all().iter();
        let mut backlogs: Vec<_> =
            all.filter_map(|partition| Some((partition, measure(partition)?))).collect();
        backlogs.sort_by_key(|(_, (bytes, _))| Reverse(*bytes));
        let mut total: usize = backlogs.iter().map(|(_, (bytes, _))| bytes).sum();
        for (partition, (bytes, until_us)) in backlogs {
            if (total > limit || now_us >= until_us)
                && let Some(leading) = partition.lock().replica.as_mut().and_then(LocalReplica::leading_mut)
            {
                leading.backlog_until_us = None;
                leading.lead.keep_backlog(0, now_us);
                total -= bytes;
            }
        }
    }
}
