//! GDSF (Cherkasova: "Improving WWW proxies performance with greedy-dual-size-frequency caching policy", 1998).
//!
//! An entry's priority is its access count per byte, plus the priority of the last evicted entry. The lowest priority is
//! evicted first.

use crate::history::{Frequency, History, PolicyClock};
use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;

/// The low bits of a rank hold the access count.
const USE_BITS: u32 = 18;

/// The access count saturates here.
const MAX_USES: u64 = (1 << USE_BITS) - 1;

/// The bits of a positive float are ordered like its value. The sign and this many low bits are dropped.
const CUT_BITS: u32 = 64 - 1 - (62 - USE_BITS);

/// The policy has no state in a partition. The pool's shared word is the priority of the last evicted entry.
#[derive(Debug, Default)]
pub(crate) struct Gdsf;

fn rank(pool: &Pool, cost: u64, uses: u64) -> Rank {
    /// Scales the priority, so that large entries keep their precision.
    const UNIT: f64 = 1e6;
    let uses = uses.min(MAX_USES);
    let priority = f64::from_bits(pool.shared_word()) + uses as f64 * UNIT / cost.max(1) as f64;
    Rank::new(0, priority.to_bits() >> CUT_BITS << USE_BITS | uses)
}

impl Policy for Gdsf {
    fn on_insert(&mut self, pool: &Pool, key: Key, _: u64) -> Rank {
        rank(pool, key.cost, 1)
    }

    fn on_access(&mut self, pool: &Pool, cost: &dyn Fn() -> u64, before: Rank, _: u64) -> Rank {
        rank(pool, cost(), (before.order() & MAX_USES) + 1)
    }

    fn on_candidate(&mut self, pool: &Pool, _: Key, rank: Rank, _: u64) -> Verdict {
        pool.set_shared_word(rank.order() >> USE_BITS << CUT_BITS);
        Verdict::Evict
    }

    fn history(rank: Rank, _: &PolicyClock) -> History {
        History { frequency: Some(Frequency::Uses(rank.order() & MAX_USES)), ..History::default() }
    }

    fn restore(&mut self, pool: &Pool, cost: u64, before: Rank, history: History, _: u64) -> Rank {
        history.uses().map_or(before, |uses| rank(pool, cost, uses))
    }
}
