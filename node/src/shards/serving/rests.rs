//! What the answers of a turn rest on, and waiting until they may be given.
//!
//! A hand-over holds requests for a moment, and under quorum answers wait until what they saw is committed; both wait
//! for the event, not by looking again and again. Does not know what was asked.

use super::{asked::Refused, serve::Serving};
use crate::shards::{
    memory::Owed,
    partitions::{Guarded, Partition},
};
use predis_replica::{Decision, HandOver, Lead, may_reply};
use predis_types::{Epoch, PartitionId, Sequence, TenantId, probe::Event};
use std::{collections::BTreeSet, pin::pin, time::Duration};

/// What the answers of a turn rest on.
#[derive(Default)]
pub struct Rests {
    /// Room that is to be made for what was written, before anything else is.
    pub(super) owed: Option<Owed>,
    /// Whether a long command is among them.
    pub ran_long: bool,
    served: bool,
    commits: Vec<Basis>,
}

/// What answers of a partition rest on under quorum.
#[derive(Clone, Copy, Debug)]
pub(super) struct Basis {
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
pub enum Withheld {
    /// None.
    Nothing,
    /// All that are not of a replica's copy.
    All,
    /// Those of these partitions.
    Of(BTreeSet<PartitionId>),
}

impl Rests {
    /// Of answers from these partitions, each named once.
    pub(super) fn on(commits: Vec<Basis>) -> Rests {
        Rests { served: true, commits, ..Rests::default() }
    }

    /// What becomes of a reply that may not be given.
    pub(super) fn refusal(&self) -> Refused {
        if self.ran_long { Refused::Interrupted } else { Refused::Withheld }
    }

    /// One more answer. One basis for each partition is enough: the last one saw the most.
    #[inline]
    pub(super) fn add(&mut self, basis: Option<Basis>) {
        self.served = true;
        let Some(basis) = basis else { return };
        match self.commits.iter_mut().find(|known| known.partition == basis.partition) {
            Some(known) if known.epoch == basis.epoch => {
                *known = Basis { wrote: known.wrote || basis.wrote, ..basis };
            }
            _ => self.commits.push(basis),
        }
    }
}

impl Serving {
    /// Waits until there is room for what a turn wrote, and until its answers may be given; which of them may not, and when
    /// that was decided, in microseconds of the node's monotonic clock.
    pub async fn withheld(&self, rests: Rests) -> (Withheld, u64) {
        if let Some(owed) = rests.owed {
            self.memory.finish_room(owed).await;
        }
        let now_us = self.partitions.clock.mono_us();
        if rests.commits.is_empty() {
            let may = !rests.served || self.partitions.lease.is_valid_at(now_us);
            return (if may { Withheld::Nothing } else { Withheld::All }, now_us);
        }
        let mut gone = BTreeSet::new();
        let mut waiting = Vec::new();
        for basis in &rests.commits {
            let Some(partition) = self.partitions.get(basis.partition) else { continue };
            match self.standing(&partition.lock(), basis) {
                Standing::Good => {}
                Standing::Uncommitted => waiting.push((partition, basis)),
                Standing::Gone => drop(gone.insert(basis.partition)),
            }
        }
        if waiting.len() > 1 {
            // The first is waited for before the others are looked at, whose replicas may be elsewhere.
            self.streams.hurry();
        }
        for (partition, basis) in waiting {
            let stands = |guarded: &Guarded| match self.standing(guarded, basis) {
                Standing::Good => Some(true),
                Standing::Uncommitted => None,
                Standing::Gone => Some(false),
            };
            if !self.partitions.with_each_commit(partition, stands).await {
                gone.insert(basis.partition);
            }
        }
        let withheld = if gone.is_empty() { Withheld::Nothing } else { Withheld::Of(gone) };
        (withheld, self.partitions.clock.mono_us())
    }

    /// Waits until the replicas in sync have all that a partition has now; whether they came to. `None` without replicas.
    pub async fn replicated(&self, partition: PartitionId) -> Option<bool> {
        let last = |lead: &Lead<_>| {
            lead.has_followers().then(|| Basis {
                partition,
                epoch: lead.epoch(),
                observed: lead.last(),
                wrote: false,
            })
        };
        let basis = last(&self.partitions.get(partition)?.lock().leading()?.lead)?;
        Some(self.withheld(Rests::on(vec![basis])).await.0 == Withheld::Nothing)
    }

    /// Waits until what another's step of this epoch has done for a tenant's client may be told.
    pub(super) async fn may_tell(
        &self,
        tenant: TenantId,
        partition: &Partition,
        epoch: Epoch,
        wrote: bool,
    ) -> Result<(), Refused> {
        let basis = self.memory.tenants.load().is_quorum(tenant).then(|| {
            let observed = partition.lock().leading().map_or(Sequence(0), |leading| leading.lead.last());
            Basis { partition: partition.id, epoch, observed, wrote }
        });
        let rests = Rests::on(basis.into_iter().collect());
        (self.withheld(rests).await.0 == Withheld::Nothing).then_some(()).ok_or(Refused::Withheld)
    }

    /// Whether an answer may be given that rests on this.
    fn standing(&self, guarded: &Guarded, basis: &Basis) -> Standing {
        let &Basis { partition, epoch, observed, wrote } = basis;
        // One that steps aside answers for nothing more: others may lead already.
        let leaves = guarded.hand_over.as_ref().is_some_and(HandOver::leaves);
        if leaves || !may_reply(&self.partitions.look(guarded), &guarded.owner, epoch) {
            return Standing::Gone;
        }
        let lead = guarded.leading().map(|leading| &leading.lead);
        if observed > lead.map_or(Sequence(0), Lead::committed) {
            return Standing::Uncommitted;
        }
        // Those that were in sync when it was carried out may have left without it.
        if wrote && !lead.is_some_and(|lead| self.streams.has_enough(lead)) {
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
    pub async fn let_go(&self, id: PartitionId, since_us: u64) -> Result<(), Refused> {
        let Some(partition) = self.partitions.get(id) else { return Ok(()) };
        let mut has_waited = false;
        loop {
            let mut released = pin!(partition.released.notified());
            // Listens before it looks, so that no release falls in between.
            released.as_mut().enable();
            let limit = match &*partition.lock() {
                guarded if self.partitions.decide(guarded) != Decision::Wait => return Ok(()),
                Guarded { script: Some(script), .. } => {
                    Some((script.since_us + self.busy_ms() * 1000, Refused::Busy))
                }
                // The caller may not be one that can wait for a long command, so it asks again.
                Guarded { busy: Some(_), .. } if has_waited => return Ok(()),
                // As in Redis, a client waits for another's long command however long that takes.
                Guarded { busy: Some(_), .. } => None,
                _ => Some((since_us.saturating_add(self.hold_us), Refused::TryAgain)),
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
