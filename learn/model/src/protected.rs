//! Compares a cache with LRU on the reads of protected keys: those that an application may be unable to rebuild.
//!
//! A lost session saves or costs no origin time, and sessions are few among all reads. So no total would show their loss.

use std::iter::Sum;

/// The share of LRU's hits that a cache must lack to be behind. A shadow cache's size is off by a few percent.
const MIN_LOSS: f64 = 0.03;

/// The loss must also exceed this many standard deviations. The number is high because the test is repeated after every block.
const MIN_DEVIATIONS: f64 = 4.0;

/// The reads of protected keys in one cache, beside those in LRU.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProtectedReads {
    /// The reads that hit under LRU.
    pub lru_hits: u64,
    /// Those of them that missed in this cache.
    pub lost: u64,
    /// The reads that hit only in this cache.
    pub gained: u64,
}

impl ProtectedReads {
    /// Counts a read of a protected key.
    pub fn add(&mut self, is_hit: bool, is_lru_hit: bool) {
        self.lru_hits += u64::from(is_lru_hit);
        self.lost += u64::from(is_lru_hit && !is_hit);
        self.gained += u64::from(is_hit && !is_lru_hit);
    }

    /// Returns true if the cache keeps protected keys significantly worse than LRU.
    pub fn is_behind(self) -> bool {
        let net_loss = self.lost as f64 - self.gained as f64;
        net_loss > MIN_LOSS * self.lru_hits as f64
            && net_loss > MIN_DEVIATIONS * ((self.lost + self.gained) as f64).sqrt()
    }

    /// Describes the loss, if the cache is behind.
    pub fn describe_loss(self) -> Option<String> {
        self.is_behind().then(|| {
            format!(
                "it loses keys that the application may be unable to rebuild, such as sessions: {} fewer hits than LRU's {}",
                self.lost - self.gained,
                self.lru_hits
            )
        })
    }

    /// Halves the counts, so that old reads count less.
    pub(crate) fn halve(&mut self) {
        *self = ProtectedReads { lru_hits: self.lru_hits / 2, lost: self.lost / 2, gained: self.gained / 2 };
    }
}

impl Sum for ProtectedReads {
    fn sum<I: Iterator<Item = ProtectedReads>>(all: I) -> ProtectedReads {
        all.fold(ProtectedReads::default(), |sum, reads| ProtectedReads {
            lru_hits: sum.lru_hits + reads.lru_hits,
            lost: sum.lost + reads.lost,
            gained: sum.gained + reads.gained,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_must_be_both_large_and_significant() {
        let is_behind = |lru_hits, lost, gained| ProtectedReads { lru_hits, lost, gained }.is_behind();
        assert!(is_behind(100, 20, 0));
        assert!(!is_behind(10, 10, 0), "there are too few reads");
        assert!(!is_behind(100_000, 2_000, 0), "that is within the error of a sample");
        assert!(!is_behind(1_000, 300, 250), "it keeps other keys instead");
    }
}
