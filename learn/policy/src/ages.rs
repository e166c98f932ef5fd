//! When counts of uses are to be halved, for all partitions of a pool at once.
//!
//! Does not know who counts what.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Below the age lie the uses since it began.
const USE_BITS: u32 = 40;

/// How often all counts were halved.
#[derive(Debug, Default)]
pub(crate) struct Ages(AtomicU64);

impl Ages {
    /// Counts some more uses; the age that it is now. A new one begins after `most` uses.
    pub(crate) fn count(&self, uses: u64, most: u64) -> u64 {
        let now = self.0.fetch_add(uses, Relaxed).wrapping_add(uses);
        let age = now >> USE_BITS;
        if now & ((1 << USE_BITS) - 1) < most {
            return age;
        }
        // Of several that see the end of an age one begins the next.
        let next = (age + 1) << USE_BITS;
        match self.0.compare_exchange(now, next, Relaxed, Relaxed) {
            Ok(_) => age + 1,
            Err(other) => other >> USE_BITS,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_ends_after_so_many_uses() {
        let ages = Ages::default();
        assert_eq!([9, 1, 5, 4, 100, 0].map(|uses| ages.count(uses, 10)), [0, 1, 1, 1, 2, 2]);
    }
}
