//! Many partitions under one pool evict as one queue would.

use std::collections::BTreeSet;

use predis_policy::{Eviction, PolicyKind, Pool};
use predis_types::{Rng, SplitMix64};
use proptest::prelude::*;

use crate::driver::{Cache, Partition};

/// Requests whose key ranks follow Zipf's law with exponent 0.9, by inverting the cumulative sums.
fn zipf(keys: u64, requests: usize, seed: u64) -> Vec<u64> {
    let weights = (1..=keys).map(|rank| (rank as f64).powf(-0.9));
    let sums: Vec<f64> = weights
        .scan(0.0, |sum, weight| {
            *sum += weight;
            Some(*sum)
        })
        .collect();
    let mut rng = SplitMix64::new(seed);
    let draw = move || {
        let at = (rng.next_u64() >> 11) as f64 / (1u64 << 53) as f64 * sums[sums.len() - 1];
        sums.partition_point(|sum| *sum < at) as u64
    };
    std::iter::repeat_with(draw).take(requests).collect()
}

/// Returns the hit ratio, and the victims in order.
fn replay(kind: PolicyKind, partitions: usize, budget: u64, trace: &[u64]) -> (f64, Vec<u64>) {
    let mut cache = Cache::new(kind, partitions, budget);
    let mut hits = 0;
    let mut gone = Vec::new();
    for (tick, key) in trace.iter().enumerate() {
        let (hit, evicted) = cache.request(*key, 1, tick as u64);
        hits += usize::from(hit);
        gone.extend(evicted);
    }
    (hits as f64 / trace.len() as f64, gone)
}

#[test]
fn lru_and_fifo_evict_the_same_keys_in_the_same_order() {
    let trace = zipf(5000, 40_000, 1);
    for kind in [PolicyKind::Lru, PolicyKind::Fifo] {
        let (_, one) = replay(kind, 1, 250, &trace);
        assert!(one.len() > 10_000, "the cache is far too small for the trace");
        for partitions in [3, 256] {
            assert!(replay(kind, partitions, 250, &trace).1 == one, "{kind} in {partitions}");
        }
    }
}

#[test]
fn s3fifo_hits_as_often_and_more_than_fifo() {
    let trace = zipf(5000, 60_000, 2);
    for budget in [50, 500] {
        let (one, _) = replay(PolicyKind::S3fifo, 1, budget, &trace);
        let (many, _) = replay(PolicyKind::S3fifo, 256, budget, &trace);
        assert!((one - many).abs() < 0.005, "{one} with one partition, {many} with 256");
        let (fifo, _) = replay(PolicyKind::Fifo, 1, budget, &trace);
        assert!(many > fifo + 0.03, "S3-FIFO {many}, FIFO {fifo}");
    }
}

#[test]
fn learned_keeps_a_part_of_a_long_loop() {
    // A loop that is larger than the cache is mixed with keys that are read once. A policy hits only if it keeps a part of
    // the loop for long enough.
    let trace: Vec<u64> =
        (0..300_000).map(|at| if at % 2 == 0 { at / 2 % 700 } else { 10_000 + at }).collect();
    let hits = |kind, partitions| replay(kind, partitions, 500, &trace).0;
    let (one, many) = (hits(PolicyKind::Learned, 1), hits(PolicyKind::Learned, 64));
    assert!((one - many).abs() < 0.01, "{one} with one partition, {many} with 64");
    for kind in [PolicyKind::Lru, PolicyKind::S3fifo] {
        let other = hits(kind, 64);
        assert!(many > other + 0.1, "learned {many}, {kind} {other}");
    }
}

#[test]
fn learned_continues_after_partitions_become_empty() {
    let mut cache = Cache::new(PolicyKind::Learned, 8, 100);
    (0..2_000).for_each(|key| drop(cache.request(key, 1, key)));
    // The next victim is among these.
    for key in cache.keys().into_iter().filter(|key| cache.home(*key) < 6).collect::<Vec<_>>() {
        cache.remove(key);
    }
    let left = cache.keys();
    assert!(!left.is_empty());
    let gone: BTreeSet<u64> = std::iter::from_fn(|| cache.evict(0)).collect();
    assert_eq!(gone, left);
}

#[test]
fn learned_continues_after_a_partition_is_cleared() {
    let pool = Pool::new(PolicyKind::Learned, 4, 10);
    let mut partition = Partition::new(PolicyKind::Learned);
    let fill = |partition: &mut Partition, keys: std::ops::Range<u64>| {
        keys.for_each(|key| partition.touch(&pool, key, 1, key));
        partition.publish(&pool, 3);
    };
    let evict = |partition: &mut Partition| {
        let (_, class) = pool.victim().expect("there are entries");
        let judged = partition.evict(&pool, class, 0);
        partition.publish(&pool, 3);
        matches!(judged, Eviction::Victim(_))
    };
    fill(&mut partition, 0..50);
    assert!(!evict(&mut partition), "it looks at some first");
    // The pool never sees the partition empty, so its candidates include deleted entries.
    partition.clear(&pool);
    fill(&mut partition, 100..150);
    let gone = (0..1_000).filter(|_| pool.items() > 0 && evict(&mut partition)).count();
    assert_eq!(gone, 50);
}

#[test]
fn learned_keeps_what_is_small() {
    let trace = zipf(4000, 200_000, 4);
    let hits = |kind| {
        let mut cache = Cache::new(kind, 16, 4000);
        // Every other key costs sixteen times as much.
        let hit = |(tick, key): (usize, &u64)| cache.request(*key, 1 + key % 2 * 15, tick as u64).0;
        trace.iter().enumerate().map(hit).filter(|hit| *hit).count()
    };
    let (learned, s3fifo) = (hits(PolicyKind::Learned), hits(PolicyKind::S3fifo));
    assert!(learned > s3fifo + trace.len() / 50, "learned {learned}, S3-FIFO {s3fifo}");
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(60) })]

    /// As above with costs, removals and changing costs.
    #[test]
    fn lru_and_fifo_agree_under_any_operations(
        steps in prop::collection::vec((0..8u8, 0..80u64, 1..9u64), 1..400),
        lru in any::<bool>(),
        partitions in 2..256usize,
    ) {
        let kind = if lru { PolicyKind::Lru } else { PolicyKind::Fifo };
        let mut caches = [Cache::new(kind, 1, 60), Cache::new(kind, partitions, 60)];
        for (tick, (what, key, cost)) in steps.into_iter().enumerate() {
            let tick = tick as u64;
            let [one, many] = caches.each_mut().map(|cache| match what {
                0 => { cache.remove(key); Vec::new() }
                1 => { cache.resize(key, cost); cache.make_room(0, tick) }
                _ => cache.request(key, cost, tick).1,
            });
            prop_assert_eq!(one, many);
        }
    }
}

#[test]
fn entries_keep_their_order_in_another_pool() {
    for kind in [PolicyKind::Lru, PolicyKind::Lfu] {
        let (before, after) = (Pool::new(kind, 1, 100), Pool::new(kind, 1, 100));
        let mut partition = Partition::new(kind);
        (0..100).for_each(|key| partition.touch(&before, key, 1, 1 + key));
        (0..50).for_each(|key| partition.touch(&before, key, 1, 200 + key));
        assert!(partition.move_to(&after, &before));
        let judged = std::iter::repeat_with(|| partition.evict(&after, 0, 300));
        assert_eq!(
            judged.take(200).find(|judged| *judged != Eviction::Again),
            Some(Eviction::Victim(50)),
            "{kind}"
        );
    }
    let moves = |from, to| Partition::new(from).move_to(&Pool::new(to, 1, 1), &Pool::new(from, 1, 1));
    assert!(!moves(PolicyKind::Lfu, PolicyKind::Lru));
    assert!(!moves(PolicyKind::Random, PolicyKind::Random), "drawn by what that pool steers by");
}

#[test]
fn a_replica_under_learned_is_promoted_in_constant_time() {
    let pool = Pool::new(PolicyKind::Learned, 1, 100);
    let (copies, mut partition) = (pool.for_replicas(), Partition::new(PolicyKind::Learned));
    (0..100).for_each(|key| partition.touch(&copies, key, 1, key));
    assert!(partition.move_to(&pool, &copies));
    assert_eq!((pool.items(), copies.items()), (100, 0));
    assert!(!partition.move_to(&Pool::new(PolicyKind::Learned, 1, 100), &pool), "that has another clock");
}

#[test]
fn while_models_are_suspended_recency_decides() {
    for (is_suspended, victim) in [(true, 0), (false, 1)] {
        let mut cache = Cache::new(PolicyKind::Learned, 1, 2_000);
        [(0, 1), (1, 1_000), (2, 1)].into_iter().for_each(|(key, cost)| cache.insert(key, cost, key));
        cache.pool.suspend_models(is_suspended);
        assert_eq!(cache.evict(9), Some(victim));
    }
}

#[test]
fn training_statistics_count_the_keys_that_have_not_returned() {
    let mut cache = Cache::new(PolicyKind::Learned, 1, 10_000);
    cache.pool.begin_training();
    // One key in four is read twice, and all before the first table update.
    (0..3_200).chain(0..800).for_each(|key| cache.insert(key, 1, 0));
    cache.pool.learn();
    let model = cache.pool.training_stats().model.unwrap();
    let came_back: f32 = model.cells().take(predis_policy::Model::BYTES / 2).sum();
    assert!((came_back - 0.25).abs() < 0.01, "{came_back}");
}
