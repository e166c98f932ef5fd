//! Compares entries without evicting them, to decide which belong in a faster tier.

use super::Pool;
use crate::kind::PolicyKind;
use crate::learned::Priorities;
use crate::miss_cost::MissCost;
use crate::rank::Rank;
use crate::s3fifo;

impl Pool {
    /// Returns a score that is higher for an entry that would be evicted later. Scores are comparable within one pool at one
    /// time. Miss costs and protection play no part, because a key in the slower tier still hits.
    pub fn warmth(&self, rank: Rank, cost: u64) -> u64 {
        match self.kind() {
            PolicyKind::Learned => {
                self.learning().priorities().without_protection().priority(rank, cost, || MissCost::UNKNOWN)
            }
            // These two policies consider accesses only once an entry is a candidate.
            PolicyKind::S3fifo => s3fifo::uses(rank) << 62 | rank.bits() >> 2,
            PolicyKind::Sieve => rank.order().rotate_right(1),
            _ => rank.bits(),
        }
    }
}
