//! The inputs that a shard receives with each call because it has no source for them: tenant, time, randomness and
//! budget.

use predis_policy::Pool;
use predis_types::TenantId;

/// The context of one call on a shard.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The tenant whose keys the call accesses.
    pub tenant: TenantId,
    /// The current time for expiry, in milliseconds. It approximates the time since the Unix epoch; see
    /// `wall_ahead_ms`. Only expiry uses it. If it goes backwards by no more than the allowed skew between nodes, the
    /// shard keeps using the highest value that it has seen.
    pub now_ms: u64,
    /// How far the wall clock is ahead of `now_ms`, in milliseconds. Adding it to a stored expiry time gives the Unix
    /// time that clients see.
    pub wall_ahead_ms: i64,
    /// The timestamp for the eviction policy: monotonic microseconds on a node, or the request number in a trace
    /// replay.
    pub tick: u64,
    /// A random number for commands that make a random choice.
    pub rng: u64,
    /// The tenant's memory budget on this node. The pool also determines the eviction policy of a new keyspace.
    pub pool: &'a Pool,
}
