//! LRU and LFU as frozen tables. Tests use them as models whose behaviour is known.
//!
//! `learned` divides an entry's density by its size. These tables therefore behave like the policies that they are named after
//! if all entries have the same size, and otherwise also prefer to evict large entries.

use super::counts::{AGES, Counts, age_begins};
use super::model::Model;
use super::reuse::parts_of;

/// Returns a frozen model. `hazard` gives the probability that a key is reused within the next request, from its
/// frequency level and its age in requests.
fn frozen_table(hazard: impl Fn(usize, f64) -> f64) -> Model {
    let mut counts = Counts::default();
    for (cell, (ended, passed)) in counts.ended.iter_mut().zip(&mut counts.passed).enumerate() {
        let (_, level) = parts_of(cell / AGES);
        let from = age_begins(cell % AGES);
        let to = age_begins(cell % AGES + 1);
        let not_reused = (-hazard(level, (from + to) / 2.0) * (to - from)).exp();
        *ended = (1.0 - not_reused) as f32;
        *passed = not_reused as f32;
    }
    Model::new(counts).frozen()
}

impl Model {
    /// Returns a frozen model that evicts the least recently used entry.
    pub fn lru() -> Model {
        frozen_table(|_, age| 0.5 / (age + 1.0))
    }

    /// Returns a frozen model that evicts the least frequently used entry. Frequencies are rounded to about a power of two,
    /// and an entry loses one such level whenever its idle time grows eightfold, so that old favourites leave in the end.
    pub fn lfu() -> Model {
        frozen_table(|level, age| 2e-7 * (level as f64).exp2() / (age + 1.0).cbrt())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::learned::density::HitDensity;
    use crate::learned::reuse::Reuse;

    const NOW: u64 = 1 << 40;

    /// Returns the table that a cache of `entries` derives from a model that was stored as bytes.
    fn density(model: &Model, entries: u64) -> HitDensity {
        let mut counts = Counts::default();
        Model::from_bytes(&model.to_bytes()).unwrap().add_to(&mut counts, entries, 5_000.0);
        let density = HitDensity::default();
        density.learn(&counts);
        density
    }

    /// Returns the history of a key that was used `uses` times, `gap` requests apart, and last `idle` requests ago.
    fn history(uses: u64, gap: u64, idle: u64) -> Reuse {
        let first = NOW - idle - (uses - 1) * gap;
        (1..uses).fold(Reuse::first(first), |reuse, number| reuse.used(first + number * gap, 0))
    }

    #[test]
    fn lru_keeps_the_recent_key_however_often_the_other_was_used() {
        for entries in [500, 65_536, 4_000_000] {
            let density = density(&Model::lru(), entries);
            for idle in [entries / 4, entries, entries * 4] {
                let recent = density.of(history(1, entries, idle), NOW);
                let frequent = density.of(history(50, entries, 2 * idle), NOW);
                assert!(recent > 1.5 * frequent, "{entries} entries, idle for {idle}");
            }
        }
    }

    #[test]
    fn lfu_keeps_the_frequent_key_and_otherwise_the_recent_one() {
        for entries in [500, 65_536, 4_000_000] {
            let density = density(&Model::lfu(), entries);
            let of = |uses, idle| density.of(history(uses, entries, idle), NOW);
            assert!(of(5, 4 * entries) > of(1, entries / 4), "{entries} entries");
            assert!(of(2, entries) > of(2, 4 * entries), "{entries} entries");
        }
    }
}
