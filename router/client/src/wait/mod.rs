//! The rules of WAIT and WAITAOF for writes that went to several primaries. The smart client and the proxy share them.
//!
//! ```text
//! before a write is sent:  remember the partition and its epoch
//! WAIT --poll--> primary:  in this epoch, how many replicas have this change, or your latest? --> change, count
//! ```
//! The primary replies at once, because a request that waited would hold up the others on its connection.

mod call;
mod poller;
mod written;

pub(crate) use call::call;
pub use poller::{Poller, Writes};
pub(crate) use written::Written;

use predis_resp::{CommandId, CommandSpec, Reply, parse_integer};
use predis_router::Topology;
use predis_types::{PartitionId, Sequence};

/// The message of the error for a WAITAOF that needs a log which is off.
pub const LOG_DISABLED: &str = "WAITAOF cannot be used when numlocal is set but appendonly is disabled.";

/// What a client waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// WAIT: nodes have the writes in memory.
    Replicated,
    /// WAITAOF: nodes have synced the writes to their append-only logs.
    Synced,
}

impl Goal {
    /// Both goals, in the order of their discriminants.
    pub const ALL: [Goal; 2] = [Goal::Replicated, Goal::Synced];

    /// Returns the goal's name in PARTITION ACKS.
    pub fn keyword(self) -> &'static str {
        match self {
            Goal::Replicated => "REPLICATED",
            Goal::Synced => "SYNCED",
        }
    }
}

/// The arguments of WAIT or WAITAOF.
#[derive(Clone, Copy, Debug)]
pub struct Condition {
    /// Which of the two commands it is.
    pub goal: Goal,
    /// WAITAOF's `numlocal`. It stands for the primaries, whichever nodes they are.
    pub needs_primary: bool,
    /// The number of replicas to wait for.
    pub replicas: i64,
    /// The timeout, where 0 means no limit.
    pub timeout_ms: u64,
}

impl Condition {
    /// Parses a command whose arity has been checked.
    ///
    /// # Errors
    /// Returns Redis's message for an invalid argument, without the code `ERR`.
    pub fn parse<A: AsRef<[u8]>>(spec: &CommandSpec, args: &[A]) -> Result<Condition, &'static str> {
        let integer_arg = |index: usize| parse_integer(args.get(index)?.as_ref());
        let timeout_arg = |index: usize| {
            let timeout_ms = integer_arg(index).ok_or("timeout is not an integer or out of range")?;
            u64::try_from(timeout_ms).map_err(|_| "timeout is negative")
        };
        let first = integer_arg(1).ok_or("value is not an integer or out of range")?;
        if spec.id == CommandId::Wait {
            let timeout_ms = timeout_arg(2)?;
            return Ok(Condition {
                goal: Goal::Replicated,
                needs_primary: false,
                replicas: first,
                timeout_ms,
            });
        }
        if !matches!(first, 0 | 1) {
            return Err("value is out of range, value must between 0 and 1");
        }
        let replicas = integer_arg(2).filter(|count| *count >= 0);
        let replicas = replicas.ok_or("value is out of range, must be positive")?;
        Ok(Condition { goal: Goal::Synced, needs_primary: first == 1, replicas, timeout_ms: timeout_arg(3)? })
    }

    /// Returns true if the wait is over once `holders` have the writes.
    pub fn is_met_by(&self, holders: Holders) -> bool {
        (holders.has_primary || !self.needs_primary) && holders.replicas as i64 >= self.replicas
    }
}

/// The nodes on which some writes have reached a [`Goal`]. Where it is optional, `None` stands for a partition that has changed
/// its primary, so that the writes may be lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Holders {
    /// Whether the primary is among them.
    pub has_primary: bool,
    /// The number of replicas among them.
    pub replicas: usize,
    /// Whether these are the primary and all of at least one replica, so that later waits can leave the writes out.
    pub is_complete: bool,
}

/// The first of the three counts with which a primary replies for a partition. The others are the sequence number of the change
/// and the number of replicas that have it.
#[derive(Clone, Copy)]
enum Status {
    /// The node is not the partition's primary in that epoch.
    Moved = 0,
    /// Some replica lacks the change.
    Pending = 1,
    /// Every replica has the change.
    Complete = 2,
    /// The primary has not synced the change.
    Unsynced = 3,
}

impl Holders {
    /// The reply of a node that is not the partition's primary in the epoch that a poll names.
    pub const MOVED_COUNTS: [u64; 3] = [Status::Moved as u64, 0, 0];

    /// Returns the holders for a client without pending writes, for which every node counts.
    pub fn all(replicas: usize) -> Holders {
        Holders { has_primary: true, replicas, is_complete: true }
    }

    /// Returns what holds for the writes of all these partitions, or `None` if there are none.
    pub fn of_all(partitions: impl Iterator<Item = Option<Holders>>) -> Option<Holders> {
        partitions.map(Option::unwrap_or_default).reduce(|a, b| Holders {
            has_primary: a.has_primary && b.has_primary,
            replicas: a.replicas.min(b.replicas),
            is_complete: a.is_complete && b.is_complete,
        })
    }

    /// Returns true if the next wait must cover a partition with these holders.
    pub fn is_unconfirmed(holders: Option<Holders>) -> bool {
        holders.is_some_and(|holders| !holders.is_complete)
    }

    /// Returns the reply of WAIT or WAITAOF.
    pub fn into_reply(self, goal: Goal) -> Reply {
        let replicas = Reply::Integer(self.replicas as i64);
        match goal {
            Goal::Replicated => replicas,
            Goal::Synced => Reply::Array(vec![Reply::Integer(self.has_primary.into()), replicas]),
        }
    }

    /// Returns a primary's reply to a poll, if these are the holders of the change `sequence`.
    pub fn to_counts(self, sequence: Sequence) -> [u64; 3] {
        let status = match self {
            Holders { is_complete: true, .. } => Status::Complete,
            Holders { has_primary: true, .. } => Status::Pending,
            _ => Status::Unsynced,
        };
        [status as u64, sequence.0, self.replicas as u64]
    }

    fn from_counts(&[status, _, replicas]: &[u64; 3]) -> Option<Holders> {
        (status != Status::Moved as u64).then_some(Holders {
            has_primary: status != Status::Unsynced as u64,
            replicas: replicas as usize,
            is_complete: status == Status::Complete as u64,
        })
    }
}

/// Returns the smallest number of in-sync replicas among the partitions that a tenant uses.
pub fn fewest_replicas(topology: &Topology, colocated_in: Option<PartitionId>) -> usize {
    let partitions = topology.partitions.iter().filter(|id| colocated_in.is_none_or(|home| home == *id));
    partitions.filter_map(|id| Some(topology.owner(id)?.replicas.len())).min().unwrap_or(0)
}
