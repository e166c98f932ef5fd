//! What a policy decides: where an entry stands when it comes, when it is used, and whether it goes when its turn is.
//!
//! A policy is arithmetic on one word for each entry. Who is next, over all of them, is found by
//! [`crate::Evictor`], and over all partitions by [`crate::Pool`]. Does not know which policies there are.

use crate::pool::Pool;
use crate::rank::Rank;

/// How many queues of one policy there may be, whose heads are compared across partitions.
pub const CLASSES: usize = 3;

/// An entry as a policy sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    /// The whole hash of the key, by which it is known again after it has left.
    pub hash: u64,
    /// What it takes of the budget: bytes on a node, 1 in a replay that counts objects.
    pub cost: u64,
    /// When it expires, in milliseconds since the Unix epoch; `None`: never.
    pub expire_at_ms: Option<u64>,
}

/// What is said of a key that comes from elsewhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum History {
    /// It was not used for so many ticks.
    Idle(u64),
    /// It was used so often.
    Uses(u64),
}

/// What is to become of the entry whose turn it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It goes.
    Goes,
    /// It stays, and stands here from now on. Only finitely many of these follow each other without a use between
    /// them.
    Stays(Rank),
}

/// The state that a policy has in one partition of one tenant, besides what lies with the entries.
///
/// `tick` orders events across partitions: a node gives monotonic microseconds, a replay the request's number. One that
/// goes back a little, as concurrent threads may produce, costs a little order and nothing else.
pub(crate) trait Policy: Send {
    /// So many entries are in the partition, one of them about to enter.
    fn holds(&mut self, _entries: usize) {}

    /// A key enters.
    fn enters(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank;

    /// A key that was there before comes under this policy.
    fn adopts(&mut self, pool: &Pool, key: Key, tick: u64) -> Rank {
        self.enters(pool, key, tick)
    }

    /// It was read or overwritten. What it costs is to be asked for only where that counts.
    fn used(&mut self, pool: &Pool, cost: &dyn Fn() -> u64, rank: Rank, tick: u64) -> Rank;

    /// It expires at another time than before, or no more.
    fn expires(&mut self, _pool: &Pool, _key: Key, rank: Rank, _tick: u64) -> Rank {
        rank
    }

    /// Its turn has come.
    fn judge(&mut self, pool: &Pool, key: Key, rank: Rank, tick: u64) -> Verdict;
}
