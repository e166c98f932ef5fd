//! The reply barrier: what must hold before the replies of a batch may be sent, and the waits that lead there.
//!
//! Under async acknowledgement the node only needs to hold its lease still. Under quorum, every change that the replies may have
//! observed must also be committed on the in-sync replicas. Under `appendfsync always`, that holds for the writes of all tenants.

use super::{Executor, Rejection};
use crate::{
    lease::LeaseStatus,
    memory::PendingEviction,
    partitions::{LockedPartition, MAX_SHARED_WAIT_US, Partition, Partitions},
    replication::WriteDelay,
};
use predis_replica::{Decision, PrimaryStream, Switchover, may_reply};
use predis_types::{
    Epoch, PartitionId, Sequence, TenantId,
    planted::{self, Bug},
    probe::Event,
};
use std::{collections::BTreeSet, pin::pin, sync::atomic::Ordering::Relaxed, time::Duration};

/// How often a request that waits for a lock is retried although no lock was released, because locks also expire.
pub(super) const LOCK_POLL: Duration = Duration::from_millis(10);

/// The conditions for sending the replies of one batch. Pass it to [`Executor::wait_for`].
#[derive(Default)]
pub struct ReplyBarrier {
    /// Eviction that the batch's writes made necessary. It finishes first, so that a fast writer cannot outrun its budget.
    pub(super) eviction: Option<PendingEviction>,
    /// The delay that the batch's writes incurred because a backup, a snapshot or a replica cannot keep up with them.
    pub(super) write_delay: Option<WriteDelay>,
    /// The tenant whose documents are written faster than they are indexed, although its memory is nearly full.
    pub(super) awaits_index: Option<TenantId>,
    /// The tenant whose FLUSHALL has to reach the disk first.
    pub(super) flushed: Option<TenantId>,
    /// Whether a script has published faster than another node receives. Other publishers wait before they publish.
    pub(super) awaits_bus: bool,
    /// Whether the batch executed a long command.
    pub ran_long: bool,
    /// Whether a reply without an observation needs the lease. Reads from a replica do not.
    pub(super) needs_lease: bool,
    /// What the replies observed in each partition. Replies that do not wait for a commit add nothing.
    observations: Vec<Observation>,
}

/// The state of one partition that replies have observed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub(super) partition: PartitionId,
    /// The epoch in which the commands were executed.
    pub(super) epoch: Epoch,
    /// The last change that the commands may have seen. It must be committed before they reply.
    pub(super) observed: Sequence,
    /// Whether any of the commands was a write under quorum, which must have reached `min-in-sync` replicas.
    pub(super) wrote: bool,
}

/// Whether the replies that depend on an observation may be sent.
enum CommitStatus {
    /// The replies may be sent now.
    Committed,
    /// The replies must wait until the in-sync replicas have what they observed, or until the lease is renewed.
    Pending,
    /// The replies may never be sent, because this node has lost the partition or too many replicas, or cannot write its log.
    Lost,
}

/// The replies of a batch that must not be sent.
#[derive(Debug, PartialEq, Eq)]
pub enum Suppressed {
    /// All replies may be sent.
    Nothing,
    /// No reply to an executed command may be sent.
    All,
    /// The replies of commands on these partitions may not be sent.
    Partitions(BTreeSet<PartitionId>),
}

impl Suppressed {
    /// Returns true if the replies of commands on a partition must not be sent.
    #[inline]
    pub fn covers(&self, partition: PartitionId) -> bool {
        match self {
            Suppressed::Nothing => false,
            Suppressed::All => true,
            Suppressed::Partitions(partitions) => partitions.contains(&partition),
        }
    }
}

/// The result of waiting at a reply barrier.
pub struct Release {
    /// The replies that must be replaced by errors.
    pub suppressed: Suppressed,
    /// When the wait ended, in microseconds of the node's monotonic clock.
    pub at_us: u64,
}

impl ReplyBarrier {
    /// Creates a barrier for replies that need the lease and depend on these observations, at most one for each partition.
    pub(super) fn on(observations: Vec<Observation>) -> ReplyBarrier {
        ReplyBarrier { needs_lease: observations.is_empty(), observations, ..ReplyBarrier::default() }
    }

    /// Returns the rejection that replaces a suppressed reply of this batch.
    pub(super) fn rejection(&self) -> Rejection {
        if self.ran_long { Rejection::Interrupted } else { Rejection::Suppressed }
    }

    /// Records one more reply. A partition's latest observation covers its earlier ones in the same epoch, and replaces them.
    #[inline]
    pub(super) fn add(&mut self, observation: Option<Observation>) {
        let Some(observation) = observation else {
            self.needs_lease = true;
            return;
        };
        match self.observations.iter_mut().find(|known| known.partition == observation.partition) {
            Some(known) if known.epoch == observation.epoch => {
                *known = Observation { wrote: known.wrote || observation.wrote, ..observation };
            }
            _ => self.observations.push(observation),
        }
    }
}

impl Executor {
    /// Returns what [`Executor::wait_for`] would, if the barrier depends only on the lease, and that is valid.
    #[inline]
    pub fn try_release(&self, barrier: &ReplyBarrier) -> Option<Release> {
        let ReplyBarrier {
            eviction: None,
            write_delay: None,
            awaits_index: None,
            flushed: None,
            awaits_bus: false,
            observations,
            needs_lease,
            ran_long: _,
        } = barrier
        else {
            return None;
        };
        if observations.is_empty() { self.check_lease(*needs_lease) } else { None }
    }

    /// Releases the replies, unless they need the lease and it has expired.
    #[inline]
    fn check_lease(&self, needs_lease: bool) -> Option<Release> {
        let at_us = self.partitions.clock.mono_us();
        (!needs_lease || self.partitions.lease.is_valid_at(at_us))
            .then_some(Release { suppressed: Suppressed::Nothing, at_us })
    }

    /// Releases the replies once the lease is renewed, unless a partition was taken from this node meanwhile.
    async fn wait_for_lease(&self) -> Release {
        let Partitions { lease, deposed_at_us, clock, .. } = &*self.partitions;
        let may_reply =
            lease.wait_while_lapsed().await && deposed_at_us.load(Relaxed) <= lease.last_expiry_us();
        Release {
            suppressed: if may_reply { Suppressed::Nothing } else { Suppressed::All },
            at_us: clock.mono_us(),
        }
    }

    /// Waits until the replies of a batch may be sent, or it is certain that some of them never may.
    pub async fn wait_for(&self, barrier: ReplyBarrier) -> Release {
        if let Some(eviction) = barrier.eviction {
            self.memory.finish_eviction(eviction).await;
        }
        if let Some(delay) = barrier.write_delay {
            // The wait is rare, so its timer is boxed and does not enlarge the future of every batch.
            Box::pin(self.replication.wait_for_consumers(delay)).await;
            // The writes may be only in the log's queue.
            if self.partitions.log.is_unwritable() && !planted::active(Bug::QueuedWriteAcknowledged) {
                return Release { suppressed: Suppressed::All, at_us: self.partitions.clock.mono_us() };
            }
        }
        if let Some(tenant) = barrier.awaits_index {
            Box::pin(self.indexes.wait_until_caught_up(tenant)).await;
        }
        if let Some(tenant) = barrier.flushed {
            Box::pin(self.partitions.flushes.persist(tenant, None)).await;
        }
        if barrier.awaits_bus
            && let Some(sink) = self.replication.sink()
        {
            sink.wait_while_congested().await;
        }
        let release = match self.check_lease(barrier.needs_lease) {
            Some(release) => release,
            None => Box::pin(self.wait_for_lease()).await,
        };
        if barrier.observations.is_empty() || release.suppressed == Suppressed::All {
            return release;
        }

        let mut lost = BTreeSet::new();
        let mut pending = Vec::new();
        for observation in &barrier.observations {
            let Some(partition) = self.partitions.get(observation.partition) else { continue };
            match self.commit_status(&partition.lock(), self.partitions.lease.status(), observation) {
                CommitStatus::Committed => {}
                CommitStatus::Pending => pending.push((partition, observation)),
                CommitStatus::Lost => drop(lost.insert(observation.partition)),
            }
        }
        if !pending.is_empty() && self.partitions.log.syncs_before_commit() {
            self.partitions.log.writers.add();
        }
        if pending.len() > 1 {
            // The partitions are awaited one by one, and their replicas may be on different nodes. Sending to all of them now
            // makes the round trips overlap.
            self.replication.request_flush();
        }
        for (partition, observation) in pending {
            let is_committed =
                |locked: &LockedPartition, lease| match self.commit_status(locked, lease, observation) {
                    CommitStatus::Committed => Some(true),
                    CommitStatus::Pending => None,
                    CommitStatus::Lost => Some(false),
                };
            if !self.partitions.poll_on_commit(partition, is_committed).await {
                lost.insert(observation.partition);
            }
        }
        let suppressed = if lost.is_empty() { Suppressed::Nothing } else { Suppressed::Partitions(lost) };
        Release { suppressed, at_us: self.partitions.clock.mono_us() }
    }

    /// Waits until the in-sync replicas have every change that the partition has now. Returns false if this node loses the
    /// partition first, and `None` if it is not the primary or has no replicas.
    pub async fn replicated(&self, partition: PartitionId) -> Option<bool> {
        let latest = |stream: &PrimaryStream<_>| {
            stream.has_replicas().then(|| Observation {
                partition,
                epoch: stream.epoch(),
                observed: stream.last(),
                wrote: false,
            })
        };
        let observation = latest(&self.partitions.get(partition)?.lock().primary()?.stream)?;
        Some(self.wait_for(ReplyBarrier::on(vec![observation])).await.suppressed == Suppressed::Nothing)
    }

    /// Waits until the reply of a blocked command may be sent. Another client's operation executed that command, in `epoch`.
    pub(super) async fn wait_for_woken(
        &self,
        tenant: TenantId,
        partition: &Partition,
        epoch: Epoch,
        wrote: bool,
    ) -> Result<(), Rejection> {
        let is_quorum = self.memory.tenants.load().is_quorum(tenant);
        let observation = (is_quorum || wrote && self.partitions.log.syncs_before_commit()).then(|| {
            let observed = partition.lock().primary().map_or(Sequence(0), |primary| primary.stream.last());
            Observation { partition: partition.id, epoch, observed, wrote: wrote && is_quorum }
        });
        let write_delay = self.replication.delay_for_disk(partition.id).filter(|_| wrote);
        let release = self
            .wait_for(ReplyBarrier { write_delay, ..ReplyBarrier::on(observation.into_iter().collect()) })
            .await;
        (release.suppressed == Suppressed::Nothing).then_some(()).ok_or(Rejection::Suppressed)
    }

    /// Decides whether the replies that depend on an observation may be sent.
    fn commit_status(
        &self,
        locked: &LockedPartition,
        lease: LeaseStatus,
        observation: &Observation,
    ) -> CommitStatus {
        let &Observation { partition, epoch, observed, wrote } = observation;
        // A primary that is stepping down acknowledges nothing more, because another node may have been promoted already.
        let is_stepping_down = locked.switchover.as_ref().is_some_and(Switchover::is_stepping_down);
        let local = self.partitions.local_state_with_lease(locked, lease != LeaseStatus::Lost);
        if is_stepping_down || !may_reply(&local, &locked.owner, epoch) {
            return CommitStatus::Lost;
        }
        if lease != LeaseStatus::Valid {
            return CommitStatus::Pending;
        }
        let stream = locked.primary().map(|primary| &primary.stream);
        if observed > stream.map_or(Sequence(0), PrimaryStream::committed) {
            let is_stuck =
                stream.is_some_and(PrimaryStream::waits_for_disk) && self.partitions.log.is_unwritable();
            return if is_stuck { CommitStatus::Lost } else { CommitStatus::Pending };
        }
        // A write also counts as committed when the replicas that lack it leave the in-sync set, so they are counted again.
        if wrote && !stream.is_some_and(|stream| self.replication.has_min_in_sync(stream)) {
            return if self.replication.expects_min_in_sync(locked) {
                CommitStatus::Pending
            } else {
                CommitStatus::Lost
            };
        }
        if self.partitions.probe.is_watching() {
            self.partitions.probe.event(Event::Acknowledged { partition, epoch, sequence: observed.0 });
        }
        CommitStatus::Committed
    }

    /// Waits until a request that got [`Rejection::Wait`] should be retried. `since_us` is when the request first had to wait,
    /// on the node's monotonic clock. `may_block` is the field of the same name in the request's `Caller`.
    ///
    /// # Errors
    /// [`Rejection::Busy`] if a script holds the partition for too long, and [`Rejection::TryAgain`] if a switchover does.
    /// [`Rejection::WouldBlock`] if a shared connection has waited too long for locks, which may each have been short.
    pub async fn wait_for_partition(
        &self,
        id: PartitionId,
        since_us: u64,
        may_block: bool,
    ) -> Result<(), Rejection> {
        let Some(partition) = self.partitions.get(id) else { return Ok(()) };
        self.partitions.write_gate().wait_while_paused().await;
        if !self.partitions.lease.is_valid() {
            Box::pin(self.partitions.lease.wait_while_lapsed()).await;
            return Ok(());
        }
        let mut has_waited = false;
        loop {
            // Subscribe before checking the partition, so that a release in between is not missed.
            let mut released = pin!(partition.released.notified());
            released.as_mut().enable();
            let wait = match &*partition.lock() {
                locked if self.partitions.decide(locked) != Decision::Wait => {
                    if has_waited || locked.locks.is_empty() && !self.replication.expects_min_in_sync(locked)
                    {
                        return Ok(());
                    }
                    let now_us = self.partitions.clock.mono_us();
                    if !may_block
                        && !locked.locks.is_empty()
                        && now_us >= since_us.saturating_add(MAX_SHARED_WAIT_US)
                    {
                        return Err(Rejection::WouldBlock);
                    }
                    // Only a retry can tell whether the request's own key is still locked, or whether it needs more replicas.
                    Some((now_us + LOCK_POLL.as_micros() as u64, Ok(())))
                }
                // The retry tells the client to use another connection if the script is still running then.
                LockedPartition { script: Some(script), .. } if !may_block => {
                    Some((script.long_from_us(), Ok(())))
                }
                LockedPartition { script: Some(script), .. } => {
                    Some((script.since_us + self.busy_ms() * 1000, Err(Rejection::Busy)))
                }
                // A long command has begun meanwhile. The caller may not be allowed to wait for one, and a retry finds that out.
                LockedPartition { checkout: Some(_), .. } if has_waited => return Ok(()),
                // As in Redis, a client waits for another client's long command however long that takes.
                LockedPartition { checkout: Some(_), .. } => None,
                _ => Some((since_us.saturating_add(self.hold_us), Err(Rejection::TryAgain))),
            };
            let Some((deadline_us, on_timeout)) = wait else {
                released.await;
                return Ok(());
            };
            let remaining =
                Duration::from_micros(deadline_us.saturating_sub(self.partitions.clock.mono_us()));
            if tokio::time::timeout(remaining, released).await.is_err() {
                return on_timeout;
            }
            has_waited = true;
        }
    }
}
