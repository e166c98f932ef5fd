//! Which of two entries a policy would rather keep, without evicting either: for choosing what a faster tier holds.

use super::Pool;
use crate::kind::PolicyKind;
use crate::learned::Places;
use crate::miss_cost::MissCost;
use crate::rank::Rank;
use crate::s3fifo;

impl Pool {
    /// The higher, the later an entry with this rank and cost would go. Comparable within the pool, at one time. Miss
    /// costs play no part, because a key in the slower tier still hits.
    pub fn warmth(&self, rank: Rank, cost: u64) -> u64 {
        match self.kind() {
            PolicyKind::Learned => self.learning().places().place(rank, cost, || MissCost::UNKNOWN),
            // These two look at uses only when an entry's turn has come.
            PolicyKind::S3fifo => s3fifo::uses(rank) << 62 | rank.bits() >> 2,
            PolicyKind::Sieve => rank.order().rotate_right(1),
            _ => rank.bits(),
        }
    }
}
