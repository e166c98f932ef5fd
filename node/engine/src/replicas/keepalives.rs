//! The replica's side of quiet periods, which [`Heartbeats`](crate::Heartbeats) describes.
//!
//! This node's replicas that have the same primary share the time of its last keepalive, so a keepalive locks no partition.

use super::Replicas;
use crate::partitions::{Admission, KeepaliveTime, LocalReplica};
use crate::replication::ChangePosition;
use predis_replica::may_replicate;
use predis_types::{Incarnation, PartitionId, Replica, lock};

/// The latest quiet period of one primary.
#[derive(Default)]
pub(super) struct QuietPeriod {
    id: Option<(Incarnation, u64)>,
    time: KeepaliveTime,
    /// Whether this node had an append-only log. If that changes, the primary needs new acknowledgements for `WAITAOF`.
    was_logging: bool,
}

impl Replicas {
    /// Lets the keepalives of a quiet period bound the staleness of replicas. `heartbeats` has the primary's last change of each
    /// partition, and `was_logging` says whether the acknowledgements reported fsyncs. Returns false unless all of those changes
    /// have been applied here.
    pub fn accept_quiet_period(
        &self,
        from: Replica,
        period: u64,
        heartbeats: &[(PartitionId, ChangePosition)],
        was_logging: bool,
    ) -> bool {
        let id = Some((from.incarnation, period));
        let mut periods = lock(&self.quiet_periods);
        let latest = periods.entry(from.node).or_default();
        if id < latest.id {
            return false;
        }
        if id > latest.id {
            *latest = QuietPeriod { id, ..QuietPeriod::default() };
        }
        latest.was_logging = was_logging;
        let time = latest.time.clone();
        drop(periods);
        heartbeats.iter().all(|(partition, last)| self.follow_keepalives(from, *partition, *last, &time))
    }

    /// Makes one replica share `time`. Returns false if it is not at the primary's `last` change.
    fn follow_keepalives(
        &self,
        from: Replica,
        id: PartitionId,
        last: ChangePosition,
        time: &KeepaliveTime,
    ) -> bool {
        let Some(partition) = self.partitions.get(id) else { return false };
        let mut locked = partition.lock();
        let owner = locked.owner;
        let Some(state) = locked.replica.as_mut().and_then(LocalReplica::as_replica_mut) else {
            return false;
        };
        let is_current = may_replicate(&owner, from, last.epoch)
            && state.admission == Admission::Done
            && state.stream.applied() == last.sequence
            && state.freshness.get().is_clean(&state.stream);
        if is_current {
            state.freshness.follow(time.clone());
        }
        is_current
    }

    /// Records that a quiet period has lasted beyond `created_after_us` on this node's clock. Returns false if the primary has
    /// to send heartbeats again.
    pub fn receive_keepalive(&self, from: Replica, period: u64, created_after_us: u64) -> bool {
        let periods = lock(&self.quiet_periods);
        let id = Some((from.incarnation, period));
        let Some(latest) = periods.get(&from.node).filter(|latest| latest.id == id) else { return false };
        latest.time.advance(created_after_us);
        latest.was_logging == self.partitions.log.is_active()
    }
}
