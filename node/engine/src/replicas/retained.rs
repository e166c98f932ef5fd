//! Retained replicas: those that an ended incarnation left behind, and those that were loaded from disk.
//!
//! ```text
//! incarnation ends --> retained <--> disk (saved.rs)
//!                         |-- the partition resumes or restarts here --> its primary
//!                         |-- a primary's first message ---------------> a replica that catches up
//!                         '-- no longer needed ------------------------> freed
//! ```
//! They are stored beside their partitions, where no client reads them, and count against the memory budget.

use super::update::Replicas;
use crate::partitions::{Admission, Following, LocalReplica, LockedPartition, PrimaryState, Stream};
use predis_changes::Changes;
use predis_replica::{Freshness, Lead, Members, Ownership, Part};
use predis_shard::Discarded;
use predis_types::{
    Epoch, Incarnation, PartitionId, Sequence, TenantId, lock,
    planted::{self, Bug},
    probe::Event,
};
use serde::{Deserialize, Serialize};

/// How many incarnations a replica remembers.
const MAX_INCARNATIONS: usize = 16;

/// Describes a retained or saved replica; see `SavedCopy` in `replica.proto`. Older releases wrote the first five fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub epoch: Epoch,
    pub last: Sequence,
    pub lost: u64,
    pub was_alone: bool,
    #[serde(rename = "is_snapshot")]
    pub may_be_outdated: bool,
    #[serde(default)]
    pub last_epoch: Option<Epoch>,
    /// The last change that is known to be committed.
    #[serde(default)]
    pub committed: Sequence,
    #[serde(default)]
    pub incarnations: Vec<Incarnation>,
    /// The tenants that have keys in it; `None`: unknown.
    #[serde(default)]
    pub tenants: Option<Vec<TenantId>>,
}

impl Saved {
    /// Whether it was written while its partition was served, rather than after an incarnation had ended.
    pub fn is_snapshot(&self) -> bool {
        self.incarnations.is_empty()
    }

    /// Orders replicas of one partition from the least to the most advanced.
    pub fn rank(&self) -> (u64, Epoch, Sequence) {
        (self.lost, self.last_epoch.unwrap_or(self.epoch), self.last)
    }

    /// Whether the partition can continue this replica's log.
    fn continues(&self, lost: u64) -> bool {
        self.lost == lost && self.last_epoch.is_some() && !self.is_snapshot()
    }

    /// Notes that an incarnation has ended without using the replica.
    fn outlive(&mut self, incarnation: Incarnation) {
        if self.is_snapshot() || self.incarnations.contains(&incarnation) {
            return;
        }
        // The first one is the likeliest to be a last holder, and after it the latest ones.
        if self.incarnations.len() == MAX_INCARNATIONS {
            self.incarnations.remove(1);
        }
        self.incarnations.push(incarnation);
    }
}

/// One retained replica.
pub(super) struct Retained {
    pub(super) saved: Saved,
    /// Always follows, so that it counts as a replica's memory.
    pub(super) copy: LocalReplica,
    /// False while it is being read from disk.
    pub(super) is_loaded: bool,
}

impl Replicas {
    /// Describes the copy in a partition; `None` if it is incomplete, or is a replica that has not heard from a primary.
    pub(super) fn describe(&self, guarded: &LockedPartition) -> Option<Saved> {
        let held = guarded.held().filter(|held| held.whole)?;
        let (last, last_epoch, committed, was_alone) = match &guarded.replica.as_ref()?.stream {
            Stream::Lead(PrimaryState { lead, .. }) => {
                (lead.last(), lead.last_epoch(), lead.committed(), !lead.has_followers())
            }
            Stream::Follow(following) if following.is_blank() && following.admission != Admission::Done => {
                return None;
            }
            Stream::Follow(Following { follow, fresh, .. }) => {
                (follow.last(), follow.last_epoch(), fresh.committed(), false)
            }
        };
        let has_unapplied = guarded.primary().is_none() && committed < last;
        Some(Saved {
            epoch: held.epoch,
            last,
            lost: held.lost,
            was_alone,
            may_be_outdated: false,
            last_epoch: Some(last_epoch),
            committed,
            incarnations: vec![self.partitions.identity.incarnation],
            tenants: (!has_unapplied)
                .then(|| guarded.sizes().into_iter().map(|(tenant, _)| tenant).collect()),
        })
    }

    /// Retains every complete copy and frees the others, once this incarnation serves nothing any more. Returns false if a
    /// script or a long command still occupies a partition; call it again then.
    pub fn retain_all(&self) -> bool {
        let _updating = lock(&self.updating);
        let incarnation = self.partitions.identity.incarnation;
        lock(&self.retained).values_mut().for_each(|retained| retained.saved.outlive(incarnation));
        let mut is_done = true;
        for partition in self.partitions.all() {
            let mut guarded = partition.lock();
            if guarded.is_occupied() {
                is_done = false;
                continue;
            }
            let garbage = self.retain(partition.id, &mut guarded);
            drop(guarded);
            drop(garbage);
        }
        is_done
    }

    /// Takes the copy out of a partition, and retains it unless a more advanced one is retained already.
    pub(super) fn retain(&self, id: PartitionId, guarded: &mut LockedPartition) -> Vec<Discarded> {
        let saved = self.describe(guarded).filter(|_| !planted::active(Bug::ReplicasDiscarded));
        let Some(mut copy) = guarded.replica.take() else { return Vec::new() };
        let mut all = lock(&self.retained);
        let is_outranked = |saved: &Saved| {
            all.get(&id).is_some_and(|known| known.is_loaded && known.saved.rank() > saved.rank())
        };
        let Some(saved) = saved.filter(|saved| !is_outranked(saved)) else {
            return self.memory.retire(&mut copy);
        };
        if let Stream::Lead(PrimaryState { lead, .. }) = copy.stream {
            let fresh = Freshness::committed_up_to(saved.committed);
            copy.stream = Stream::Follow(Following::complete(lead.retire(saved.epoch), fresh, saved.lost));
        }
        self.memory.take_up_pools(&mut copy, guarded.random());
        let replaced = all.insert(id, Retained { saved, copy, is_loaded: true });
        replaced.map_or_else(Vec::new, |mut replaced| self.memory.retire(&mut replaced.copy))
    }

    /// Frees a partition's retained replica, if it has one.
    pub(super) fn discard_retained(&self, id: PartitionId) -> Vec<Discarded> {
        let retained = lock(&self.retained).remove(&id);
        retained.map_or_else(Vec::new, |mut retained| self.memory.retire(&mut retained.copy))
    }

    /// Frees the retained replicas that `is_needed` rejects, and applies changes of tenants to the others.
    pub fn prune_retained(&self, is_needed: impl Fn(PartitionId, &Saved) -> bool) {
        let mut garbage = Vec::new();
        lock(&self.retained).retain(|id, Retained { saved, copy, .. }| {
            let stays = is_needed(*id, saved);
            garbage.extend(if stays { self.memory.reconcile(copy, 0) } else { self.memory.retire(copy) });
            stays
        });
        drop(garbage);
        self.memory.rebalance();
    }

    /// Whether this node has just become the only holder of a partition, and has a better replica retained than in it.
    pub(super) fn prefers_retained(
        &self,
        id: PartitionId,
        guarded: &LockedPartition,
        owner: &Ownership,
        members: &Members,
    ) -> bool {
        if owner.primary != Some(self.partitions.identity)
            || members.in_sync.len() > 1
            || guarded.primary().is_some()
        {
            return false;
        }
        let live = self.describe(guarded).map(|saved| saved.rank());
        lock(&self.retained)
            .get(&id)
            .is_some_and(|retained| retained.is_loaded && Some(retained.saved.rank()) > live)
    }

    /// Makes a retained replica the partition's primary. Returns false if there is none.
    pub(super) fn lead_from_retained(
        &self,
        id: PartitionId,
        guarded: &mut LockedPartition,
        epoch: Epoch,
        members: &Members,
    ) -> bool {
        let Some(Retained { saved, mut copy, is_loaded }) = lock(&self.retained).remove(&id) else {
            return false;
        };
        if !is_loaded {
            self.memory.retire(&mut copy);
            return false;
        }
        self.memory.reconcile(&mut copy, guarded.random());
        if saved.continues(members.lost) {
            guarded.replica = Some(copy);
            self.lead_on(id, guarded, epoch, members.clone());
            return true;
        }
        let mut copy = self.apply_unconfirmed(id, copy);
        if saved.lost != members.lost && !members.recovered {
            // The replica may lack acknowledged writes, and only an operator may accept that for a quorum tenant.
            self.memory.retire_tenants(&mut copy, |table, tenant| table.is_quorum(tenant));
            self.partitions.probe.event(Event::Restored { partition: id, epoch });
        }
        let (identity, now_us) = (self.partitions.identity, self.partitions.clock.mono_us());
        let mut leading = PrimaryState::new(Lead::resume(
            identity,
            epoch,
            saved.last,
            members.clone(),
            now_us,
            self.replication.config,
        ));
        self.replication.tell_all(id, &mut leading);
        copy.stream = Stream::Lead(leading);
        self.memory.take_up_pools(&mut copy, guarded.random());
        guarded.replica = Some(copy);
        true
    }

    /// Applies the changes that a replica has received and does not know to be committed.
    pub(super) fn apply_unconfirmed(&self, id: PartitionId, mut copy: LocalReplica) -> LocalReplica {
        let Stream::Follow(Following { follow, fresh, lost, .. }) = copy.stream else { return copy };
        let epoch = follow.epoch();
        let (lead, unconfirmed, _) = follow.promote(self.partitions.identity, epoch, Members::default(), 0);
        copy.stream = Stream::Follow(Following::complete(lead.retire(epoch), fresh, lost));
        self.apply_all(id, &mut copy, &unconfirmed, 0);
        copy
    }

    /// Takes the retained replica that can catch up from the primary that sent `probe`, if there is one.
    pub(super) fn adopt(&self, id: PartitionId, lost: u64, probe: &Part<Changes>) -> Option<LocalReplica> {
        let mut all = lock(&self.retained);
        let Retained { saved, copy, is_loaded } = all.get(&id)?;
        let Stream::Follow(Following { follow, fresh, .. }) = &copy.stream else { return None };
        if !(*is_loaded && saved.continues(lost) && fresh.may_follow(follow, probe)) {
            return None;
        }
        let mut copy = all.remove(&id)?.copy;
        if let Stream::Follow(Following { follow, fresh, .. }) = copy.stream {
            let fresh = Freshness::committed_up_to(fresh.committed().min(follow.applied()));
            copy.stream = Stream::Follow(Following::complete(follow.again(probe.epoch), fresh, lost));
        }
        self.memory.reconcile(&mut copy, 0);
        Some(copy)
    }

    /// What a tenant's keys take in a partition's retained replica, in bytes.
    pub(super) fn retained_bytes(&self, id: PartitionId, tenant: TenantId) -> u64 {
        lock(&self.retained).get(&id).map_or(0, |retained| retained.copy.shard.stats(tenant).cost)
    }

    /// The retained replicas that are complete, ordered by partition.
    pub fn retained(&self) -> Vec<(PartitionId, Saved)> {
        let all = lock(&self.retained);
        all.iter()
            .filter(|(_, retained)| retained.is_loaded)
            .map(|(id, retained)| (*id, retained.saved.clone()))
            .collect()
    }

    /// Describes the complete replica that this incarnation has of a partition without being in sync.
    pub fn lagging(&self, id: PartitionId) -> Option<Saved> {
        let saved = self.describe(&self.partitions.get(id)?.lock())?;
        Some(Saved { may_be_outdated: true, was_alone: false, ..saved })
    }

    /// Whether this node is the primary of a partition that has keys, and no replica in sync that stays.
    pub fn has_last_copies(&self) -> bool {
        self.partitions.all().iter().any(|partition| {
            let guarded = partition.lock();
            guarded.primary().is_some_and(|leading| leading.heirs().next().is_none())
                && !guarded.sizes().is_empty()
        })
    }
}
