//! The pool's totals stay correct, and nothing panics, with any ticks, keys and threads.

use std::sync::Mutex;

use predis_policy::{CLASSES, Eviction, PolicyKind, Pool};
use predis_types::{Rng, SplitMix64};
use proptest::prelude::*;

use crate::driver::Partition;

/// One call on a partition, with arguments that need not make sense.
#[derive(Clone, Debug)]
enum Call {
    Touch { key: u64, cost: u64, tick: u64 },
    Resize { key: u64, cost: u64 },
    Remove { key: u64 },
    Evict { class: usize, tick: u64 },
    Move,
}

fn calls() -> impl Strategy<Value = Vec<Call>> {
    let tick = || prop_oneof![5 => 0..1000u64, 1 => any::<u64>(), 1 => Just(u64::MAX)];
    let call = prop_oneof![
        7 => (0..120u64, 0..9u64, tick()).prop_map(|(key, cost, tick)| Call::Touch { key, cost, tick }),
        1 => (0..120u64, 0..9u64).prop_map(|(key, cost)| Call::Resize { key, cost }),
        1 => (0..120u64).prop_map(|key| Call::Remove { key }),
        1 => Just(Call::Move),
        2 => (0..CLASSES + 1, tick()).prop_map(|(class, tick)| Call::Evict { class, tick }),
    ];
    prop::collection::vec(call, 1..800)
}

fn cost_of(partition: &Partition) -> u64 {
    partition.table.0.values().map(|held| held.cost).sum()
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(300) })]

    #[test]
    fn any_calls_keep_the_sums(calls in calls(), kind in prop::sample::select(&PolicyKind::ALL)) {
        let (mut pool, mut other) = (Pool::new(kind, 1, 100), Pool::new(kind, 1, 100));
        let mut partition = Partition::new(kind);
        for call in calls {
            match call {
                Call::Touch { key, cost, tick } => partition.touch(&pool, key, cost, tick),
                Call::Resize { key, cost } => partition.resize(&pool, key, cost),
                Call::Remove { key } => partition.remove(&pool, key),
                Call::Move => if partition.move_to(&other, &pool) {
                    std::mem::swap(&mut pool, &mut other);
                    prop_assert_eq!((other.used(), other.items()), (0, 0));
                },
                Call::Evict { class, tick } => {
                    let before = partition.table.0.len();
                    let judged = partition.evict(&pool, class, tick);
                    let gone = usize::from(matches!(judged, Eviction::Victim(_)));
                    prop_assert_eq!(partition.table.0.len() + gone, before);
                }
            }
            partition.publish(&pool, 0);
            prop_assert_eq!(pool.used(), cost_of(&partition));
            prop_assert_eq!(pool.items(), partition.table.0.len() as u64);
            prop_assert_eq!(pool.victim().is_some(), !partition.table.0.is_empty());
        }
        // Every entry is evicted in the end, whatever its ticks were.
        while let Some((_, class)) = pool.victim() {
            partition.evict(&pool, class, 0);
            partition.publish(&pool, 0);
        }
        prop_assert!(partition.table.0.is_empty());
        prop_assert_eq!((pool.used(), pool.items()), (0, 0));
    }
}

/// One thread's work: random calls on random partitions, evicting while over the budget.
fn work(pool: &Pool, partitions: &[Mutex<Partition>], seed: u64) {
    let mut rng = SplitMix64::new(seed);
    for tick in 0..20_000u64 {
        let at = rng.below(partitions.len() as u64) as usize;
        let (key, cost) = (rng.below(64), rng.below(10));
        let mut partition = partitions[at].lock().expect("no thread panicked");
        match rng.below(8) {
            0 => partition.remove(pool, key),
            _ => partition.touch(pool, key, cost, tick),
        }
        partition.publish(pool, at);
        drop(partition);
        while pool.over() {
            let Some((at, class)) = pool.victim() else { break };
            let mut partition = partitions[at].lock().expect("no thread panicked");
            partition.evict(pool, class, tick);
            partition.publish(pool, at);
        }
    }
}

#[test]
fn threads_on_many_partitions_keep_the_sums_and_the_budget() {
    for kind in PolicyKind::ALL {
        let pool = Pool::new(kind, 16, 1000);
        let partitions: Vec<_> =
            std::iter::repeat_with(|| Mutex::new(Partition::new(kind))).take(16).collect();
        std::thread::scope(|scope| {
            for seed in 0..4 {
                let (pool, partitions) = (&pool, &partitions);
                scope.spawn(move || work(pool, partitions, seed));
            }
        });
        let left: u64 = partitions.iter().map(|partition| cost_of(&partition.lock().unwrap())).sum();
        assert_eq!(pool.used(), left, "{kind}");
        assert!(!pool.over() && left > 500, "{kind}: {left} of 1000 used");
        for (at, partition) in partitions.iter().enumerate() {
            let mut partition = partition.lock().unwrap();
            partition.clear(&pool);
            partition.publish(&pool, at);
        }
        assert_eq!((pool.used(), pool.items(), pool.victim()), (0, 0, None), "{kind}");
    }
}
