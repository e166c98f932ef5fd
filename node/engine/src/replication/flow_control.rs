//! Decides when a partition's writers wait for the consumers of its changes, and performs the wait.
//!
//! A write is executed first, and only its reply is delayed. The client's connection then reads no further commands, which
//! limits the rate of writes. Three mechanisms delay it:
//!
//! - A partition's throttle matches its write rate to its slowest consumer.
//! - While the in-sync replicas of all partitions together are more than a window behind, writers wait for acknowledgements, but
//!   no longer than the throttle's lowest rate allows.
//! - While the logs of all partitions together take too much memory, writers wait for their replicas' acknowledgements, and
//!   nothing is kept for replicas that have timed out.

use super::primary::Replication;
use crate::partitions::{LocalReplica, Partition, Partitions, PrimaryState};
use predis_changes::EncodedChange;
use predis_types::{PartitionId, lock};
use std::time::Duration;

/// How often a delayed writer checks whether the consumers have caught up.
const RECHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The lag of a joining replica counts this many times. It gets a page of a full sync, and joins the in-sync set, only when one
/// message brings it up to date, so its lag has to stay within a few megabytes.
const JOINING_LAG_FACTOR: usize = 8;

/// The lag of an in-sync replica is divided by this number. It only has to stay within the log.
const IN_SYNC_LAG_DIVISOR: usize = 2;

/// A partition reports its log whenever that has changed by this much, so the node's totals may be off by as much for each.
const REPORT_STEP_BYTES: usize = 16 << 10;

/// Every write to a larger log goes through flow control, because a log that has reached its limit no longer grows with the lag.
const ALWAYS_CHECKED_BYTES: usize = 2 << 20;

/// A delay that a write has incurred. Pass it to [`Replication::wait_for_consumers`] before replying.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteDelay {
    partition: PartitionId,
    /// When the throttle's delay ends at the latest, in microseconds of the monotonic clock.
    until_us: u64,
    /// When the wait for space in the window ends at the latest.
    window_until_us: u64,
}

/// Returns true if the partition has a reader, or if its log has grown. This is the only check on the usual path of a write.
#[inline]
pub(super) fn needs_flow_control(primary: &PrimaryState) -> bool {
    primary.has_readers() || primary.stream.log_bytes() > primary.flow_control_above_bytes
}

/// Returns the weighted size of the changes that the slowest consumer has yet to receive.
fn pending_bytes(primary: &PrimaryState, now_us: u64) -> usize {
    let lag = primary.stream.responsive_lag(now_us);
    let replicas = (lag.joining_bytes * JOINING_LAG_FACTOR).max(lag.in_sync_bytes / IN_SYNC_LAG_DIVISOR);
    let captures = primary.captures.iter().map(|capture| capture.backpressure_bytes());
    captures.fold(replicas.max(primary.snapshot_backlog_bytes), usize::max)
}

fn has_remote_replica(primary: &PrimaryState) -> bool {
    primary.stream.replicas().any(|replica| primary.stream.is_remote(replica))
}

impl Replication {
    /// Charges a change to the throttle. Returns the delay for its writer, if any.
    #[cold]
    pub(super) fn charge(
        &self,
        partition: PartitionId,
        primary: &mut PrimaryState,
        change: &EncodedChange<'_>,
        now_us: u64,
    ) -> Option<WriteDelay> {
        self.record_link_progress(primary, now_us);
        primary.stream.trim(now_us);
        self.report_log(primary, now_us);
        self.shed_if_full(primary, now_us);
        let mut window_until_us = 0;
        if self.exceeds_window(primary, now_us) {
            window_until_us = lock(&self.window_floor).charge_at_floor(
                change.size_bytes(),
                self.config.ack_timeout_us,
                now_us,
            );
        }
        let mut until_us = self.must_await_replicas(primary, window_until_us, now_us).then_some(now_us);
        let pending_bytes = pending_bytes(primary, now_us);
        let allowed_bytes = self.partitions.buffer_limits.queue_bytes();
        let is_throttled = pending_bytes > allowed_bytes;
        if is_throttled {
            until_us = primary
                .throttle
                .charge(change.size_bytes(), pending_bytes, allowed_bytes, now_us)
                .or(until_us);
        } else {
            primary.throttle.reset();
        }
        if is_throttled || until_us.is_some() {
            primary.flow_control_above_bytes = 0;
        }
        until_us.map(|until_us| WriteDelay { partition, until_us, window_until_us })
    }

    /// Updates a partition's part of the node's totals.
    fn report_log(&self, primary: &mut PrimaryState, now_us: u64) {
        let log_bytes = primary.stream.log_bytes();
        let lag_bytes = primary.stream.responsive_lag(now_us).in_sync_bytes;
        primary.log_usage.report(&self.log_totals, log_bytes, lag_bytes);
        // One value may be larger than the limit of all logs. It must not cost the replicas in other regions a full sync.
        let largest_bytes = primary.stream.largest_entry_bytes();
        let is_exempt =
            largest_bytes > self.partitions.buffer_limits.all_logs_bytes() / 4 && has_remote_replica(primary);
        primary.log_usage.exempt(if is_exempt { largest_bytes } else { 0 });
        primary.flow_control_above_bytes = (log_bytes + REPORT_STEP_BYTES).min(ALWAYS_CHECKED_BYTES);
    }

    /// Updates the node's totals if they may overstate a partition's log. Call it after the log may have been trimmed.
    #[inline]
    pub(super) fn report_shrunk_log(&self, primary: &mut PrimaryState, now_us: u64) {
        // A write cannot shed its own change. Once the nearby replicas have it, no timeout would free it either.
        let must_shed = self.are_logs_full() && has_remote_replica(primary);
        if must_shed || primary.log_usage.has_lag_or_exceeds(primary.stream.log_bytes() + REPORT_STEP_BYTES) {
            // The next check is never postponed. Otherwise frequent replies would let a log grow without one.
            let due_bytes = primary.flow_control_above_bytes;
            self.report_log(primary, now_us);
            if must_shed {
                self.shed_if_full(primary, now_us);
            }
            primary.flow_control_above_bytes = primary.flow_control_above_bytes.min(due_bytes);
        }
    }

    fn are_logs_full(&self) -> bool {
        self.log_totals.log_bytes() > self.partitions.buffer_limits.all_logs_bytes()
    }

    /// Gives up a partition's absent replicas if the node's logs exceed their limit.
    fn shed_if_full(&self, primary: &mut PrimaryState, now_us: u64) {
        if !self.are_logs_full() {
            return;
        }
        // A replica that is receiving a large value only seems to be absent. A transfer to another region can take minutes, so
        // the limit stays in force during it.
        for queue in primary.queues.iter().filter(|queue| queue.is_timeout_suspended(now_us)) {
            if !primary.stream.is_remote(queue.to) {
                return;
            }
            primary.stream.restart_ack_timer(queue.to, now_us);
        }
        // The backlog may be for a region that has long returned. Its unsent changes are given up only if that is not enough.
        if primary.backlog_until_us.take().is_some() && has_remote_replica(primary) {
            primary.stream.keep_backlog(0, now_us);
            self.report_log(primary, now_us);
            if !self.are_logs_full() {
                return;
            }
        }
        primary.stream.shed(now_us);
        self.report_log(primary, now_us);
    }

    /// Returns true if the in-sync replicas are too far behind, and an acknowledgement for this partition would help.
    fn exceeds_window(&self, primary: &PrimaryState, now_us: u64) -> bool {
        self.log_totals.lag_bytes() > self.partitions.buffer_limits.window_bytes()
            && primary.stream.responsive_lag(now_us).in_sync_bytes > 0
    }

    /// Returns true if a writer has to wait for an acknowledgement, because the window or the node's logs are full.
    fn must_await_replicas(&self, primary: &PrimaryState, window_until_us: u64, now_us: u64) -> bool {
        now_us < window_until_us && self.exceeds_window(primary, now_us)
            || self.are_logs_full() && primary.stream.awaits_replica(now_us)
    }

    /// Waits while [`Replication::must_await_replicas`] holds for a partition, but no longer than a replica's timeout.
    async fn await_replicas(&self, partition: &Partition, window_until_us: u64) {
        let deadline_us = self.partitions.clock.mono_us() + self.config.ack_timeout_us;
        loop {
            let reply = self.next_reply();
            let now_us = self.partitions.clock.mono_us();
            let must_wait =
                partition.lock().replica.as_mut().and_then(LocalReplica::as_primary_mut).is_some_and(
                    |primary| {
                        self.record_link_progress(primary, now_us);
                        self.must_await_replicas(primary, window_until_us, now_us)
                    },
                );
            if !must_wait || now_us >= deadline_us {
                return;
            }
            self.request_flush();
            let _ = tokio::time::timeout(RECHECK_INTERVAL, reply).await;
        }
    }

    /// Returns a delay that lasts for as long as the append-only log is too far behind, if it is.
    pub(crate) fn delay_for_disk(&self, partition: PartitionId) -> Option<WriteDelay> {
        let log = &self.partitions.log;
        (log.delays_writers() || log.is_unwritable()).then_some(WriteDelay {
            partition,
            until_us: 0,
            window_until_us: 0,
        })
    }

    /// Waits until a writer's delay has passed, or until the partition's consumers have caught up or gone away.
    pub(crate) async fn wait_for_consumers(&self, delay: WriteDelay) {
        let Partitions { log, lease, .. } = &*self.partitions;
        // Without a lease, or with an unwritable log, the reply is suppressed anyway.
        let is_over = || !log.delays_writers() || log.is_unwritable();
        while !is_over() && !lease.is_lost() {
            lease.wait_for_change_or(lease.status(), log.wait_until(is_over)).await;
        }
        let Some(partition) = self.partitions.get(delay.partition) else { return };
        self.await_replicas(partition, delay.window_until_us).await;
        let mut remaining =
            Duration::from_micros(delay.until_us.saturating_sub(self.partitions.clock.mono_us()));
        while !remaining.is_zero() {
            let pause = remaining.min(RECHECK_INTERVAL);
            tokio::time::sleep(pause).await;
            remaining -= pause;
            let mut locked = partition.lock();
            let Some(primary) = locked.replica.as_mut().and_then(LocalReplica::as_primary_mut) else {
                return;
            };
            let now_us = self.partitions.clock.mono_us();
            self.record_link_progress(primary, now_us);
            if pending_bytes(primary, now_us) <= self.partitions.buffer_limits.queue_bytes() {
                primary.throttle.reset();
                return;
            }
        }
    }
}
