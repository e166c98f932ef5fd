//! The built-in model, which is trained on a synthetic trace.
//!
//! `PREDIS_BLESS=1 cargo test -p predis-policy` regenerates its file.

use std::sync::{Arc, LazyLock};

use super::model::{Model, Settings};

static START: LazyLock<Arc<Model>> = LazyLock::new(|| {
    Arc::new(Model::from_bytes(include_bytes!("start.bin")).expect("the file is a model: a test makes it"))
});

impl Model {
    /// Returns the model that a cache starts with unless it is given another.
    pub fn start() -> Arc<Model> {
        START.clone()
    }

    /// Returns the same model with a cost exponent.
    pub fn start_weighted(cost_exponent_percent: u8) -> Arc<Model> {
        Arc::new(START.with_settings(Settings { cost_exponent_percent, ..Settings::DEFAULT }))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use predis_types::{Rng, SplitMix64, mix64};

    use super::*;
    use crate::evictor::{Entries, EntryInfo, Eviction, Evictor};
    use crate::kind::PolicyKind;
    use crate::learned::model::ENTRIES;
    use crate::miss_cost::MissCost;
    use crate::policy::Key;
    use crate::pool::Pool;
    use crate::rank::Rank;
    use crate::sample::AccessKind;

    /// Returns a trace that mixes drifting popularity, repeats of earlier requests, a loop, and keys that are used once.
    fn synthetic_trace() -> Vec<u64> {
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
                    // This approximates a Zipf distribution with an exponent of 0.9.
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

    impl EntryInfo for One {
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

        fn walk(&self, from: u64) -> (impl Iterator<Item = (Rank, impl EntryInfo)>, Option<u64>) {
            let some = self.0.range(from..).take(64).map(|(hash, rank)| (*rank, One(*hash)));
            (some, self.0.range(from..).nth(64).map(|(hash, _)| *hash))
        }
    }

    /// Trains a model on the trace in a cache of `entries`.
    fn trained(trace: &[u64], entries: u64) -> Model {
        let pool = Pool::new(PolicyKind::Learned, 1, entries);
        pool.begin_training();
        let (mut evictor, mut table) = (Evictor::new(PolicyKind::Learned), Table::default());
        for key in trace {
            let hash = mix64(*key);
            let rank = if let Some(rank) = table.0.get(&hash) {
                evictor.note_access(&pool, (hash, &|| 1), *rank, || MissCost::UNKNOWN, 0, AccessKind::Hit)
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
        pool.training_stats().model.expect("the trace teaches something")
    }

    #[test]
    fn the_built_in_model_matches_the_synthetic_trace() {
        let trace = synthetic_trace();
        let caches = [0, 3].map(|octaves| ENTRIES >> octaves);
        let trained = caches.map(|entries| trained(&trace, entries));
        let made = Model::mean(trained.iter().map(|model| (model, 1.0))).expect("there are some").to_bytes();
        if std::env::var_os("PREDIS_BLESS").is_some() {
            let path = concat!(env!("CARGO_MANIFEST_DIR"), "/src/learned/start.bin");
            std::fs::write(path, &made).expect("the file can be written");
            return;
        }
        // Math libraries round differently, and one different eviction changes all later counts slightly.
        let kept = Model::start().to_bytes();
        let differ: u32 = made.iter().zip(&kept).map(|(made, kept)| u32::from(made.abs_diff(*kept))).sum();
        let sum: u32 = kept.iter().map(|kept| u32::from(*kept)).sum();
        assert!(differ < sum / 20, "{differ} of {sum} differ");
    }
}
