//! What a cache begins with: a model that a made-up trace has taught.
//!
//! `PREDIS_BLESS=1 cargo test -p predis-policy` makes its file again.

use std::sync::{Arc, LazyLock};

use super::model::Model;

static START: LazyLock<Arc<Model>> = LazyLock::new(|| {
    Arc::new(Model::from_bytes(include_bytes!("start.bin")).expect("the file is a model: a test makes it"))
});

impl Model {
    /// The one that every cache begins with unless it is given another.
    pub fn start() -> Arc<Model> {
        START.clone()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use predis_types::{Rng, SplitMix64, mix64};

    use super::*;
    use crate::evictor::{Entries, Eviction, Evictor, Shown};
    use crate::kind::PolicyKind;
    use crate::learned::model::ENTRIES;
    use crate::miss_cost::MissCost;
    use crate::policy::Key;
    use crate::pool::Pool;
    use crate::rank::Rank;

    /// Keys of drifting popularity, others that were asked for a while ago, a loop, and keys that come once.
    fn made_up() -> Vec<u64> {
        const POPULAR: u64 = 200_000;
        const LOOP: u64 = 60_000;
        let mut rng = SplitMix64::new(7);
        let mut popular: Vec<u64> = (0..POPULAR).collect();
        let mut fresh = POPULAR + LOOP..;
        let mut asked: Vec<u64> = Vec::new();
        for number in 0..3_000_000u64 {
            let chance = (rng.next_u64() >> 11) as f64 / (1u64 << 53) as f64;
            let key = match rng.below(100) {
                0..55 => {
                    // By Zipf's law with an exponent of 0.9, nearly.
                    let rank = (1.0 + chance * ((POPULAR as f64).powf(0.1) - 1.0)).powf(10.0) as usize - 1;
                    let key = &mut popular[rank.min(POPULAR as usize - 1)];
                    if rng.below(100) == 0 {
                        *key = fresh.next().expect("numbers do not end");
                    }
                    *key
                }
                55..80 if number > 0 => asked[(number - (number as f64).powf(chance) as u64) as usize],
                80..88 => POPULAR + number / 12 % LOOP,
                _ => fresh.next().expect("numbers do not end"),
            };
            asked.push(key);
        }
        asked
    }

    /// An entry that costs one.
    struct One(u64);

    impl Shown for One {
        fn hash(&self) -> u64 {
            self.0
        }

        fn cost(&self) -> u64 {
            1
        }
    }

    #[derive(Default)]
    struct Table(BTreeMap<u64, Rank>);

    impl Entries for Table {
        type Handle = u64;

        fn find(&self, hash: u64, rank: Rank) -> Option<(u64, u64)> {
            (self.0.get(&hash) == Some(&rank)).then_some((hash, 1))
        }

        fn set_rank(&mut self, hash: u64, rank: Rank) {
            self.0.insert(hash, rank);
        }

        fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl Shown)>, Option<u64>) {
            let some = self.0.range(from..).take(64).map(|(hash, rank)| (*rank, One(*hash)));
            (some, self.0.range(from..).nth(64).map(|(hash, _)| *hash))
        }
    }

    /// What the trace teaches in a cache of so many entries.
    fn taught(trace: &[u64], entries: u64) -> Model {
        let pool = Pool::new(PolicyKind::Learned, 1, entries);
        pool.study();
        let (mut evictor, mut table) = (Evictor::new(PolicyKind::Learned), Table::default());
        for key in trace {
            let hash = mix64(*key);
            let rank = if let Some(rank) = table.0.get(&hash) {
                evictor.hit(&pool, (hash, &|| 1), *rank, || MissCost::UNKNOWN, 0)
            } else {
                while pool.over_with(1) {
                    let (_, class) = pool.victim().expect("a full cache has a victim");
                    if let Eviction::Victim(hash) = evictor.evict(&pool, class, 0, &mut table) {
                        table.0.remove(&hash);
                    }
                    pool.publish(0, &mut evictor);
                }
                evictor.insert(&pool, Key { hash, cost: 1, expire_at_ms: None }, MissCost::UNKNOWN, 0)
            };
            table.0.insert(hash, rank);
            pool.publish(0, &mut evictor);
            pool.learn();
        }
        pool.lesson().model.expect("the trace teaches something")
    }

    #[test]
    fn the_table_is_what_the_made_up_trace_teaches() {
        let trace = made_up();
        let caches = [0, 3].map(|octaves| ENTRIES >> octaves);
        let taught = caches.map(|entries| taught(&trace, entries));
        let made = Model::mean(taught.iter().map(|model| (model, 1.0))).expect("there are some").to_bytes();
        if std::env::var_os("PREDIS_BLESS").is_some() {
            let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/learned/start.bin");
            std::fs::write(path, &made).expect("the file can be written");
            return;
        }
        // Mathematical libraries round differently, and one request more or less changes all that follows a little.
        let kept = Model::start().to_bytes();
        let differ: u32 = made.iter().zip(&kept).map(|(made, kept)| u32::from(made.abs_diff(*kept))).sum();
        let sum: u32 = kept.iter().map(|kept| u32::from(*kept)).sum();
        assert!(differ < sum / 20, "{differ} of {sum} differ");
    }
}
