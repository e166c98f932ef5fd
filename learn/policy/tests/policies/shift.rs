//! How the `learned` policy reacts when the workload shifts.

use predis_policy::{Model, PolicyKind};
use predis_types::{Rng, SplitMix64};

use crate::driver::Cache;

const ENTRIES: u64 = 2_000;

/// The size for which the manual states the loss after a shift. A smaller cache needs relatively more evidence to detect one.
const LARGE_ENTRIES: u64 = 10_000;

/// A cache with a seeded source of requests.
struct Workload {
    cache: Cache,
    entries: u64,
    rng: SplitMix64,
    tick: u64,
}

impl Workload {
    /// Returns a cache that has learned the first key set.
    fn warm(kind: PolicyKind, seed: u64) -> Workload {
        Workload::warm_with(ENTRIES, kind, seed)
    }

    fn warm_with(entries: u64, kind: PolicyKind, seed: u64) -> Workload {
        let mut workload =
            Workload { cache: Cache::new(kind, 4, entries), entries, rng: SplitMix64::new(seed), tick: 0 };
        workload.popular(0, 30 * entries as u32);
        workload
    }

    fn request(&mut self, key: u64) -> bool {
        self.tick += 1;
        self.cache.pool.learn();
        self.cache.request(key, 1, self.tick).0
    }

    /// Requests keys of skewed popularity from one key set, and returns the hit ratio.
    fn popular(&mut self, key_set: u64, requests: u32) -> f64 {
        let mut hits = 0;
        for _ in 0..requests {
            let range = (self.entries / 4) << self.rng.below(6);
            let key = key_set << 32 | self.rng.below(range);
            hits += u32::from(self.request(key));
        }
        f64::from(hits) / f64::from(requests)
    }

    fn old_residents(&self) -> usize {
        self.cache.keys().range(..1 << 32).count()
    }

    /// The shift is dated by a sample, so the last few old keys may count as new.
    fn assert_shifted(&self) {
        assert_eq!(self.cache.pool.shifts(), 1);
        assert!(self.old_residents() < self.entries as usize / 100, "{}", self.old_residents());
    }
}

#[test]
fn after_a_shift_the_old_keys_leave_and_the_hit_ratio_keeps_up_with_lru() {
    for seed in 0..3 {
        let mut learned = Workload::warm_with(LARGE_ENTRIES, PolicyKind::Learned, seed);
        let mut lru = Workload::warm_with(LARGE_ENTRIES, PolicyKind::Lru, seed);
        assert_eq!(learned.cache.pool.shifts(), 0, "steady traffic is no shift");

        let behind = lru.popular(1, 50_000) - learned.popular(1, 50_000);
        assert!(behind < 0.02, "seed {seed}: {behind} behind LRU");
        learned.assert_shifted();
    }
}

#[test]
fn a_scan_does_not_flush_the_cache() {
    let mut workload = Workload::warm(PolicyKind::Learned, 1);
    for key in 0..2 * ENTRIES {
        workload.request(2 << 32 | key);
    }
    assert_eq!(workload.cache.pool.shifts(), 0);
    assert!(workload.old_residents() > ENTRIES as usize / 2, "{}", workload.old_residents());
}

#[test]
fn a_retracted_shift_restores_the_statistics() {
    let mut workload = Workload::warm(PolicyKind::Learned, 1);
    let weight = |workload: &Workload| workload.cache.pool.snapshot().unwrap().settings().weight;
    workload.popular(0, 100_000);
    let before = weight(&workload);

    workload.popular(1, 3_000);
    assert_eq!(workload.cache.pool.shifts(), 1);
    assert!(weight(&workload) < before * 2 / 3, "{} of {before}", weight(&workload));
    workload.popular(0, 1_000);
    assert!(weight(&workload) > before * 9 / 10, "{} of {before}", weight(&workload));
}

#[test]
fn a_frozen_model_outlasts_a_shift() {
    let mut workload = Workload::warm(PolicyKind::Learned, 1);
    workload.cache.pool.reset_to_model(Model::lfu().into(), false);
    workload.popular(1, 10_000);
    workload.assert_shifted();
    assert_eq!(workload.cache.pool.snapshot().unwrap().to_bytes(), Model::lfu().to_bytes());
}
