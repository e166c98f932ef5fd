//! Replication as replicas' partitions have it: what their primaries tell them is taken in, under each partition's lock.
//!
//! What is to be applied, and when, `predis_replica` says. Does not know how anything travels.

use super::update::Replicas;
use crate::{
    memory::Memory,
    partitions::{Admission, Following, LocalReplica, Moment, Stream},
    replication::{Heard, Outgoing},
    steady::Told,
};
use predis_changes::{ChangeError, Changes, Laid, read};
use predis_replica::{Cursor, Part, Row, may_tell};
use predis_shard::{Discarded, Effect, Value};
use predis_types::{
    Epoch, PartitionId, Replica, TenantId,
    planted::{self, Bug},
};
use std::sync::atomic::Ordering::Relaxed;

impl Replicas {
    /// Takes in what another node tells as the primary of partitions, in a message that it made after a time, in
    /// microseconds of this node's clock; an answer to each. A copy that cannot take in what it is told is made anew.
    pub fn receive(
        &self,
        from: Replica,
        told: impl IntoIterator<Item = Outgoing>,
        made_after: Option<u64>,
    ) -> Vec<Heard> {
        let now = self.partitions.now();
        let heard = told.into_iter().map(|told| self.receive_part(from, told, made_after, now)).collect();
        self.memory.rebalance();
        heard
    }

    fn receive_part(&self, from: Replica, told: Outgoing, made_after: Option<u64>, now: Moment) -> Heard {
        let Outgoing { partition: id, part, page, vouched, sizes, .. } = told;
        let Some(partition) = self.partitions.get(id) else { return Heard::OtherEpoch(Epoch(0)) };
        let mut guarded = partition.lock();
        let (owner, rng) = (guarded.owner, guarded.random());
        let speaks = may_tell(&owner, from, part.epoch);
        let Some(copy) = guarded.replica.as_mut().filter(|_| speaks) else {
            return Heard::OtherEpoch(owner.epoch);
        };
        if !self.admit(id, copy, &part, &sizes) {
            return Heard::NoRoom;
        }
        let Some(following) = copy.following_mut() else { return Heard::OtherEpoch(owner.epoch) };
        let received = following.follow.receive(&part);
        let mut garbage = if received.begin_empty { self.begin_copy(copy) } else { Vec::new() };
        let cursor = copy.following_mut().and_then(|following| following.cursor);
        self.replication.counts.applied.fetch_add(received.apply.len() as u64, Relaxed);
        let mut unread = None;
        for change in received.apply.iter() {
            unread = self.apply(copy, &change, cursor, (now, rng)).err().or(unread);
        }
        if let (true, Some(head), Some(page)) = (received.page, part.page, page) {
            if !page.change.is_empty() {
                // It lies in the memory of a message: what it sets is copied out of there.
                unread = self.apply(copy, &Laid::Among(&page.change), None, (now, rng)).err().or(unread);
            }
            if let Some(following) = copy.following_mut() {
                following.follow.took(head, page.next.is_none());
                following.cursor = page.next;
            }
        }
        let Some(Following { follow, fresh, .. }) = copy.following_mut() else {
            return Heard::OtherEpoch(owner.epoch);
        };
        if let Some(error) = unread {
            tracing::error!(partition = id.0, %error, "a copy is made anew: it cannot take in what it is told");
            self.replication.counts.spoiled.fetch_add(1, Relaxed);
            follow.spoil();
        }
        fresh.heard(&part, follow, made_after.filter(|_| vouched));
        let ack = follow.ack();
        garbage.extend(self.track_first_sync(id, copy, &part));
        drop(guarded);
        drop(garbage);
        Heard::Ack(ack)
    }

    /// Decides how a new replica gets its data: it adopts a retained one, or reserves memory for a full sync. Returns false if
    /// that does not fit.
    fn admit(
        &self,
        id: PartitionId,
        copy: &mut LocalReplica,
        probe: &Part<Changes>,
        sizes: &[(TenantId, u64)],
    ) -> bool {
        let Some(following) = copy.following_mut().filter(|following| following.is_pending()) else {
            return true;
        };
        if let Some(retained) = self.adopt(id, following.lost, probe) {
            self.memory.retire(&mut std::mem::replace(copy, retained));
        } else if self.memory.reserve(id, sizes, |tenant| self.retained_bytes(id, tenant)) {
            following.admission = Admission::Reserved;
        } else {
            return false;
        }
        true
    }

    /// Keeps the reservation of a first sync up to date. The retained replica is freed once that sync supersedes it.
    fn track_first_sync(
        &self,
        id: PartitionId,
        copy: &mut LocalReplica,
        part: &Part<Changes>,
    ) -> Vec<Discarded> {
        let Stream::Follow(following) = &mut copy.stream else { return Vec::new() };
        if following.admission != Admission::Reserved {
            return Vec::new();
        }
        let is_done = following.follow.is_whole() && following.follow.last() >= part.last;
        if is_done {
            following.admission = Admission::Done;
            self.memory.release(id);
        } else {
            self.memory.note_arrived(id, &copy.shard);
        }
        if is_done || !following.is_blank() { self.discard_retained(id) } else { Vec::new() }
    }

    /// Empties a replica's copy, to make it anew.
    fn begin_copy(&self, copy: &mut LocalReplica) -> Vec<Discarded> {
        if let Some(following) = copy.following_mut() {
            following.cursor = Some(Cursor::default());
        }
        self.memory.retire(copy)
    }

    /// Applies a change; of a copy in the making, what a page is still to bring is left out.
    pub(super) fn apply(
        &self,
        copy: &mut LocalReplica,
        laid: &Laid<'_>,
        cursor: Option<Cursor>,
        (now, rng): (Moment, u64),
    ) -> Result<(), ChangeError> {
        let change = read(laid, now.told.steady_ms)?;
        let table = self.memory.tenants.load();
        // This node has applied what the primary had: a tenant that is not here was removed.
        let Some(pool) = Memory::pool_of(copy, &table, change.tenant) else { return Ok(()) };
        let now = Moment { told: Told { steady_ms: change.at_ms, ..now.told }, ..now };
        let (shard, cx) = copy.on(change.tenant, pool, now, rng);
        let torn = planted::active(Bug::ChangeTorn);
        for (at, effect) in change.effects.iter().enumerate().take(if torn { 1 } else { usize::MAX }) {
            let later = |cursor: Cursor| {
                let position = effect.key().map(|key| shard.position(key).bits());
                position.is_some_and(|position| Cursor { tenant: change.tenant, position } >= cursor)
            };
            if !cursor.is_some_and(later) && !shard.apply_renaming(&cx, &change.effects[at..]) {
                let owned = match effect {
                    Effect::Set { value: Value::String(value), .. } => laid.keep(value),
                    _ => None,
                };
                shard.apply(&cx, effect, owned.as_ref());
            }
        }
        Ok(())
    }
}
