//! Keeps each entry's miss cost and access history up to date, and tells the eviction policy what they mean for the entry.

use predis_policy::{Entries as _, History, Key, MissCost, Write, WriteKind};

use super::Keyspace;
use crate::arena::Place;
use crate::context::{Context, Source};
use crate::record;

/// What a write stores.
#[derive(Clone, Copy)]
pub(super) enum Written {
    /// A whole value of this size.
    Value(usize),
    /// A change to the value or to its expiry time.
    Update,
}

/// Describes a write for the cost meter. Returns `None` unless it comes from a client.
#[inline(always)]
pub(super) fn client_write<'k>(
    cx: &Context<'_>,
    (hash, key): (u64, &'k [u8]),
    written: Written,
) -> Option<Write<'k>> {
    let Source::Client { id, write_kind } = cx.source else { return None };
    let (kind, size_bytes) = match written {
        Written::Value(size_bytes) => (write_kind, size_bytes),
        Written::Update => (WriteKind::Update, 0),
    };
    Some(Write { hash, key, size_bytes, kind, client: id, now_us: cx.tick })
}

impl Keyspace {
    pub(super) fn policy_key(&self, hash: u64, at: Place) -> Key {
        Key { hash, cost: self.data.cost_of(at), expire_at_ms: self.data.entry(at).expire_at_ms() }
    }

    /// Registers an entry with the policy as if it had been inserted at `tick`, without counting a request.
    pub(super) fn adopt(&mut self, cx: &Context<'_>, hash: u64, at: Place, tick: u64) {
        let rank = self.evictor.adopt(cx.pool, self.policy_key(hash, at), tick);
        self.data
            .set_rank(at, self.evictor.protect_unless_rebuildable(rank, self.data.entry(at).miss_cost()));
    }

    /// Passes the access history that an entry had elsewhere to the eviction policy, and stores the entry's new rank.
    pub(crate) fn restore_history(&mut self, cx: &Context<'_>, (hash, at): (u64, Place), history: History) {
        if history != History::default() {
            let rank = self.evictor.restore(
                cx.pool,
                self.policy_key(hash, at),
                self.data.arena.rank(at),
                history,
                cx.tick,
            );
            self.data.set_rank(at, rank);
        }
    }

    /// Reports a write of an existing entry to the policy and to the cost meter. The record does not move.
    #[inline(always)]
    pub(super) fn note_write(&mut self, cx: &Context<'_>, key: (u64, &[u8]), at: Place, written: Written) {
        self.note_change(cx, key, at, written);
        self.touch(cx, key.0, at);
    }

    /// Like [`Keyspace::note_write`], but the policy is not told.
    #[inline(always)]
    pub(super) fn note_change(&mut self, cx: &Context<'_>, key: (u64, &[u8]), at: Place, written: Written) {
        // An entry without a miss cost is protected already.
        if record::has_miss_cost(self.data.arena.bytes(at)) {
            self.update_miss_cost(cx, key, at, written);
        }
    }

    #[inline(never)]
    fn update_miss_cost(&mut self, cx: &Context<'_>, key: (u64, &[u8]), at: Place, written: Written) {
        let Some(write) = client_write(cx, key, written) else { return };
        let old_cost = self.data.entry(at).miss_cost();
        let new_cost = cx.pool.meter().note_change(&write, old_cost);
        if new_cost != old_cost {
            self.store_miss_cost(key.0, at, new_cost);
            self.measured = new_cost;
        }
    }

    /// Replaces the miss cost of an entry with one that was stated, or measured elsewhere. Its record may move.
    pub(crate) fn set_miss_cost(&mut self, cx: &Context<'_>, hash: u64, at: Place, miss_cost: MissCost) {
        self.store_miss_cost(hash, at, miss_cost);
        cx.pool.note_stated_cost(hash, miss_cost);
    }

    /// Stores a miss cost that is not empty. The record moves only if it had none.
    fn store_miss_cost(&mut self, hash: u64, at: Place, miss_cost: MissCost) {
        self.data.set_rank(at, self.evictor.protect_unless_rebuildable(self.data.arena.rank(at), miss_cost));
        if !record::set_miss_cost(self.data.arena.bytes_mut(at), miss_cost) {
            let moved_to = self.data.arena.add_changed(at, |parts| parts.miss_cost = miss_cost);
            self.relocate(hash, at, moved_to);
            self.data.arena.kill(at);
        }
    }
}
