//! Access histories carry the eviction order over a restart and a change of policy.

use predis_policy::{AccessProfile, MissCost, Model, PolicyKind};

use crate::driver::Cache;

const KEYS: u64 = 4_000;
const SECOND: u64 = 1_000_000;

fn is_hot(key: u64) -> bool {
    key.is_multiple_of(10)
}

/// Fills half of a cache, reads the hot keys for a while, and loads all keys into a cache whose clocks start at 0.
fn restarted(before: PolicyKind, after: PolicyKind) -> Cache {
    let mut old = Cache::new(before, 4, 2 * KEYS);
    (0..KEYS).for_each(|key| old.insert(key, 1, key));
    for round in 1..=20 {
        (0..KEYS).filter(|key| is_hot(*key)).for_each(|key| old.hit(key, round * SECOND + key));
    }
    let mut new = Cache::new(after, 4, 2 * KEYS);
    for (key, history) in old.histories(21 * SECOND) {
        let saved = AccessProfile { history, miss_cost: MissCost::UNKNOWN }.to_bytes();
        new.load(key, AccessProfile::from_bytes(saved).history, 0);
    }
    new
}

#[test]
fn hot_keys_outlast_cold_ones_after_a_restart_or_a_change_of_policy() {
    use PolicyKind::{AllkeysLfu, Fifo, Learned, Lru, Noeviction, S3fifo, TwoQueues};
    // FIFO ignores hits, and so does 2Q until a key has been evicted once.
    let same =
        PolicyKind::every().filter(|kind| kind.ranks_all_entries() && ![Fifo, TwoQueues].contains(kind));
    let changes = [
        (Lru, Learned),
        (AllkeysLfu, Learned),
        (Learned, Lru),
        (Learned, AllkeysLfu),
        (Noeviction, Lru),
        (S3fifo, Lru),
    ];
    for (before, after) in same.map(|kind| (kind, kind)).chain(changes) {
        let mut cache = restarted(before, after);
        for key in KEYS..KEYS * 5 / 2 {
            cache.insert(key, 1, key);
            while cache.pool.over() {
                cache.evict(key).expect("a full cache has a victim");
            }
        }
        let kept = cache.keys().into_iter().filter(|key| *key < KEYS && is_hot(*key)).count();
        assert!(kept >= 395, "from {before} to {after}: {kept} of 400");
    }
}

#[test]
fn a_model_that_was_set_before_the_keys_arrived_evicts_like_one_that_was_set_afterwards() {
    let victims = |is_set_first: bool| {
        let mut old = Cache::new(PolicyKind::Learned, 1, KEYS);
        for tick in 0..3 * KEYS {
            old.request(if tick < KEYS { tick * 10 % 1_000 } else { tick }, 1, tick);
        }
        let mut new = Cache::new(PolicyKind::Learned, 1, KEYS);
        new.pool.reset_to_model(Model::start(), false);
        old.histories(SECOND).into_iter().for_each(|(key, history)| new.load(key, history, 0));
        if !is_set_first {
            new.pool.reset_to_model(Model::start(), false);
        }
        (0..KEYS / 4).flat_map(|tick| new.request(10 * KEYS + tick, 1, tick).1).collect::<Vec<_>>()
    };
    assert!(victims(true) == victims(false));
}
