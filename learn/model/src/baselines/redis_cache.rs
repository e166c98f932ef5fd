//! A simulation of Redis's eviction policies with their default settings.
//!
//! Redis evicts the best of a few random keys: the one that has been idle for the most seconds, or the one with the lowest logarithmic
//! counter. The counter falls for every minute without a use. A sample of the keys sees each key as often as Redis would, so the times
//! need no scaling.

use std::collections::{BTreeMap, BTreeSet};

use predis_policy::{AccessKind, BestSamples, LfuCounter, LfuSettings, PolicyKind, SampledAccess};
use predis_types::{Rng, SplitMix64};

/// The number of random entries among which one with an expiry time is looked for.
const VOLATILE_ATTEMPTS: usize = 64;

#[derive(Clone, Copy)]
struct Entry {
    hash: u64,
    cost: u64,
    expire_at_ms: Option<u64>,
    counter: LfuCounter,
    /// The second of the last use.
    used_at_s: u64,
    /// Whether the real cache missed the key last time. The write that follows would not have happened here.
    was_missed: bool,
}

impl Entry {
    fn is_live(&self, now_ms: u64) -> bool {
        self.expire_at_ms.is_none_or(|at_ms| now_ms < at_ms)
    }

    fn decayed_counter(&self, now_s: u64) -> LfuCounter {
        self.counter.decayed((now_s / 60).saturating_sub(self.used_at_s / 60), LfuSettings::DECAY_MINUTES)
    }
}

/// A simulated Redis. It stores no keys or values, only their hashes and sizes.
pub struct RedisCache {
    policy: PolicyKind,
    budget: u64,
    used: u64,
    entries: Vec<Entry>,
    /// The position of each hash in `entries`.
    positions: BTreeMap<u64, usize>,
    /// The time in milliseconds and the hash of every entry that will expire.
    expiring: BTreeSet<(u64, u64)>,
    /// The hashes of the candidates for eviction.
    pool: BestSamples<u64>,
    now_s: u64,
    has_been_full: bool,
    rng: SplitMix64,
}

impl RedisCache {
    /// The policies that can be simulated.
    pub const POLICIES: [PolicyKind; 7] = [
        PolicyKind::Lru,
        PolicyKind::AllkeysLfu,
        PolicyKind::Random,
        PolicyKind::VolatileLru,
        PolicyKind::VolatileLfu,
        PolicyKind::VolatileRandom,
        PolicyKind::VolatileTtl,
    ];

    /// Creates an empty cache of `budget` bytes with one of [`RedisCache::POLICIES`].
    pub fn new(policy: PolicyKind, budget: u64) -> RedisCache {
        RedisCache {
            policy,
            budget,
            used: 0,
            entries: Vec::new(),
            positions: BTreeMap::new(),
            expiring: BTreeSet::new(),
            pool: BestSamples::default(),
            now_s: 0,
            has_been_full: false,
            // The seed is a constant, so that every run is the same.
            rng: SplitMix64::new(0),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns true if the cache has been full.
    pub fn has_been_full(&self) -> bool {
        self.has_been_full
    }

    /// Returns the memory of the keys that have not expired.
    pub fn used_bytes(&self, now_ms: u64) -> u64 {
        self.entries.iter().filter(|entry| entry.is_live(now_ms)).map(|entry| entry.cost).sum()
    }

    /// Reads a key, and returns true if the cache has it.
    pub fn get(&mut self, hash: u64, now_ms: u64) -> bool {
        self.live_entry(hash, now_ms)
            .map(|position| self.entries[position] = self.touched(self.entries[position]))
            .is_some()
    }

    /// Stores a key that takes `cost` bytes.
    pub fn set(&mut self, hash: u64, cost: u64, expire_at_ms: Option<u64>, now_ms: u64) {
        self.now_s = now_ms / 1_000;
        let entry = match self.remove(hash).filter(|entry| entry.is_live(now_ms)) {
            Some(entry) => Entry { cost, expire_at_ms, ..self.touched(entry) },
            None => self.new_entry(hash, cost, expire_at_ms),
        };
        self.store(entry, now_ms);
    }

    /// Changes a key's expiry time, if the cache has the key.
    pub fn expire(&mut self, hash: u64, expire_at_ms: Option<u64>, now_ms: u64) {
        if let Some(position) = self.live_entry(hash, now_ms) {
            self.set(hash, self.entries[position].cost, expire_at_ms, now_ms);
        }
    }

    /// Deletes a key.
    pub fn delete(&mut self, hash: u64) {
        self.remove(hash);
    }

    /// Sets the time, and returns the position of a key that has not expired.
    fn live_entry(&mut self, hash: u64, now_ms: u64) -> Option<usize> {
        self.now_s = now_ms / 1_000;
        self.positions.get(&hash).copied().filter(|position| self.entries[*position].is_live(now_ms))
    }

    /// Notes that the real cache may have keys that this cache has not seen.
    pub(super) fn reset_evictions(&mut self) {
        self.has_been_full = false;
    }

    /// Keeps only the keys with a hash below `end_hash`, within `budget`.
    pub(super) fn resize(&mut self, end_hash: u64, budget: u64) {
        while let Some((&hash, _)) = self.positions.range(end_hash..).next() {
            self.remove(hash);
        }
        self.budget = budget;
        self.evict(0);
        self.entries.shrink_to(2 * self.entries.len());
    }

    /// Applies an access that the real cache had, and returns true if this cache had the key.
    ///
    /// An application stores what it missed, so a key that only the real cache had enters at once.
    pub(super) fn see(&mut self, hash: u64, seen: &SampledAccess, now_ms: u64) -> bool {
        self.now_s = now_ms / 1_000;
        // Most accesses are hits that change neither the size nor the expiry time.
        if let Some(&position) = self.positions.get(&hash).filter(|_| seen.kind == AccessKind::Hit)
            && let entry = self.entries[position]
            && entry.cost == seen.cost
            && entry.is_live(now_ms)
        {
            self.entries[position] = self.after_use(entry, seen);
            return true;
        }
        let is_in_real_cache = matches!(seen.kind, AccessKind::Hit | AccessKind::Written);
        let entry = self.remove(hash).and_then(|entry| match entry.expire_at_ms {
            // A key that the real cache still has was given more time.
            Some(at_ms) if at_ms <= now_ms => {
                is_in_real_cache.then_some(Entry { expire_at_ms: None, ..entry })
            }
            _ => Some(entry),
        });
        // A cache that has evicted nothing lacks a key of the real cache only because the key entered unseen.
        let found = entry.is_some() || (is_in_real_cache && !self.has_been_full);
        let updated = match (entry, seen.kind) {
            (_, AccessKind::Removed) | (None, AccessKind::Missed) => None,
            (Some(entry), _) => Some(self.after_use(entry, seen)),
            (None, _) => Some(self.new_entry(hash, seen.cost, seen.expire_at_ms)),
        };
        if let Some(updated) = updated {
            self.store(updated, now_ms);
        }
        found
    }

    fn after_use(&mut self, mut entry: Entry, seen: &SampledAccess) -> Entry {
        let is_refill = entry.was_missed && seen.kind == AccessKind::Inserted;
        entry.was_missed = seen.kind == AccessKind::Missed;
        if seen.kind != AccessKind::Missed {
            entry.cost = seen.cost;
        }
        if matches!(seen.kind, AccessKind::Inserted | AccessKind::Written) {
            entry.expire_at_ms = seen.expire_at_ms;
        }
        if is_refill { entry } else { self.touched(entry) }
    }

    fn touched(&mut self, entry: Entry) -> Entry {
        let counter =
            entry.decayed_counter(self.now_s).incremented(LfuSettings::LOG_FACTOR, self.rng.next_u64());
        Entry { counter, used_at_s: self.now_s, ..entry }
    }

    fn new_entry(&self, hash: u64, cost: u64, expire_at_ms: Option<u64>) -> Entry {
        Entry {
            hash,
            cost,
            expire_at_ms,
            counter: LfuCounter::INITIAL,
            used_at_s: self.now_s,
            was_missed: false,
        }
    }

    /// Frees memory for an entry and inserts it, unless it cannot fit.
    fn store(&mut self, entry: Entry, now_ms: u64) {
        if entry.cost > self.budget {
            return;
        }
        self.expire_for(entry.cost, now_ms);
        self.evict(entry.cost);
        if self.lacks_memory_for(entry.cost) {
            self.has_been_full = true;
        } else {
            self.insert(entry);
        }
    }

    fn insert(&mut self, entry: Entry) {
        self.used += entry.cost;
        self.positions.insert(entry.hash, self.entries.len());
        self.expiring.extend(entry.expire_at_ms.map(|at_ms| (at_ms, entry.hash)));
        self.entries.push(entry);
    }

    fn remove(&mut self, hash: u64) -> Option<Entry> {
        let position = self.positions.remove(&hash)?;
        let entry = self.entries.swap_remove(position);
        if let Some(moved) = self.entries.get(position) {
            self.positions.insert(moved.hash, position);
        }
        if let Some(at_ms) = entry.expire_at_ms {
            self.expiring.remove(&(at_ms, hash));
        }
        self.used -= entry.cost;
        Some(entry)
    }

    fn lacks_memory_for(&self, cost: u64) -> bool {
        self.used.saturating_add(cost) > self.budget
    }

    /// Removes expired keys until `cost` fits. Redis would have removed them in the background.
    fn expire_for(&mut self, cost: u64, now_ms: u64) {
        while self.lacks_memory_for(cost)
            && let Some(&(at_ms, hash)) = self.expiring.first()
            && at_ms <= now_ms
        {
            self.remove(hash);
        }
    }

    /// Returns a random entry that the policy may evict.
    fn sample(&mut self) -> Option<Entry> {
        if self.entries.is_empty() {
            return None;
        }
        let mut random = || self.entries[self.rng.below(self.entries.len() as u64) as usize];
        if !self.policy.depends_on_expiry() {
            return Some(random());
        }
        let (_, next_to_expire) = self.expiring.first()?;
        let found = (0..VOLATILE_ATTEMPTS).map(|_| random()).find(|entry| entry.expire_at_ms.is_some());
        found.or(self.positions.get(next_to_expire).map(|position| self.entries[*position]))
    }

    /// Evicts keys until `cost` fits, or the policy may evict no more.
    fn evict(&mut self, cost: u64) {
        while self.lacks_memory_for(cost) {
            for _ in 0..LfuSettings::SAMPLES {
                let Some(entry) = self.sample() else { return };
                let score = match self.policy {
                    PolicyKind::AllkeysLfu | PolicyKind::VolatileLfu => {
                        entry.decayed_counter(self.now_s).0.into()
                    }
                    PolicyKind::Random | PolicyKind::VolatileRandom => self.rng.next_u64(),
                    PolicyKind::VolatileTtl => entry.expire_at_ms.unwrap_or(u64::MAX),
                    _ => u64::MAX - self.now_s.saturating_sub(entry.used_at_s),
                };
                self.pool.offer(score, entry.hash);
            }
            // A candidate may have been removed since it was sampled.
            while let Some(hash) = self.pool.pop() {
                if self.remove(hash).is_some() {
                    self.has_been_full = true;
                    break;
                }
            }
        }
    }
}
