//! LRU caches of several sizes that share one list of keys.
//!
//! A larger LRU cache holds everything that a smaller one holds (Mattson, Gecsei, Slutz, Traiger: "Evaluation Techniques
//! for Storage Hierarchies", 1970). So the keys are kept once, in the order of their last use, and each cache is only a
//! position in that order. A deleted key leaves free memory, as in a real cache, which reuse distances would not show.

use std::collections::{BTreeMap, BTreeSet};

use predis_policy::{AccessKind, SampledAccess};

use super::{MEMORY_MULTIPLES, SAME_SIZE, SIZES};

/// The number of a use. Later uses have higher numbers.
type Stamp = u64;

#[derive(Clone, Copy)]
enum Expiry {
    /// The key has no TTL, or none that is known.
    Never,
    AtMs(u64),
    /// The TTL that the key entered with is over. Changes of a TTL are not sampled, so the entry keeps its position, at
    /// no cost, in case the real cache turns out to have it still.
    Passed,
}

#[derive(Clone, Copy)]
struct Entry {
    hash: u64,
    cost: u64,
    expiry: Expiry,
    /// The number of caches that have missed the key, and get it only with its next write. They are the smallest.
    missed_caches: u8,
}

/// One cache. It holds the entries from `oldest` on.
#[derive(Clone, Copy, Default)]
struct Cache {
    budget: u64,
    used: u64,
    oldest: Stamp,
    /// The cost of what it has evicted since the last reset.
    evicted: u64,
}

pub(super) struct LruCurve {
    caches: [Cache; SIZES],
    /// The entries of the largest cache.
    by_age: BTreeMap<Stamp, Entry>,
    stamps: BTreeMap<u64, Stamp>,
    /// The time in milliseconds and the stamp of every entry that will expire.
    expiring: BTreeSet<(u64, Stamp)>,
    next_stamp: Stamp,
}

impl LruCurve {
    /// Creates empty caches with each of [`MEMORY_MULTIPLES`] of `budget`.
    pub(super) fn new(budget: u64) -> LruCurve {
        let mut curve = LruCurve {
            caches: [Cache::default(); SIZES],
            by_age: BTreeMap::new(),
            stamps: BTreeMap::new(),
            expiring: BTreeSet::new(),
            next_stamp: 0,
        };
        curve.resize(u64::MAX, budget);
        curve
    }

    /// Returns the number of entries in memory.
    pub(super) fn len(&self) -> usize {
        self.by_age.len()
    }

    /// Returns how many times the cache of the real size has evicted its whole budget since the last reset.
    pub(super) fn turnovers(&self) -> u64 {
        let cache = &self.caches[SAME_SIZE];
        cache.evicted / cache.budget.max(1)
    }

    /// Notes that the real cache may have keys that these caches have not seen.
    pub(super) fn reset_evictions(&mut self) {
        self.caches.iter_mut().for_each(|cache| cache.evicted = 0);
    }

    /// Keeps only the keys with a hash below `end_hash`, within the multiples of `budget`.
    pub(super) fn resize(&mut self, end_hash: u64, budget: u64) {
        for stamp in self.stamps.split_off(&end_hash).into_values() {
            self.remove(stamp);
        }
        for (cache, multiple) in self.caches.iter_mut().zip(MEMORY_MULTIPLES) {
            cache.budget = (budget as f64 * multiple.factor) as u64;
        }
        self.evict();
    }

    /// Frees the memory of the entries whose TTL is over.
    pub(super) fn forget_expired(&mut self) {
        self.by_age.retain(|_, entry| {
            let is_expired = matches!(entry.expiry, Expiry::Passed);
            if is_expired {
                self.stamps.remove(&entry.hash);
            }
            !is_expired
        });
    }

    /// Applies an access that the real cache had, and returns which caches had the key.
    ///
    /// An application stores what it missed, so a key that only the real cache had enters at once.
    pub(super) fn see(&mut self, hash: u64, seen: &SampledAccess, now_ms: u64) -> [bool; SIZES] {
        self.expire(now_ms);
        let is_in_real_cache = matches!(seen.kind, AccessKind::Hit | AccessKind::Written);
        let stamp = self.stamps.get(&hash).copied();
        let entry = stamp
            .and_then(|stamp| self.remove(stamp))
            .filter(|entry| is_in_real_cache || !matches!(entry.expiry, Expiry::Passed));
        let stamp = stamp.filter(|_| entry.is_some());
        // A cache that has evicted nothing lacks a key of the real cache only because the key entered unseen.
        let mut found = self.caches.map(|cache| {
            stamp.is_some_and(|stamp| stamp >= cache.oldest) || (is_in_real_cache && cache.evicted == 0)
        });
        found[..entry.map_or(0, |entry| entry.missed_caches.into())].fill(false);
        let expiry = match (seen.kind, entry.map(|entry| entry.expiry)) {
            (AccessKind::Inserted, _) => seen.expire_at_ms.map_or(Expiry::Never, Expiry::AtMs),
            (AccessKind::Hit | AccessKind::Missed, Some(expiry @ Expiry::AtMs(_))) => expiry,
            _ => Expiry::Never,
        };
        let cost = match seen.kind {
            AccessKind::Removed => None,
            AccessKind::Missed | AccessKind::CostStated => entry.map(|entry| entry.cost),
            AccessKind::Hit | AccessKind::Written | AccessKind::Inserted => Some(seen.cost),
        };
        if let Some(cost) = cost.filter(|cost| *cost <= self.caches[SAME_SIZE].budget) {
            let missed_caches =
                found.iter().take_while(|is_found| !**is_found && seen.kind == AccessKind::Missed);
            self.insert(Entry { hash, cost, expiry, missed_caches: missed_caches.count() as u8 });
        }
        found
    }

    fn insert(&mut self, entry: Entry) {
        let stamp = self.next_stamp;
        self.next_stamp += 1;
        self.by_age.insert(stamp, entry);
        self.stamps.insert(entry.hash, stamp);
        if let Expiry::AtMs(at_ms) = entry.expiry {
            self.expiring.insert((at_ms, stamp));
        }
        self.caches.iter_mut().for_each(|cache| cache.used += entry.cost);
        self.evict();
    }

    fn remove(&mut self, stamp: Stamp) -> Option<Entry> {
        let entry = self.by_age.remove(&stamp)?;
        self.stamps.remove(&entry.hash);
        if let Expiry::AtMs(at_ms) = entry.expiry {
            self.expiring.remove(&(at_ms, stamp));
        }
        self.release(stamp, entry.cost);
        Some(entry)
    }

    /// Frees an entry's memory in the caches that hold it.
    fn release(&mut self, stamp: Stamp, cost: u64) {
        self.caches.iter_mut().filter(|cache| stamp >= cache.oldest).for_each(|cache| cache.used -= cost);
    }

    fn expire(&mut self, now_ms: u64) {
        while let Some(&(at_ms, stamp)) = self.expiring.first()
            && at_ms <= now_ms
        {
            self.expiring.pop_first();
            if let Some(entry) = self.by_age.get_mut(&stamp) {
                entry.expiry = Expiry::Passed;
                let cost = std::mem::take(&mut entry.cost);
                self.release(stamp, cost);
            }
        }
    }

    fn evict(&mut self) {
        for cache in self.caches.iter_mut().filter(|cache| cache.used > cache.budget) {
            for (stamp, entry) in self.by_age.range(cache.oldest..) {
                cache.oldest = stamp + 1;
                cache.used -= entry.cost;
                cache.evicted = cache.evicted.saturating_add(entry.cost);
                if cache.used <= cache.budget {
                    break;
                }
            }
        }
        while let Some((&stamp, _)) = self.by_age.first_key_value()
            && stamp < self.caches[SIZES - 1].oldest
        {
            self.remove(stamp);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_that_has_missed_a_key_still_lacks_it_at_the_write() {
        let mut curve = LruCurve::new(100);
        let mut see = |hash, kind| curve.see(hash, &SampledAccess::new(hash, kind, 1, None), 0);
        (0..130).for_each(|hash| _ = see(hash, AccessKind::Inserted));
        let at_miss = see(0, AccessKind::Missed);
        assert!(!at_miss[SAME_SIZE] && at_miss[SIZES - 1]);
        assert_eq!([AccessKind::Missed, AccessKind::Inserted].map(|kind| see(0, kind)), [at_miss; 2]);
        assert_eq!(see(0, AccessKind::Hit), [true; SIZES]);
    }
}
