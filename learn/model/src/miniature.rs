//! A small cache that sees a share of the keys and has that share of the budget: it hits nearly as often as a whole one
//! would (Waldspurger, Saemundsson, Ahmad, Park: "Cache Modeling and Optimization using Miniature Simulations", USENIX ATC
//! 2017).
//!
//! Does not know who sends it requests.

use std::collections::BTreeMap;

use predis_policy::{Deed, Entries, Eviction, Evictor, Key, PolicyKind, Pool, Rank, Seen, Shown};

/// How many entries one step of a walk shows.
const STRIDE: usize = 64;

#[derive(Clone, Copy, Debug)]
struct Held {
    rank: Rank,
    cost: u64,
    expire_at_ms: Option<u64>,
    /// Whether the real cache missed it last time.
    was_missed: bool,
}

/// What is in the cache, by hash.
#[derive(Default)]
struct Table(BTreeMap<u64, Held>);

struct Entry<'a>(u64, &'a Held);

impl Shown for Entry<'_> {
    fn hash(&self) -> u64 {
        self.0
    }

    fn cost(&self) -> u64 {
        self.1.cost
    }
}

impl Entries for Table {
    type Handle = u64;

    fn find(&self, hash: u64, rank: Rank) -> Option<(u64, u64)> {
        self.0.get(&hash).filter(|held| held.rank == rank).map(|held| (hash, held.cost))
    }

    fn set_rank(&mut self, hash: u64, rank: Rank) {
        if let Some(held) = self.0.get_mut(&hash) {
            held.rank = rank;
        }
    }

    fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl Shown)>, Option<u64>) {
        let some = self.0.range(from..).take(STRIDE).map(|(hash, held)| (held.rank, Entry(*hash, held)));
        (some, self.0.range(from..).nth(STRIDE).map(|(hash, _)| *hash))
    }
}

/// The cache.
pub(crate) struct Miniature {
    pool: Pool,
    evictor: Evictor,
    table: Table,
    /// The number of the last request.
    now: u64,
    evictions: u64,
}

impl Miniature {
    /// An empty cache.
    pub(crate) fn new(kind: PolicyKind, budget: u64) -> Miniature {
        let pool = Pool::new(kind, 1, budget);
        Miniature { pool, evictor: Evictor::new(kind), table: Table::default(), now: 0, evictions: 0 }
    }

    /// One with the same keys that goes on by itself. It remembers no keys that left.
    pub(crate) fn fork(&self) -> Miniature {
        let pool = self.pool.fork();
        let mut evictor = Evictor::new(pool.kind());
        for (hash, held) in &self.table.0 {
            evictor.resume(&pool, *hash, held.rank, held.cost);
        }
        pool.publish(0, &mut evictor);
        Miniature { pool, evictor, table: Table(self.table.0.clone()), now: self.now, evictions: 0 }
    }

    /// Its budget and models.
    pub(crate) fn pool(&self) -> &Pool {
        &self.pool
    }

    /// How many keys it has.
    pub(crate) fn len(&self) -> usize {
        self.table.0.len()
    }

    /// How many keys had to go.
    pub(crate) fn evictions(&self) -> u64 {
        self.evictions
    }

    /// Keeps the keys with a hash below `end`, within a budget.
    pub(crate) fn resize(&mut self, end: u64, budget: u64) {
        for (hash, held) in self.table.0.split_off(&end) {
            self.evictor.remove(&self.pool, hash, held.rank, held.cost);
        }
        self.pool.publish(0, &mut self.evictor);
        self.pool.set_budget(budget);
        self.make_room(0);
    }

    /// Has what happened to a key in the real cache happen here; its rank, if it was found.
    ///
    /// An application stores what it missed. So a key that only the real cache had comes in at once, and one that only this cache
    /// had is not used a second time by the write that follows.
    pub(crate) fn see(&mut self, hash: u64, seen: &Seen, now_ms: u64) -> Option<Rank> {
        self.pool.learn();
        let found = self.apply(hash, seen, now_ms);
        if self.evictor.has_news() {
            self.pool.publish(0, &mut self.evictor);
        }
        self.make_room(0);
        found
    }

    fn apply(&mut self, hash: u64, seen: &Seen, now_ms: u64) -> Option<Rank> {
        let Some(held) = self.table.0.get_mut(&hash) else {
            self.insert(hash, seen);
            return None;
        };
        // A key that the real cache still has was given more time.
        let is_over = held.expire_at_ms.take_if(|end| *end <= now_ms).is_some();
        if seen.deed == Deed::Left || is_over && matches!(seen.deed, Deed::Missed | Deed::Entered) {
            self.evictor.remove(&self.pool, hash, held.rank, held.cost);
            self.table.0.remove(&hash);
            self.pool.publish(0, &mut self.evictor);
            self.insert(hash, seen);
            return None;
        }
        if seen.deed != Deed::Missed && held.cost != seen.cost {
            self.evictor.resize(&self.pool, held.rank, (held.cost, seen.cost));
            held.cost = seen.cost;
        }
        let was_missed = std::mem::replace(&mut held.was_missed, seen.deed == Deed::Missed);
        if seen.deed == Deed::Entered {
            held.expire_at_ms = seen.expire_at_ms;
            if was_missed {
                return None;
            }
        }
        self.now += 1;
        held.rank = self.evictor.hit(&self.pool, (hash, &|| held.cost), held.rank, self.now);
        Some(held.rank)
    }

    fn insert(&mut self, hash: u64, &Seen { deed, cost, expire_at_ms, .. }: &Seen) {
        if matches!(deed, Deed::Left | Deed::Missed) || cost > self.pool.budget() {
            return;
        }
        self.now += 1;
        self.make_room(cost);
        let rank = self.evictor.insert(&self.pool, Key { hash, cost, expire_at_ms }, self.now);
        self.table.0.insert(hash, Held { rank, cost, expire_at_ms, was_missed: false });
    }

    fn make_room(&mut self, incoming: u64) {
        while self.pool.over_with(incoming)
            && let Some((_, class)) = self.pool.victim()
        {
            if let Eviction::Victim(hash) = self.evictor.evict(&self.pool, class, self.now, &mut self.table) {
                self.table.0.remove(&hash);
                self.evictions += 1;
            }
            self.pool.publish(0, &mut self.evictor);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_holds_what_the_application_would_have_stored() {
        let mut cache = Miniature::new(PolicyKind::Lru, 10);
        let mut finds = |deed, expiry, now_ms| cache.see(1, &Seen::new(1, deed, 1, expiry), now_ms).is_some();
        assert!(!finds(Deed::Missed, None, 0) && !finds(Deed::Missed, None, 0), "nobody stored it");
        assert!(!finds(Deed::Hit, None, 0) && finds(Deed::Missed, None, 0));
        assert!(!finds(Deed::Entered, Some(5), 0), "the write after a miss is the same use");
        assert!(finds(Deed::Missed, None, 4) && !finds(Deed::Missed, None, 5), "it has expired");
        assert!(!finds(Deed::Entered, Some(7), 6) && finds(Deed::Hit, None, 9), "it was given more time");
        assert!(!finds(Deed::Left, None, 9) && !finds(Deed::Missed, None, 9));
    }
}
