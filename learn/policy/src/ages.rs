//! Tells all partitions of a pool when to halve their access counts.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The low bits count the accesses in the current age.
const USE_BITS: u32 = 40;

/// The number of times that all counts have been halved.
#[derive(Debug, Default)]
pub(crate) struct Ages(AtomicU64);

impl Ages {
    /// Adds `uses` accesses, and returns the current age. An age ends after `most` accesses.
    pub(crate) fn count(&self, uses: u64, most: u64) -> u64 {
        let now = self.0.fetch_add(uses, Relaxed).wrapping_add(uses);
        let age = now >> USE_BITS;
        if now & ((1 << USE_BITS) - 1) < most {
            return age;
        }
        // If several threads see the end of an age, only one of them begins the next.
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
