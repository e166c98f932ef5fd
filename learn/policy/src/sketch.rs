//! Estimates the access counts of evicted keys with a count-min sketch of four-bit counters (Cormode, Muthukrishnan, 2005).
//!
//! Each partition has its own sketch.

use predis_types::mix64;

/// Counts saturate here.
pub(crate) const MAX_USES: u64 = 15;

/// The number of counters for each key. Other keys may share them, so the lowest is the estimate.
const ROWS: u64 = 4;

/// The number of counters in a word.
const PER_WORD: u64 = 16;

/// The minimum number of words in a sketch that is not empty.
const LEAST_WORDS: usize = 64;

/// The counters. The number of words is a power of two, or zero before the first key.
#[derive(Debug, Default)]
pub(crate) struct Sketch(Vec<u64>);

impl Sketch {
    /// Returns the word and the bit offset of each of a key's counters.
    fn places(&self, hash: u64) -> impl Iterator<Item = (usize, u64)> + use<> {
        let (first, step) = (mix64(hash), mix64(!hash) | 1);
        let mask = self.0.len() as u64 * PER_WORD - 1;
        (0..ROWS).map(move |row| {
            let counter = first.wrapping_add(row.wrapping_mul(step)) & mask;
            ((counter / PER_WORD) as usize, counter % PER_WORD * 4)
        })
    }

    /// Grows the sketch to at least one word for each entry.
    pub(crate) fn fit(&mut self, entries: usize) {
        if self.0.is_empty() {
            self.0.resize(LEAST_WORDS, 0);
        }
        while self.0.len() < entries {
            // Both halves get the old counters, so the longer mask finds them in either.
            self.0.extend_from_within(..);
        }
    }

    /// Returns an upper bound on the key's access count.
    pub(crate) fn uses(&self, hash: u64) -> u64 {
        if self.0.is_empty() {
            return 0;
        }
        let counted = self.places(hash).map(|(word, shift)| self.0[word] >> shift & MAX_USES);
        counted.min().unwrap_or(0)
    }

    /// Raises the key's count to at least `uses`.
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
