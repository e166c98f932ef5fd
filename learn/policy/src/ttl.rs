//! Evicts the entry that expires next.

use crate::policy::{Key, Policy, Verdict};
use crate::pool::Pool;
use crate::rank::Rank;

/// A rank is the expiry time.
#[derive(Debug, Default)]
pub(crate) struct Ttl;

fn rank(key: Key) -> Rank {
    Rank::new(0, key.expire_at_ms.unwrap_or(u64::MAX))
}

impl Policy for Ttl {
    fn on_insert(&mut self, _: &Pool, key: Key, _: u64) -> Rank {
        rank(key)
    }

    fn on_access(&mut self, _: &Pool, _: &dyn Fn() -> u64, rank: Rank, _: u64) -> Rank {
        rank
    }

    fn on_expiry_change(&mut self, _: &Pool, key: Key, _: Rank, _: u64) -> Rank {
        rank(key)
    }

    fn on_candidate(&mut self, _: &Pool, _: Key, _: Rank, _: u64) -> Verdict {
        Verdict::Evict
    }
}
