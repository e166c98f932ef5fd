//! The inputs that a shard receives with each call because it has no source for them: tenant, time, randomness and
//! budget.

use predis_policy::{ClientId, Pool, WriteKind};
use predis_resp::{CommandId, CommandSpec};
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
    /// Where the call comes from.
    pub source: Source,
}

/// Where a call on a shard comes from. That decides what its writes say about the application.
#[derive(Clone, Copy, Debug)]
pub enum Source {
    /// A client's command.
    Client {
        /// The connection, unless that carries the commands of many clients.
        id: Option<ClientId>,
        /// How the command treats a string's previous value. The shard sets this.
        write_kind: WriteKind,
    },
    /// Keys that come from a primary or from a file. They are not traffic, so nothing is measured or learned from them.
    Copy,
}

impl Source {
    /// A client whose connection is unknown.
    pub const ANONYMOUS: Source = Source::client(None);

    /// Returns the source of a command on this connection.
    #[inline]
    pub const fn client(id: Option<ClientId>) -> Source {
        Source::Client { id, write_kind: WriteKind::Replace }
    }

    #[inline]
    pub(crate) fn client_id(self) -> Option<ClientId> {
        match self {
            Source::Client { id, .. } => id,
            Source::Copy => None,
        }
    }
}

/// Returns how a command treats the previous value of a key that it writes, for callers that do not execute it.
pub fn write_kind<A: AsRef<[u8]>>(spec: &CommandSpec, args: &[A]) -> WriteKind {
    use CommandId::*;
    match spec.id {
        Set if args.iter().skip(3).any(|arg| arg.as_ref().eq_ignore_ascii_case(b"NX")) => WriteKind::IfAbsent,
        Setnx => WriteKind::IfAbsent,
        Set | Setex | Psetex | Getset | Mset | Msetex | Msetnx => WriteKind::Replace,
        Incr | Incrby | Incrbyfloat | Increx | Decr | Decrby | Pfadd => WriteKind::Count,
        _ => WriteKind::Update,
    }
}
