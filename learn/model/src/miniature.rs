//! A simulated cache that sees a sample of the keys and has the same share of the budget. Its hit ratio is close to that of
//! the whole cache (Waldspurger, Saemundsson, Ahmad, Park: "Cache Modeling and Optimization using Miniature Simulations", USENIX ATC
//! 2017).

use std::collections::BTreeMap;

use predis_policy::{
    AccessKind, Entries, EntryInfo, Eviction, Evictor, Key, MissCost, PolicyKind, Pool, Rank, SampledAccess,
};

/// The number of entries that one call of [`Entries::walk`] returns.
const STRIDE: usize = 64;

#[derive(Clone, Copy, Debug)]
struct Resident {
    rank: Rank,
    cost: u64,
    miss_cost: MissCost,
    expire_at_ms: Option<u64>,
    /// Whether the real cache missed it last time.
    was_missed: bool,
    is_protected: bool,
}

/// The resident keys, by hash.
#[derive(Default)]
struct Table(BTreeMap<u64, Resident>);

struct Entry<'a>(u64, &'a Resident);

impl EntryInfo for Entry<'_> {
    fn hash(&self) -> u64 {
        self.0
    }

    fn cost(&self) -> u64 {
        self.1.cost
    }

    fn miss_cost(&self) -> MissCost {
        self.1.miss_cost
    }
}

impl Entries for Table {
    type Handle = u64;

    fn find(&self, hash: u64, rank: Rank) -> Option<(u64, u64)> {
        self.0.get(&hash).filter(|resident| resident.rank == rank).map(|resident| (hash, resident.cost))
    }

    fn set_rank(&mut self, hash: u64, rank: Rank) {
        if let Some(resident) = self.0.get_mut(&hash) {
            resident.rank = rank;
        }
    }

    fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl EntryInfo)>, Option<u64>) {
        let some =
            self.0.range(from..).take(STRIDE).map(|(hash, resident)| (resident.rank, Entry(*hash, resident)));
        (some, self.0.range(from..).nth(STRIDE).map(|(hash, _)| *hash))
    }
}

/// A simulated cache. It stores no keys or values, only their hashes and costs.
pub struct Miniature {
    pool: Pool,
    evictor: Evictor,
    table: Table,
    /// The number of the last request.
    now: u64,
    evictions: u64,
}

impl Miniature {
    /// Creates an empty cache.
    pub fn new(kind: PolicyKind, budget: u64) -> Miniature {
        let pool = Pool::new(kind, 1, budget);
        Miniature { pool, evictor: Evictor::new(kind), table: Table::default(), now: 0, evictions: 0 }
    }

    /// Returns an independent copy with the same keys and statistics, but without the history of evicted keys.
    pub fn fork(&self) -> Miniature {
        let pool = self.pool.fork();
        let mut evictor = Evictor::new(pool.kind());
        for (hash, resident) in &self.table.0 {
            evictor.resume(&pool, *hash, resident.rank, resident.cost);
        }
        pool.publish(0, &mut evictor);
        Miniature { pool, evictor, table: Table(self.table.0.clone()), now: self.now, evictions: 0 }
    }

    /// Returns the pool, which has the budget and the models.
    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    /// Returns the number of resident keys.
    pub fn len(&self) -> usize {
        self.table.0.len()
    }

    /// Returns true if no key is resident.
    pub fn is_empty(&self) -> bool {
        self.table.0.is_empty()
    }

    /// Returns the number of keys that were evicted.
    pub fn evictions(&self) -> u64 {
        self.evictions
    }

    /// Returns true if the key of an access to the real cache is resident, and has not expired.
    pub(crate) fn has(&self, hash: u64, seen: &SampledAccess, now_ms: u64) -> bool {
        let is_live = |resident: &Resident| resident.expire_at_ms.is_none_or(|at_ms| now_ms < at_ms);
        self.table.0.get(&hash).is_some_and(|resident| seen.kind == AccessKind::Hit || is_live(resident))
    }

    /// Returns the miss cost of a key, which is unknown unless the key is resident.
    pub fn miss_cost(&self, hash: u64) -> MissCost {
        self.table.0.get(&hash).map_or(MissCost::UNKNOWN, |resident| resident.miss_cost)
    }

    /// Returns true if a key is resident, and may be the only copy of its data.
    pub fn is_protected(&self, hash: u64) -> bool {
        self.table.0.get(&hash).is_some_and(|resident| resident.is_protected)
    }

    /// Removes the keys whose hash is not below `end`, and evicts down to `budget`.
    pub fn resize(&mut self, end: u64, budget: u64) {
        for (hash, resident) in self.table.0.split_off(&end) {
            self.evictor.remove(&self.pool, hash, resident.rank, resident.cost);
        }
        self.pool.publish(0, &mut self.evictor);
        self.pool.set_end_hash(end);
        self.pool.set_budget(budget);
        self.evict_to_fit(0);
    }

    /// Reads a key, and stores it after a miss, as an application would. Returns true if it was a hit.
    pub fn read(&mut self, hash: u64, cost: u64) -> bool {
        self.see(hash, &SampledAccess::new(hash, AccessKind::Hit, cost, None), 0).is_some()
    }

    /// Replays an access to the real cache. Returns the key's rank if it was found.
    ///
    /// An application stores what it misses. A key that only the real cache had is therefore inserted at once, and the write
    /// that follows a miss of the real cache does not count as a second access.
    pub fn see(&mut self, hash: u64, seen: &SampledAccess, now_ms: u64) -> Option<Rank> {
        self.pool.learn();
        let found = self.apply(hash, seen, now_ms);
        if self.evictor.take_changed() {
            self.pool.publish(0, &mut self.evictor);
        }
        self.evict_to_fit(0);
        found
    }

    fn apply(&mut self, hash: u64, seen: &SampledAccess, now_ms: u64) -> Option<Rank> {
        let Some(resident) = self.table.0.get_mut(&hash) else {
            self.insert(hash, seen);
            return None;
        };
        resident.miss_cost = seen.miss_cost.or(resident.miss_cost);
        if seen.kind != AccessKind::Missed {
            resident.is_protected = seen.is_protected;
            resident.rank = self.evictor.protect(resident.rank, seen.is_protected);
        }
        if seen.kind == AccessKind::CostStated {
            self.pool.note_stated_cost(hash, seen.miss_cost);
            return None;
        }
        // If the real cache still has the key, its expiration time was extended.
        let has_expired = resident.expire_at_ms.take_if(|end| *end <= now_ms).is_some();
        if seen.kind == AccessKind::Removed
            || has_expired && matches!(seen.kind, AccessKind::Missed | AccessKind::Inserted)
        {
            self.evictor.remove(&self.pool, hash, resident.rank, resident.cost);
            self.table.0.remove(&hash);
            self.pool.publish(0, &mut self.evictor);
            self.insert(hash, seen);
            return None;
        }
        if seen.kind != AccessKind::Missed && resident.cost != seen.cost {
            self.evictor.resize(&self.pool, resident.rank, (resident.cost, seen.cost));
            resident.cost = seen.cost;
        }
        let was_missed = std::mem::replace(&mut resident.was_missed, seen.kind == AccessKind::Missed);
        if seen.kind == AccessKind::Inserted {
            resident.expire_at_ms = seen.expire_at_ms;
            if was_missed {
                return None;
            }
        }
        self.now += 1;
        resident.rank = self.evictor.note_access(
            &self.pool,
            (hash, &|| resident.cost),
            resident.rank,
            || resident.miss_cost,
            self.now,
            AccessKind::Hit,
        );
        Some(resident.rank)
    }

    fn insert(
        &mut self,
        hash: u64,
        &SampledAccess { kind, cost, expire_at_ms, miss_cost, is_protected, .. }: &SampledAccess,
    ) {
        if matches!(kind, AccessKind::Removed | AccessKind::Missed | AccessKind::CostStated)
            || cost > self.pool.budget()
        {
            return;
        }
        self.now += 1;
        self.evict_to_fit(cost);
        let rank = self.evictor.insert(&self.pool, Key { hash, cost, expire_at_ms }, miss_cost, self.now);
        let rank = self.evictor.protect(rank, is_protected);
        self.table
            .0
            .insert(hash, Resident { rank, cost, miss_cost, expire_at_ms, was_missed: false, is_protected });
    }

    fn evict_to_fit(&mut self, incoming: u64) {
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
    use predis_types::{Rng, SplitMix64, mix64};

    use super::*;

    #[test]
    fn index_keys_outlive_their_results_but_do_not_fill_the_cache() {
        // The traits are those of measured keys in a pair; see `replica.proto`.
        let [index, result] = [0xfd, 0x0d].map(|traits| MissCost::from_bytes([100, traits]));
        let mut cache = Miniature::new(PolicyKind::Learned, 1_000 * 30_000);
        let mut rng = SplitMix64::new(1);
        let [mut hits, mut orphans] = [0, 0];
        for _ in 0..150_000 {
            let page = (0..4).fold(1_000_000, |bound, _| 1 + rng.below(bound));
            let [has_index, has_result] = [(0, 250, index), (1, 30_000, result)].map(|(part, size, cost)| {
                let hash = mix64(2 * page + part);
                cache
                    .see(hash, &SampledAccess::new(hash, AccessKind::Hit, size, None).with_miss_cost(cost), 0)
                    .is_some()
            });
            hits += u32::from(has_result);
            orphans += u32::from(has_result && !has_index);
        }
        assert!(orphans < hits / 100, "{orphans} of {hits} hits had lost their index");
        assert!(cache.len() < 12_000, "{} keys", cache.len());
    }

    #[test]
    fn it_holds_what_the_application_would_have_stored() {
        let mut cache = Miniature::new(PolicyKind::Lru, 10);
        let mut finds =
            |kind, expiry, now_ms| cache.see(1, &SampledAccess::new(1, kind, 1, expiry), now_ms).is_some();
        assert!(
            !finds(AccessKind::Missed, None, 0) && !finds(AccessKind::Missed, None, 0),
            "nobody stored it"
        );
        assert!(!finds(AccessKind::Hit, None, 0) && finds(AccessKind::Missed, None, 0));
        assert!(!finds(AccessKind::Inserted, Some(5), 0), "the write after a miss is the same use");
        assert!(finds(AccessKind::Missed, None, 4) && !finds(AccessKind::Missed, None, 5), "it has expired");
        assert!(
            !finds(AccessKind::Inserted, Some(7), 6) && finds(AccessKind::Hit, None, 9),
            "it was given more time"
        );
        assert!(!finds(AccessKind::Removed, None, 9) && !finds(AccessKind::Missed, None, 9));
    }
}
