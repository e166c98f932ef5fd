//! Tests of the policies that Redis users know: random, the volatile ones, LFU and noeviction.

use std::collections::BTreeSet;

use predis_policy::PolicyKind;

use crate::driver::Cache;

/// Evicts until no key can be evicted, and returns the victims in order.
fn order(cache: &mut Cache) -> Vec<u64> {
    std::iter::from_fn(|| cache.evict(1_000)).collect()
}

#[test]
fn random_evicts_old_and_new_keys_alike() {
    let mut cache = Cache::new(PolicyKind::Random, 4, u64::MAX);
    let (mut next, mut old) = (0..4_000, 0);
    let mut fill = |cache: &mut Cache, keys: usize| {
        next.by_ref().take(keys).for_each(|key| cache.insert(key, 1, key));
    };
    fill(&mut cache, 2_000);
    // Half of the remaining keys are among the first thousand.
    for _ in 0..1_000 {
        old += usize::from(cache.evict(0).unwrap() < 1_000);
    }
    assert!((430..570).contains(&old), "{old} of 1000, at first");
    let left = cache.keys().len();
    fill(&mut cache, left);
    let mut new = 0;
    for _ in 0..1_000 {
        new += usize::from(cache.evict(0).unwrap() >= 2_000);
    }
    assert!((430..570).contains(&new), "{new} of 1000 have just come");
}

#[test]
fn volatile_policies_evict_only_keys_that_expire() {
    for (kind, expected) in [
        (PolicyKind::VolatileTtl, Some([4, 1, 3, 2])),
        (PolicyKind::VolatileLru, Some([2, 3, 4, 1])),
        (PolicyKind::VolatileLfu, None),
        (PolicyKind::VolatileRandom, None),
    ] {
        let mut cache = Cache::new(kind, 1, u64::MAX);
        (0..8).for_each(|key| cache.insert(key, 1, key));
        assert!(!cache.pool.has_victims() && cache.evict(9).is_none(), "{kind}: nothing expires");
        for (key, at) in [(1, 20), (2, 40), (3, 30), (4, 50), (5, 5)] {
            cache.expire(key, Some(at), 10 + key);
        }
        cache.hit(1, 20);
        cache.hit(0, 21);
        cache.expire(4, Some(10), 22);
        cache.expire(5, None, 23);
        let gone = order(&mut cache);
        match expected {
            Some(expected) => assert_eq!(gone, expected, "{kind}"),
            None => assert_eq!(gone.into_iter().collect::<BTreeSet<_>>(), (1..=4).collect(), "{kind}"),
        }
        assert_eq!(
            (cache.keys().len(), cache.pool.used(), cache.pool.has_victims()),
            (4, 4, false),
            "{kind}"
        );
    }
}

#[test]
fn noeviction_evicts_nothing() {
    let mut cache = Cache::new(PolicyKind::Noeviction, 2, 3);
    (0..8).for_each(|key| cache.insert(key, 1, key));
    cache.hit(3, 9);
    cache.expire(4, Some(1), 10);
    assert!(cache.pool.over() && !cache.pool.has_victims());
    assert_eq!((cache.evict(11), cache.keys().len()), (None, 8));
}

#[test]
fn redis_lfu_admits_a_new_working_set_and_exact_lfu_does_not() {
    for (kind, expected) in [(PolicyKind::AllkeysLfu, 900..=1_000), (PolicyKind::Lfu, 0..=10)] {
        let mut cache = Cache::new(kind, 16, 8_000);
        for key in 0..8_000 {
            cache.insert(key, 1, key);
            (0..2).for_each(|_| cache.hit(key, key));
        }
        for round in 1..=10 {
            for key in 10_000..11_000 {
                cache.insert(key, 1, round * 20_000 + key);
                while cache.pool.over() {
                    cache.evict(round * 20_000 + key);
                }
            }
        }
        let admitted = cache.keys().into_iter().filter(|key| *key >= 10_000).count();
        assert!(expected.contains(&admitted), "{kind}: {admitted}");
    }
}

#[test]
fn volatile_lfu_finds_the_few_keys_that_expire() {
    let mut cache = Cache::new(PolicyKind::VolatileLfu, 2, u64::MAX);
    (0..5_000).for_each(|key| cache.insert(key, 1, key));
    (0..5).for_each(|key| cache.expire(key, Some(9), 5_000));
    assert_eq!(order(&mut cache).into_iter().collect::<BTreeSet<_>>(), (0..5).collect());
}
