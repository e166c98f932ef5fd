//! About how often keys were used that are not there any more: a count-min sketch (Cormode, Muthukrishnan, 2005) with
//! counters of four bits.
//!
//! One of a partition's own; does not know when its counts are to be halved.

use predis_types::mix64;

/// Uses are counted up to here.
pub(crate) const MAX_USES: u64 = 15;

/// How many counters a key has. The lowest one counts: others may have it too.
const ROWS: u64 = 4;

/// How many counters share a word.
const PER_WORD: u64 = 16;

/// So many words there are at least, once something is remembered.
const LEAST_WORDS: usize = 64;

/// The counters, a power of two of words; empty until something is remembered.
#[derive(Debug, Default)]
pub(crate) struct Sketch(Vec<u64>);

impl Sketch {
    /// The places of a key's counters: the word, and how far to shift it.
    fn places(&self, hash: u64) -> impl Iterator<Item = (usize, u64)> + use<> {
        let (first, step) = (mix64(hash), mix64(!hash) | 1);
        let mask = self.0.len() as u64 * PER_WORD - 1;
        (0..ROWS).map(move |row| {
            let counter = first.wrapping_add(row.wrapping_mul(step)) & mask;
            ((counter / PER_WORD) as usize, counter % PER_WORD * 4)
        })
    }

    /// Makes room for what so many entries leave behind: a word for each.
    pub(crate) fn fit(&mut self, entries: usize) {
        if self.0.is_empty() {
            self.0.resize(LEAST_WORDS, 0);
        }
        while self.0.len() < entries {
            // Either half has what was counted: a longer mask finds it in one of them.
            self.0.extend_from_within(..);
        }
    }

    /// How often the key was used, or more.
    pub(crate) fn uses(&self, hash: u64) -> u64 {
        if self.0.is_empty() {
            return 0;
        }
        let counted = self.places(hash).map(|(word, shift)| self.0[word] >> shift & MAX_USES);
        counted.min().unwrap_or(0)
    }

    /// The key was used so often, at least.
    pub(crate) fn remember(&mut self, hash: u64, uses: u64) {
        self.fit(1);
        for (word, shift) in self.places(hash) {
            let before = self.0[word] >> shift & MAX_USES;
            self.0[word] += uses.min(MAX_USES).saturating_sub(before) << shift;
        }
    }

    /// Halves all counts.
    pub(crate) fn halve(&mut self) {
        self.0.iter_mut().for_each(|word| *word = *word >> 1 & 0x7777_7777_7777_7777);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_never_too_low_and_seldom_too_high() {
        let mut sketch = Sketch::default();
        assert_eq!(sketch.uses(1), 0);
        sketch.fit(1000);
        (0..4000).for_each(|key| sketch.remember(key, key % 20));
        let too_high = |key: &u64| sketch.uses(*key) > (key % 20).min(MAX_USES);
        assert!((0..4000).all(|key| sketch.uses(key) >= (key % 20).min(MAX_USES)));
        let wrong = (0..4000).filter(too_high).count();
        assert!(wrong < 800, "{wrong} of 4000, in 16384 counters");
    }

    #[test]
    fn counts_stay_as_it_grows_and_halve() {
        let mut sketch = Sketch::default();
        sketch.remember(7, 13);
        sketch.fit(1000);
        assert_eq!(sketch.uses(7), 13);
        sketch.halve();
        assert_eq!(sketch.uses(7), 6);
        (0..3).for_each(|_| sketch.halve());
        assert_eq!((sketch.uses(7), sketch.0.len()), (0, 1024));
    }
}
