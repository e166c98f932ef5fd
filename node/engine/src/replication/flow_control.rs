//! Decides when a partition's writers wait for the consumers of its changes, and performs the wait.
//!
//! A write is executed first, and only its reply is delayed. The client's connection then reads no further commands, which
//! limits the rate of writes. [`WriteThrottle`] computes the delays.

use super::primary::Replication;
use crate::partitions::{LocalReplica, Partitions, PrimaryState, WriteThrottle};
use predis_changes::Written;
use predis_types::PartitionId;
use std::time::Duration;

/// How often a delayed writer checks whether the consumers have caught up.
const RECHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The lag of a joining replica counts this many times. It gets a page of a full sync, and joins the in-sync set, only when one
/// message brings it up to date, so its lag has to stay within a few megabytes.
const JOINING_LAG_FACTOR: usize = 8;

/// The lag of an in-sync replica is divided by this number. It only has to stay within the log.
const IN_SYNC_LAG_DIVISOR: usize = 2;

/// A delay that a write has incurred. Pass it to [`Replication::wait_for_consumers`] before replying.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteDelay {
    partition: PartitionId,
    /// When the delay ends at the latest, in microseconds of the monotonic clock.
    until_us: u64,
}

/// Returns true if the partition has a reader, or if a replica may be far behind. This is the only check on the usual path of a write.
#[inline]
pub(super) fn needs_flow_control(primary: &PrimaryState) -> bool {
    !primary.captures.is_empty() || WriteThrottle::applies(primary.stream.log_bytes() * JOINING_LAG_FACTOR)
}

/// Returns the weighted size of the changes that the slowest consumer has yet to receive.
fn pending_bytes(primary: &PrimaryState, now_us: u64) -> usize {
    let lag = primary.stream.responsive_lag(now_us);
    let replicas = (lag.joining_bytes * JOINING_LAG_FACTOR).max(lag.in_sync_bytes / IN_SYNC_LAG_DIVISOR);
    primary.captures.iter().map(|capture| capture.backpressure_bytes()).fold(replicas, usize::max)
}

impl Replication {
    /// Passes a change to the partition's readers, and charges it to the throttle. Returns the delay for its writer, if any.
    #[cold]
    pub(super) fn capture_and_charge(
        &self,
        partition: PartitionId,
        primary: &mut PrimaryState,
        change: &Written<'_>,
        now_us: u64,
    ) -> Option<WriteDelay> {
        primary.captures.iter_mut().for_each(|capture| capture.add(change));
        let pending_bytes = pending_bytes(primary, now_us);
        if !WriteThrottle::applies(pending_bytes) {
            primary.throttle.reset();
            return None;
        }
        let until_us = primary.throttle.charge(change.size_bytes(), pending_bytes, now_us)?;
        Some(WriteDelay { partition, until_us })
    }

    /// Returns a delay that lasts for as long as the append-only log is too far behind, if it is.
    pub(super) fn delay_for_disk(&self, partition: PartitionId) -> Option<WriteDelay> {
        self.partitions.log.is_congested().then_some(WriteDelay { partition, until_us: 0 })
    }

    /// Waits until a writer's delay has passed, or until the partition's consumers have caught up or gone away.
    pub(crate) async fn wait_for_consumers(&self, delay: WriteDelay) {
        let Partitions { log, lease, .. } = &*self.partitions;
        // Without a lease the reply is suppressed anyway, and an unwritable log rejects further writes.
        while log.is_congested() && lease.is_valid() && !log.is_unwritable() {
            let _ = tokio::time::timeout(lease.remaining(), log.wait_until(|| !log.is_congested())).await;
        }
        let Some(partition) = self.partitions.get(delay.partition) else { return };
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
            if !WriteThrottle::applies(pending_bytes(primary, self.partitions.clock.mono_us())) {
                primary.throttle.reset();
                return;
            }
        }
    }
}
