//! What is asked of a partition, and why it may not be done, as plain values.

use bytes::{Bytes, BytesMut};
use predis_replica::Decision;
use predis_resp::{CommandSpec, Flag, parse_integer};
use predis_shard::{Long, Request};
use predis_types::{Epoch, NodeId, PartitionId};
use std::{fmt, str::FromStr};

/// One command as it was read.
#[derive(Clone, Copy)]
pub struct KeyCommand<'a> {
    /// Where its keys are.
    pub partition: PartitionId,
    /// The command, with the hash of its first key by [`super::Batch::hash`].
    pub request: Request<'a>,
    /// The client that keeps copies of what it reads by this, if it does.
    pub tracked_reader: Option<u64>,
    /// Whether it may be answered from a replica's copy, if it only reads.
    pub may_use_replica: bool,
}

impl KeyCommand<'_> {
    /// Whether it may change something.
    pub(super) fn writes(&self) -> bool {
        self.request.command.flags.contains(Flag::Write)
    }

    /// How many bytes its arguments have.
    pub(super) fn size_bytes(&self) -> usize {
        self.request.args.iter().map(|arg| arg.len()).sum()
    }
}

/// A command with memory of its own.
#[derive(Clone, Debug)]
pub struct OwnedCommand {
    /// Which command.
    pub spec: &'static CommandSpec,
    /// Its arguments, its name first.
    pub args: Vec<Bytes>,
}

/// A reply as it goes out.
#[derive(Debug, Default)]
pub struct ReplyBuffer {
    /// All of it but the long strings.
    pub bytes: BytesMut,
    /// Those, each with its place between the bytes.
    pub long: Vec<Long>,
}

impl ReplyBuffer {
    /// The strings of an MGET's reply in RESP2, none of them copied; `None` for an error.
    pub(super) fn into_strings(self) -> Option<Vec<Option<Bytes>>> {
        let (bytes, mut long) = (self.bytes.freeze(), self.long.into_iter().peekable());
        let number = |at: &mut usize| {
            let end = *at + bytes[*at..].iter().position(|byte| *byte == b'\r')?;
            parse_integer(&bytes[std::mem::replace(at, end + 2) + 1..end])
        };
        let mut at = 0;
        let strings = (0..number(&mut at)?).map(|_| {
            let length = usize::try_from(number(&mut at)?).ok()?;
            let (string, here) = match long.next_if(|long| long.at == at) {
                Some(long) => (long.bytes, 0),
                None => (bytes.slice(at..at + length), length),
            };
            at += here + 2;
            Some(string)
        });
        Some(strings.collect())
    }
}

/// A moment in the life of a partition, by which it is known whether a watched key has changed since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchVersion {
    /// Another epoch is another primary, which knows nothing of what was watched before.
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

/// Redis's words for [`Rejection::OutOfMemory`].
pub const OUT_OF_MEMORY: &str = "OOM command not allowed when used memory > 'maxmemory'.";

/// Why something was not carried out or, as [`Rejection::Suppressed`] alone, may not be answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// A switchover, a script or a long command holds it: to be asked again once [`super::NodeState::wait_for_partition`] says so.
    Wait,
    /// A script has had the partition for long.
    Busy,
    /// Another node serves the partition.
    Moved(NodeId),
    /// Nobody does, or this node has no lease.
    ClusterDown,
    /// There is a copy, but older than may be read, and no primary.
    Stale,
    /// Too few copies are in sync to write.
    NoReplicas,
    /// There is no room for what it would add.
    OutOfMemory,
    /// The same request may be served in a moment.
    TryAgain,
    /// It was carried out, but the node may not say what came of it, nor whether that will last.
    Suppressed,
    /// The same for a long command. It must not be sent to another node, because it may be why this one failed.
    Interrupted,
    /// It would have to wait for a long command, or be one, and its caller may not block.
    WouldBlock,
}

impl Rejection {
    /// Whether the request was executed, although it has no reply.
    pub fn was_executed(self) -> bool {
        matches!(self, Rejection::Suppressed | Rejection::Interrupted)
    }

    /// Whether the same would be said wherever and whenever it is asked next.
    pub fn is_final(self) -> bool {
        matches!(self, Rejection::NoReplicas | Rejection::OutOfMemory | Rejection::Busy)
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
