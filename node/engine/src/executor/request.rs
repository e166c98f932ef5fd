//! The commands that the executor takes, and the reasons for which it rejects one.

use crate::append_log::ReadOnlyReason;
use crate::partitions::{LockScope, LockTarget};
use bytes::Bytes;
use predis_replica::Decision;
use predis_resp::{CommandSpec, Flag, lookup};
use predis_shard::Request;
use predis_types::{Epoch, NodeId, PartitionId};
use smallvec::SmallVec;
use std::{fmt, str::FromStr};

/// A command on the keys of one partition. Its arguments are borrowed from the connection's input buffer.
#[derive(Clone, Copy)]
pub struct KeyCommand<'a> {
    /// The partition that holds the command's keys.
    pub partition: PartitionId,
    /// The command and its arguments. The hash of the first key must come from [`super::Batch::hash_of`].
    pub request: Request<'a>,
    /// The client's CLIENT TRACKING id, if the client will cache what this command reads.
    pub tracked_reader: Option<u64>,
    /// Whether a replica may serve the command. That requires a read-only command on a READONLY connection.
    pub may_use_replica: bool,
}

impl KeyCommand<'_> {
    /// Returns true if the command may modify its keys.
    pub(super) fn writes(&self) -> bool {
        self.request.command.flags.contains(Flag::Write)
    }

    /// Returns the keys that the command accesses.
    pub(super) fn scope(&self) -> LockScope {
        LockScope::of(self.request.keys().map(|key| LockTarget::key_of(self.request.command, key)))
    }

    /// Returns the total size of the command's arguments.
    pub(super) fn size_bytes(&self) -> usize {
        self.request.args.iter().map(|arg| arg.len()).sum()
    }
}

/// A command that owns its arguments, so that it can be queued, forwarded or kept while it blocks.
#[derive(Clone, Debug)]
pub struct OwnedCommand {
    /// The command's row in the command table.
    pub spec: &'static CommandSpec,
    /// The arguments, beginning with the command's name.
    pub args: Vec<Bytes>,
}

impl OwnedCommand {
    /// Creates a command from its name and its arguments. The name may have a subcommand, as `MEMORY USAGE` does.
    ///
    /// # Panics
    /// If there is no such command.
    pub fn new(name: &'static str, args: impl IntoIterator<Item = Bytes>) -> OwnedCommand {
        let args: Vec<Bytes> = name.split(' ').map(Bytes::from).chain(args).collect();
        OwnedCommand { spec: lookup(&args).expect("the command is in the table"), args }
    }

    /// Iterates over what the command has to lock. A target without a slot applies to every partition.
    pub fn lock_targets(&self) -> impl Iterator<Item = LockTarget> {
        let on_all_keys = super::KeyspaceCommand::parse(self.spec.id, &self.args);
        let prefix =
            on_all_keys.map(|parsed| parsed.map_or(LockTarget::ALL, |command| command.lock_target()));
        self.keys().map(|key| LockTarget::key_of(self.spec, key)).chain(prefix)
    }

    /// Returns the arguments as slices, beginning with the command's name.
    pub fn borrowed_args(&self) -> SmallVec<&[u8], 8> {
        borrowed(&self.args)
    }

    /// Iterates over the command's keys.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.spec.keys_of(&self.args).map(|at| &self.args[at][..])
    }

    /// Like [`OwnedCommand::keys`], for keys that outlive the command.
    pub fn owned_keys(&self) -> impl Iterator<Item = Bytes> {
        self.spec.keys_of(&self.args).map(|at| self.args[at].clone())
    }
}

/// Returns owned arguments as slices.
pub(super) fn borrowed(args: &[Bytes]) -> SmallVec<&[u8], 8> {
    args.iter().map(|arg| &arg[..]).collect()
}

/// The point in a partition's history at which WATCH ran. EXEC fails if a watched key has changed since then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchVersion {
    /// The partition's epoch. A new primary does not know what was watched, so after a failover every key counts as changed.
    pub(super) epoch: Epoch,
    pub(super) number: u64,
}

impl fmt::Display for WatchVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.epoch.0, self.number)
    }
}

impl FromStr for WatchVersion {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<WatchVersion, Self::Err> {
        let (epoch, number) = text.split_once('-').unwrap_or((text, ""));
        Ok(WatchVersion { epoch: Epoch(epoch.parse()?), number: number.parse()? })
    }
}

/// Redis's error text for [`Rejection::OutOfMemory`].
pub const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// Why a command has no reply. It was not executed, unless [`Rejection::was_executed`] returns true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// A switchover, a script or a long command holds the partition, a transaction has locked the key, the lease has lapsed,
    /// or a quorum write needs a stalled replica. Retry after [`super::Executor::wait_for_partition`].
    Wait,
    /// A script has held the partition for longer than [`super::Executor::busy_ms`].
    Busy,
    /// The given node is the partition's primary.
    Moved(NodeId),
    /// The partition has no primary, or this node has no lease.
    ClusterDown,
    /// The local replica lags by more than `max-staleness-ms`, and there is no primary to redirect to.
    Stale,
    /// Fewer replicas are in sync than a quorum write needs.
    NoReplicas,
    /// The tenant's memory budget has no space for what the command would add.
    OutOfMemory,
    /// The command may write, and this node could not keep the write.
    ReadOnly(ReadOnlyReason),
    /// The partition is moving to another primary, and a retry may succeed in a moment.
    TryAgain,
    /// The command was executed, but this node lost the partition before it could reply. A write may or may not survive.
    Suppressed,
    /// A long command was cut off by a failover. It must not be retried on another node, because it may have caused that.
    Interrupted,
    /// The command is long, or would wait for a long one, and it came on a connection that a proxy shares between clients.
    WouldBlock,
}

impl Rejection {
    /// Returns true if the command was executed, although it has no reply.
    pub fn was_executed(self) -> bool {
        matches!(self, Rejection::Suppressed | Rejection::Interrupted)
    }

    /// Returns true if the rejection is the command's result, so that redirecting or retrying the command would not help.
    pub fn is_final(self) -> bool {
        matches!(
            self,
            Rejection::NoReplicas | Rejection::OutOfMemory | Rejection::ReadOnly(_) | Rejection::Busy
        )
    }
}

impl From<Decision> for Rejection {
    fn from(decision: Decision) -> Rejection {
        match decision {
            Decision::Moved(node) => Rejection::Moved(node),
            Decision::ClusterDown => Rejection::ClusterDown,
            Decision::Wait => Rejection::Wait,
            Decision::TryAgain | Decision::Serve { .. } => Rejection::TryAgain,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_read_as_it_is_written() {
        let version = WatchVersion { epoch: Epoch(7), number: u64::MAX };
        assert_eq!(version.to_string().parse(), Ok(version));
        for text in ["", "7", "7-", "-7", "7-x", "7-8-9"] {
            assert!(text.parse::<WatchVersion>().is_err(), "{text}");
        }
    }
}
