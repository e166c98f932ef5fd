//! TTL: the entry that expires next goes first.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;

/// Ranks are the times of expiry.
#[derive(Debug, Default)]
pub(crate) struct Ttl;

fn rank(key: Key) -> Rank {
    Rank::new(0, key.expire_at_ms.unwrap_or(u64::MAX))
}

impl Policy for Ttl {
    fn enters(&mut self, _: &Pool, key: Key, _: u64) -> Rank {
        rank(key)
    }

    fn used(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, _: u64) -> Rank {
        rank
    }

    fn expires(&mut self, _: &Pool, key: Key, _: Rank, _: u64) -> Rank {
        rank(key)
    }

    fn judge(&mut self, _: &Pool, _: Key, _: Rank, _: u64) -> Verdict {
        Verdict::Goes
    }
}
