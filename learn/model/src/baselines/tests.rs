//! Checks the baselines against plain LRU lists, and against traffic whose result can be worked out by hand.

use predis_policy::PolicyKind;
use predis_types::{Rng, SplitMix64, mix64};
use proptest::prelude::*;

use super::*;
use crate::miniature::Miniature;

/// Shows an access to the baselines. The simulation of the real cache is exact.
fn see(baselines: &mut Baselines, seen: &SampledAccess, now_ms: u64) {
    let access = RealAccess {
        seen,
        is_rebuild: seen.miss_cost.is_known(),
        typical_cost: MissCost::from_micros(8_192),
        is_in_simulation: seen.kind == AccessKind::Hit,
    };
    baselines.see(seen.hash, &access, now_ms);
}

/// A whole cache with its baselines.
struct Rig {
    cache: Miniature,
    baselines: Baselines,
    now_ms: u64,
    hits: u64,
}

impl Rig {
    fn new(policy: PolicyKind, budget: u64) -> Rig {
        let cache = Miniature::new(policy, budget);
        Rig { cache, baselines: Baselines::new(budget, false), now_ms: 0, hits: 0 }
    }

    /// Reads keys, and stores those that are missed.
    fn read(&mut self, keys: impl Iterator<Item = u64>) {
        for hash in keys.map(mix64) {
            let is_hit =
                self.cache.see(hash, &SampledAccess::new(hash, AccessKind::Hit, 1, None), 0).is_some();
            self.hits += u64::from(is_hit);
            for kind in
                if is_hit { &[AccessKind::Hit][..] } else { &[AccessKind::Missed, AccessKind::Inserted] }
            {
                see(&mut self.baselines, &SampledAccess::new(hash, *kind, 1, None), self.now_ms);
            }
        }
    }

    fn hits(&self) -> Hits {
        self.baselines.report().hits
    }
}

/// Returns keys below a bound. Lower keys are more frequent.
fn skewed(count: u64, bound: u64) -> impl Iterator<Item = u64> {
    let mut rng = SplitMix64::new(3);
    (0..count).map(move |_| (0..2).fold(bound, |bound, _| 1 + rng.below(bound)))
}

proptest! {
    #[test]
    fn every_size_agrees_with_a_plain_lru_list(
        requests in prop::collection::vec((0..200u64, prop::bool::weighted(0.1)), 0..600),
        budget in 20..60u64,
    ) {
        let cost = |key: &u64| 1 + key % 5;
        let mut curve = LruCurve::new(budget);
        let mut lists: [Vec<u64>; SIZES] = Default::default();
        for (key, is_delete) in requests {
            let see = |curve: &mut LruCurve, kind| curve.see(key, &SampledAccess::new(key, kind, cost(&key), None), 0);
            let expected = lists.each_ref().map(|list| list.contains(&key));
            lists.iter_mut().for_each(|list| list.retain(|held| *held != key));
            if is_delete {
                see(&mut curve, AccessKind::Removed);
                continue;
            }
            prop_assert_eq!(see(&mut curve, AccessKind::Missed), expected);
            see(&mut curve, AccessKind::Inserted);
            for (list, multiple) in lists.iter_mut().zip(MEMORY_MULTIPLES) {
                list.push(key);
                while list.iter().map(cost).sum::<u64>() as f64 > budget as f64 * multiple.factor {
                    list.remove(0);
                }
            }
        }
    }
}

#[test]
fn the_equivalent_size_is_interpolated_within_the_range() {
    let curve = |crossing: f64| MEMORY_MULTIPLES.map(|multiple| 100.0 * (crossing / multiple.factor).ln());
    for crossing in [0.3, 0.9, 1.6, 7.0] {
        let found = lru_equivalent(&curve(crossing), 1_000.0);
        assert!(matches!(found, Equivalent::About(factor) if (factor - crossing).abs() < 1e-9), "{found:?}");
    }
    assert_eq!(lru_equivalent(&curve(9.0), 1_000.0), Equivalent::MoreThan(8.0));
    assert_eq!(lru_equivalent(&curve(0.2), 1_000.0), Equivalent::LessThan(0.25));
    assert_eq!(lru_equivalent(&[0.4; SIZES], 1_000.0), Equivalent::About(1.0), "a flat curve within noise");
    assert_eq!(MEMORY_MULTIPLES[SAME_SIZE], MemoryMultiple { factor: 1.0, label: "1" });
}

#[test]
fn lru_needs_a_whole_loop_in_memory() {
    for (keys, expected) in [(2_900, 2.5..=3.0), (9_000, 8.0..=8.0)] {
        let mut rig = Rig::new(PolicyKind::Lirs, 1_000);
        rig.read((0..10 * keys).map(|request| request % keys));
        assert_eq!(rig.hits().lru[SAME_SIZE], 0.0);
        let factor = rig.baselines.report().recent_lru_memory.unwrap();
        assert!(expected.contains(&factor), "{keys} keys: {factor}");
    }
}

#[test]
fn a_bounded_sample_finds_the_size_at_which_a_whole_lru_cache_hits_as_often() {
    const READS: u64 = 400_000;
    let mut rig = Rig::new(PolicyKind::S3fifo, 20_000);
    rig.read(skewed(READS, 200_000));
    assert!(rig.baselines.share <= 0.25 && rig.baselines.lru.len() <= MAX_ENTRIES);
    let factor = rig.hits().lru_equivalent().factor();
    let [smaller, larger] = [0.95, 1.05].map(|error| {
        let mut lru = Rig::new(PolicyKind::Lru, (20_000.0 * factor * error) as u64);
        lru.baselines.restart(0.0);
        lru.read(skewed(READS, 200_000));
        lru.hits
    });
    assert!(factor > 1.1 && (smaller..larger).contains(&rig.hits), "{factor} {smaller} {larger}");
}

#[test]
fn there_is_no_difference_while_the_cache_is_not_full() {
    let mut rig = Rig::new(PolicyKind::S3fifo, 1_000);
    // These keys enter unseen, as when a replica is promoted.
    for hash in (0..300).map(mix64) {
        rig.cache.see(hash, &SampledAccess::new(hash, AccessKind::Inserted, 1, None), 0);
    }
    rig.read((0..9_000).map(|request| request % 900));
    let hits = rig.hits();
    assert_eq!([hits.actual, hits.lru[SAME_SIZE], hits.redis_lfu], [8_400.0; 3]);
    assert_eq!(hits.lru_equivalent(), Equivalent::About(1.0));
}

#[test]
fn nothing_counts_until_the_caches_have_warmed_up() {
    let mut rig = Rig::new(PolicyKind::Lru, 100);
    rig.read(0..50);
    rig.baselines.resize(200, 1.0);
    // With 50 keys in it, the cache has evicted twice its new budget after 550 more.
    rig.read(50..600);
    assert_eq!((rig.hits().reads, rig.baselines.report().recent_lru_memory), (50.0, None));
    rig.read(600..610);
    assert_eq!(rig.hits().reads, 60.0);
}

#[test]
fn an_expired_key_frees_its_memory_and_is_missed_unless_it_was_given_more_time() {
    let mut lru = LruCurve::new(2);
    let mut lfu = RedisCache::new(PolicyKind::AllkeysLfu, 2);
    let mut finds = |hash, kind, expire_at_ms, now_ms| {
        let seen = SampledAccess::new(hash, kind, 1, expire_at_ms);
        [lru.see(hash, &seen, now_ms)[SAME_SIZE], lfu.see(hash, &seen, now_ms)]
    };
    finds(1, AccessKind::Inserted, None, 0);
    finds(2, AccessKind::Inserted, Some(5), 0);
    assert_eq!(finds(2, AccessKind::Missed, None, 4), [true; 2]);
    finds(3, AccessKind::Inserted, Some(9), 5);
    assert_eq!(finds(1, AccessKind::Missed, None, 5), [true; 2], "the expired key made room");
    assert_eq!(finds(2, AccessKind::Missed, None, 5), [false; 2]);
    assert_eq!(finds(3, AccessKind::Hit, None, 10), [true; 2]);
    assert_eq!(finds(3, AccessKind::Missed, None, 11), [true; 2]);
}

#[test]
fn expired_keys_do_not_shrink_the_sample() {
    let mut baselines = Baselines::new(1_000, false);
    for now_ms in 0..3 * MAX_ENTRIES as u64 {
        let hash = mix64(now_ms);
        see(&mut baselines, &SampledAccess::new(hash, AccessKind::Inserted, 1, Some(now_ms + 10)), now_ms);
    }
    assert!(baselines.share == 1.0 && baselines.lru.len() <= MAX_ENTRIES);
}

#[test]
fn redis_lfu_protects_frequent_keys_from_a_scan_until_their_counters_decay() {
    let hits_after_a_scan = |pause_ms| {
        let mut rig = Rig::new(PolicyKind::Lru, 1_000);
        rig.read((0..10_000).map(|request| request % 200));
        rig.now_ms += pause_ms;
        rig.read(1_000..6_000);
        let before = rig.hits().redis_lfu;
        rig.read(0..200);
        rig.hits().redis_lfu - before
    };
    assert!(hits_after_a_scan(0) > 190.0);
    assert!(hits_after_a_scan(30 * 60_000) < 10.0);
}

/// Reads pages that cost 1,060 bytes from a real cache that holds 100 of them and has no eviction. Redis takes 1,088 bytes for each.
fn read_pages(baselines: &mut Baselines, pages: impl Iterator<Item = u64>, cost: MissCost) {
    for (now_s, page) in (0..).zip(pages) {
        let kinds =
            if page < 100 { &[AccessKind::Hit][..] } else { &[AccessKind::Missed, AccessKind::Inserted] };
        for kind in kinds {
            see(
                baselines,
                &SampledAccess::new(mix64(page), *kind, 1_060, None).with_miss_cost(cost),
                1_000 * now_s,
            );
        }
    }
}

#[test]
fn redis_gets_the_memory_that_the_process_takes_beyond_the_budget() {
    let lead_with = |extra_bytes| {
        let mut baselines = Baselines::new(106_000, false);
        baselines.set_extra_bytes(extra_bytes);
        read_pages(&mut baselines, (0..15_000).map(|read| read % 150), MissCost::from_micros(8_192));
        let BesideRedis { actual, redis: [lru, _] } = baselines.report().hits.beside_redis;
        actual - lru.benefit
    };
    assert!(lead_with(0).hits > 5_000.0, "a loop is too long for LRU");
    assert!(lead_with(150 * 1_060 - 106_000).hits > -4_000.0, "Redis needs more than that for the same keys");
    let lead = lead_with(150 * 1_088 - 106_000);
    assert_eq!(lead.hits, -50.0 * 99.0);
    assert!((lead.saved_s / lead.hits - 0.008_192).abs() < 1e-9, "{lead:?}");
}

#[test]
fn only_a_miss_that_is_followed_by_a_rebuild_costs_time() {
    let mut baselines = Baselines::new(106_000, false);
    let cost = MissCost::from_micros(8_192);
    read_pages(&mut baselines, [500].into_iter(), cost);
    for _ in 0..10 {
        see(
            &mut baselines,
            &SampledAccess::new(mix64(500), AccessKind::Missed, 0, None).with_miss_cost(cost),
            0,
        );
    }
    assert_eq!(baselines.report().hits.saved.lru_s, 0.0);
    read_pages(&mut baselines, [500].into_iter(), cost);
    assert_eq!(baselines.report().hits.saved.lru_s, 0.008_192);
}

#[test]
fn the_margin_covers_a_lead_on_keys_without_a_cost() {
    let mut baselines = Baselines::new(106_000, false);
    read_pages(&mut baselines, (0..60_000).map(|read| read % 300), MissCost::UNKNOWN);
    let BesideRedis { actual, redis: [lru, _] } = baselines.report().hits.beside_redis;
    let lead = actual - lru.benefit;
    assert!(
        lead.saved_s > 50.0 && (lru.margin.saved_s / lead.saved_s - 1.0).abs() < 0.05,
        "{lead:?}, {lru:?}"
    );
    assert!(lru.margin.hits < lead.hits / 20.0);
}
