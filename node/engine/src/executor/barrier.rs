//! What the answers of a turn rest on, and waiting until they may be given.
//!
//! A hand-over holds requests for a moment, and under quorum answers wait until what they saw is committed; both wait
//! for the event, not by looking again and again. Does not know what was asked.

use super::{request::Rejection, serve::Executor};
use crate::{
    memory::Owed,
    partitions::{LockedPartition, Partition},
};
use predis_replica::{Decision, HandOver, Lead, may_reply};
use predis_types::{Epoch, PartitionId, Sequence, TenantId, probe::Event};
use std::{collections::BTreeSet, pin::pin, time::Duration};

/// What the answers of a turn rest on.
#[derive(Default)]
pub struct ReplyBarrier {
    /// Room that is to be made for what was written, before anything else is.
    pub(super) owed: Option<Owed>,
    /// Whether a long command is among them.
    pub ran_long: bool,
    served: bool,
    commits: Vec<Observation>,
}

/// What answers of a partition rest on under quorum.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub(super) partition: PartitionId,
    /// The epoch of the shard that they are of.
    pub(super) epoch: Epoch,
    /// The last change that they may have seen: it has to be committed.
    pub(super) observed: Sequence,
    /// Whether some of them are of writes that as many copies have to have as `min-in-sync` says.
    pub(super) wrote: bool,
}

/// Whether answers may be given.
enum Standing {
    /// They may.
    Good,
    /// Not yet: what they saw is not committed.
    Uncommitted,
    /// They may never be given.
    Gone,
}

/// Which answers of a turn may not be given.
#[derive(Debug, PartialEq, Eq)]
pub enum Suppressed {
    /// None.
    Nothing,
    /// All that are not of a replica's copy.
    All,
    /// Those of these partitions.
    Partitions(BTreeSet<PartitionId>),
}

impl ReplyBarrier {
    /// Of answers from these partitions, each named once.
    pub(super) fn on(commits: Vec<Observation>) -> ReplyBarrier {
        ReplyBarrier { served: true, commits, ..ReplyBarrier::default() }
    }

    /// What becomes of a reply that may not be given.
    pub(super) fn refusal(&self) -> Rejection {
        if self.ran_long { Rejection::Interrupted } else { Rejection::Suppressed }
    }

    /// One more answer. One basis for each partition is enough: the last one saw the most.
    #[inline]
    pub(super) fn add(&mut self, basis: Option<Observation>) {
        self.served = true;
        let Some(basis) = basis else { return };
        match self.commits.iter_mut().find(|known| known.partition == basis.partition) {
            Some(known) if known.epoch == basis.epoch => {
                *known = Observation { wrote: known.wrote || basis.wrote, ..basis };
            }
            _ => self.commits.push(basis),
        }
    }
}

impl Executor {
    /// Waits until there is room for what a turn wrote, and until its answers may be given; which of them may not, and when
    /// that was decided, in microseconds of the node's monotonic clock.
    pub async fn wait_for(&self, barrier: ReplyBarrier) -> (Suppressed, u64) {
        if let Some(owed) = barrier.owed {
            self.memory.finish_room(owed).await;
        }
        let now_us = self.partitions.clock.mono_us();
        if barrier.commits.is_empty() {
            let may = !barrier.served || self.partitions.lease.is_valid_at(now_us);
            return (if may { Suppressed::Nothing } else { Suppressed::All }, now_us);
        }
        let mut gone = BTreeSet::new();
        let mut waiting = Vec::new();
        for basis in &barrier.commits {
            let Some(partition) = self.partitions.get(basis.partition) else { continue };
            match self.standing(&partition.lock(), basis) {
                Standing::Good => {}
                Standing::Uncommitted => waiting.push((partition, basis)),
                Standing::Gone => drop(gone.insert(basis.partition)),
            }
        }
        if waiting.len() > 1 {
            // The first is waited for before the others are looked at, whose replicas may be elsewhere.
            self.replication.hurry();
        }
        for (partition, basis) in waiting {
            let stands = |guarded: &LockedPartition| match self.standing(guarded, basis) {
                Standing::Good => Some(true),
                Standing::Uncommitted => None,
                Standing::Gone => Some(false),
            };
            if !self.partitions.with_each_commit(partition, stands).await {
                gone.insert(basis.partition);
            }
        }
        let withheld = if gone.is_empty() { Suppressed::Nothing } else { Suppressed::Partitions(gone) };
        (withheld, self.partitions.clock.mono_us())
    }

    /// Waits until the replicas in sync have all that a partition has now; whether they came to. `None` without replicas.
    pub async fn replicated(&self, partition: PartitionId) -> Option<bool> {
        let last = |lead: &Lead<_>| {
            lead.has_followers().then(|| Observation {
                partition,
                epoch: lead.epoch(),
                observed: lead.last(),
                wrote: false,
            })
        };
        let basis = last(&self.partitions.get(partition)?.lock().primary()?.lead)?;
        Some(self.wait_for(ReplyBarrier::on(vec![basis])).await.0 == Suppressed::Nothing)
    }

    /// Waits until what another's step of this epoch has done for a tenant's client may be told.
    pub(super) async fn wait_for_woken(
        &self,
        tenant: TenantId,
        partition: &Partition,
        epoch: Epoch,
        wrote: bool,
    ) -> Result<(), Rejection> {
        let basis = self.memory.tenants.load().is_quorum(tenant).then(|| {
            let observed = partition.lock().primary().map_or(Sequence(0), |leading| leading.lead.last());
            Observation { partition: partition.id, epoch, observed, wrote }
        });
        let barrier = ReplyBarrier::on(basis.into_iter().collect());
        (self.wait_for(barrier).await.0 == Suppressed::Nothing).then_some(()).ok_or(Rejection::Suppressed)
    }

    /// Whether an answer may be given that rests on this.
    fn standing(&self, guarded: &LockedPartition, basis: &Observation) -> Standing {
        let &Observation { partition, epoch, observed, wrote } = basis;
        // One that steps aside answers for nothing more: others may lead already.
        let leaves = guarded.switchover.as_ref().is_some_and(HandOver::leaves);
        if leaves || !may_reply(&self.partitions.look(guarded), &guarded.owner, epoch) {
            return Standing::Gone;
        }
        let lead = guarded.primary().map(|leading| &leading.lead);
        if observed > lead.map_or(Sequence(0), Lead::committed) {
            return Standing::Uncommitted;
        }
        // Those that were in sync when it was carried out may have left without it.
        if wrote && !lead.is_some_and(|lead| self.replication.has_enough(lead)) {
            return Standing::Gone;
        }
        if self.partitions.probe.is_watching() {
            self.partitions.probe.event(Event::Acknowledged { partition, epoch, sequence: observed.0 });
        }
        Standing::Good
    }

    /// Waits until the requests on a partition are let go that were held since a time, in microseconds of the node's clock.
    ///
    /// # Errors
    /// They were held for as long as they may be.
    pub async fn wait_for_partition(&self, id: PartitionId, since_us: u64) -> Result<(), Rejection> {
        let Some(partition) = self.partitions.get(id) else { return Ok(()) };
        let mut has_waited = false;
        loop {
            let mut released = pin!(partition.released.notified());
            // Listens before it looks, so that no release falls in between.
            released.as_mut().enable();
            let limit = match &*partition.lock() {
                guarded if self.partitions.decide(guarded) != Decision::Wait => return Ok(()),
                LockedPartition { script: Some(script), .. } => {
                    Some((script.since_us + self.busy_ms() * 1000, Rejection::Busy))
                }
                // The caller may not be one that can wait for a long command, so it asks again.
                LockedPartition { busy: Some(_), .. } if has_waited => return Ok(()),
                // As in Redis, a client waits for another's long command however long that takes.
                LockedPartition { busy: Some(_), .. } => None,
                _ => Some((since_us.saturating_add(self.hold_us), Rejection::TryAgain)),
            };
            let Some((until_us, refused)) = limit else {
                released.await;
                return Ok(());
            };
            let left = Duration::from_micros(until_us.saturating_sub(self.partitions.clock.mono_us()));
            tokio::time::timeout(left, released).await.map_err(|_| refused)?;
            has_waited = true;
        }
    }
}
