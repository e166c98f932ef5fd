//! GDSF (Cherkasova: "Improving WWW proxies performance with greedy-dual-size-frequency caching policy", 1998).
//!
//! An entry is worth how often it was used for each byte that it takes, on top of what the last one was worth that had
//! to go. The one worth least goes first.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;

/// Below the worth lies the count of uses.
const USE_BITS: u32 = 18;

/// Uses are counted up to here.
const MAX_USES: u64 = (1 << USE_BITS) - 1;

/// A positive number's bits rise with it. These are cut off, and the sign is not needed.
const CUT_BITS: u32 = 64 - 1 - (62 - USE_BITS);

/// Nothing but what lies with the entries. The pool's aim is what the last one was worth that had to go.
#[derive(Debug, Default)]
pub(crate) struct Gdsf;

fn rank(pool: &Pool, cost: u64, uses: u64) -> Rank {
    /// So that the worth of large entries keeps its digits.
    const UNIT: f64 = 1e6;
    let uses = uses.min(MAX_USES);
    let worth = f64::from_bits(pool.aim()) + uses as f64 * UNIT / cost.max(1) as f64;
    Rank::new(0, worth.to_bits() >> CUT_BITS << USE_BITS | uses)
}

impl Policy for Gdsf {
    fn enters(&mut self, pool: &Pool, key: Key, _: u64) -> Rank {
        rank(pool, key.cost, 1)
    }

    fn used(&mut self, pool: &Pool, cost: &dyn Fn() -> u64, before: Rank, _: u64) -> Rank {
        rank(pool, cost(), (before.order() & MAX_USES) + 1)
    }

    fn judge(&mut self, pool: &Pool, _: Key, rank: Rank, _: u64) -> Verdict {
        pool.set_aim(rank.order() >> USE_BITS << CUT_BITS);
        Verdict::Goes
    }
}
