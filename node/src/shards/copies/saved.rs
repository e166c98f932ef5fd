//! Copies on their way to a disk and from it. They lie beside their partitions, and nobody reads or changes them.
//!
//! Does not know files, nor whether a partition may go on from one.

use super::update::Copies;
use crate::shards::{
    memory::Memory,
    partitions::{Following, Guarded, ShardCopy, Stream},
};
use bytes::Bytes;
use predis_changes::{ChangeError, later, of_page, page, read};
use predis_replica::{Cursor, Follow, Freshness, Members, Ownership};
use predis_shard::{DeviceFailed, Unread};
use predis_types::{Epoch, PartitionId, Sequence, lock};
use serde::{Deserialize, Serialize};

/// What is known of a saved copy; see `SavedCopy` in `replica.proto`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    pub(crate) epoch: Epoch,
    pub(crate) last: Sequence,
    pub(crate) lost: u64,
    pub(crate) was_alone: bool,
    pub(crate) is_snapshot: bool,
}

/// Whether a partition's copy is more than the empty one that a seat begins with.
fn goes_on(guarded: &Guarded) -> bool {
    guarded.copy.as_ref().is_some_and(|copy| match &copy.stream {
        Stream::Follow(following) => following.cursor.is_some() || following.follow.last().0 > 0,
        Stream::Lead(_) => true,
    })
}

impl Copies {
    /// Takes whole copies out of their partitions, once nothing is served any more: the primaries', and the wanted ones of others.
    pub(crate) fn set_aside(&self, is_wanted: impl Fn(PartitionId) -> bool) {
        for partition in self.partitions.all() {
            let mut guarded = partition.lock();
            let (Some(held), Some(copy)) = (guarded.held(), &guarded.copy) else { continue };
            let (last, was_alone) = match &copy.stream {
                Stream::Lead(leading) => (leading.lead.last(), !leading.lead.has_followers()),
                Stream::Follow(Following { follow, .. })
                    if held.whole && follow.last().0 > 0 && is_wanted(partition.id) =>
                {
                    // As a primary it applies what it has received and not heard to be committed.
                    let (last, alone) = (
                        follow.last(),
                        Members { in_sync: [self.partitions.identity].into(), ..Members::default() },
                    );
                    self.lead_on(partition.id, &mut guarded, Epoch(held.epoch.0 + 1), alone);
                    (last, false)
                }
                Stream::Follow(_) => continue,
            };
            let saved = Saved { epoch: held.epoch, last, lost: held.lost, was_alone, is_snapshot: false };
            lock(&self.saved).extend(guarded.copy.take().map(|copy| (partition.id, (saved, copy))));
        }
    }

    /// The copies that lie aside.
    pub(crate) fn saved(&self) -> Vec<(PartitionId, Saved)> {
        lock(&self.saved).iter().map(|(id, (saved, _))| (*id, *saved)).collect()
    }

    /// A page of one, as a change whose times are the wall clock's, and where the next begins.
    pub(crate) fn saved_page(
        &self,
        id: PartitionId,
        from: Cursor,
        unread: &mut Vec<Unread>,
    ) -> Result<(Bytes, Option<Cursor>), DeviceFailed> {
        let saved = lock(&self.saved);
        let Some((_, copy)) = saved.get(&id) else { return Ok((Bytes::new(), None)) };
        let (tenant, effects, next) = page(&copy.shard, from, unread, self.streams.config.page_bytes)?;
        Ok((later(of_page(tenant, 0, &effects), self.partitions.now().told.wall_ahead_ms), next))
    }

    /// Lays an empty copy aside, to be loaded.
    pub(crate) fn begin_loading(&self, id: PartitionId, saved: Saved) {
        let follow = Follow::new(saved.epoch, self.streams.config);
        let stream =
            Stream::Follow(Following { follow, fresh: Freshness::default(), cursor: None, lost: saved.lost });
        lock(&self.saved).insert(id, (saved, ShardCopy::new(self.partitions.empty_shard(id), stream)));
    }

    /// Applies such a change to one, unless that was dropped. A snapshot has nothing for tenants whose reads are linearizable.
    pub(crate) fn load(&self, id: PartitionId, change: Bytes) -> Result<(), ChangeError> {
        let (mut all, now, table) = (lock(&self.saved), self.partitions.now(), self.memory.tenants.load());
        let Some((saved, copy)) = all.get_mut(&id) else { return Ok(()) };
        let change = later(change, -now.told.wall_ahead_ms);
        let change = read(&change, now.told.steady_ms)?;
        if !(saved.is_snapshot && table.is_quorum(change.tenant))
            && let Some(pool) = Memory::pool_of(copy, &table, change.tenant)
        {
            let (shard, cx) = copy.on(change.tenant, pool, now, 0);
            change.effects.iter().for_each(|effect| shard.apply(&cx, effect, None));
        }
        Ok(())
    }

    /// Drops those that are not to be kept, and those whose partition is seen to go on.
    pub(crate) fn keep_saved(&self, keeps: impl Fn(PartitionId, Saved) -> bool) {
        for (id, saved) in self.saved() {
            if !keeps(id, saved) || self.partitions.get(id).is_none_or(|partition| goes_on(&partition.lock()))
            {
                let dropped = lock(&self.saved).remove(&id);
                drop(dropped.map(|(_, mut copy)| self.memory.retire(&mut copy)));
            }
        }
    }

    /// Whether a partition goes on here from what was saved at a stop. That is dropped once the node is in sync with another primary.
    pub(super) fn resumes(
        &self,
        id: PartitionId,
        guarded: &Guarded,
        owner: &Ownership,
        members: &Members,
    ) -> bool {
        let (mut all, me) = (lock(&self.saved), self.partitions.identity);
        if owner.primary != Some(me)
            && members.in_sync.contains(&me)
            && let Some((_, mut copy)) = all.remove(&id)
        {
            drop(self.memory.retire(&mut copy));
        }
        owner.primary == Some(me)
            && members.in_sync.len() == 1
            && !goes_on(guarded)
            && all.get(&id).is_some_and(|(saved, _)| !saved.is_snapshot && saved.lost == members.lost)
    }

    /// The copy that a partition begins from here, and its last change. One that was lost begins from a snapshot alone.
    pub(super) fn take_saved(&self, id: PartitionId, members: &Members) -> Option<(Sequence, ShardCopy)> {
        let mut all = lock(&self.saved);
        all.get(&id).filter(|(saved, _)| saved.is_snapshot || saved.lost == members.lost)?;
        all.remove(&id).map(|(saved, copy)| (saved.last, copy))
    }

    /// Whether this node is the primary of a partition that has keys, and no replica in sync that stays.
    pub(crate) fn has_last_copies(&self) -> bool {
        self.partitions.all().iter().any(|partition| {
            partition.lock().copy.as_ref().is_some_and(|copy| {
                copy.leading().is_some_and(|leading| leading.heirs().next().is_none())
                    && copy.shard.tenants().any(|tenant| !copy.shard.is_empty(tenant))
            })
        })
    }
}
