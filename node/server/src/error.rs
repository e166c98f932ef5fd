//! The errors that the server itself returns, as opposed to those of commands on keys. Where Redis has the same error, the text
//! is Redis's.

use crate::access::NoPermission;
use crate::transaction::{QUEUED_ARGS, WATCHED_KEYS};
use predis_access::{OverQuota, WrongPass};
use predis_engine::{OUT_OF_MEMORY, ReadOnlyReason, Rejection};
use predis_resp::{LookupError, Reply, UNACKNOWLEDGED, WOULD_BLOCK, WrongArity};
use predis_router::{CrossSlot, Endpoint, Route, Topology};
use predis_types::{NodeId, PartitionId, Slot, limits::MAX_BULK_BYTES};
use std::sync::Arc;

/// Why the server did not execute a request. It displays as the complete RESP error line, including the code.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error(transparent)]
    Arity(#[from] WrongArity),
    #[error("NOAUTH Authentication required.")]
    NotAuthenticated,
    #[error(
        "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
         <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
    )]
    HelloNotAuthenticated,
    #[error("{code} {0}", code = .0.code())]
    NoPermission(Box<NoPermission>),
    /// The user may not run EXEC, or one of the queued commands.
    #[error("EXECABORT Transaction discarded because of: {code} {0}", code = .0.code())]
    ExecDenied(Box<NoPermission>),
    #[error(
        "NOPERM User {user} has no permissions to run the '{command}' command because it affects all tenants"
    )]
    NeedsClusterScope { user: Arc<str>, command: &'static str },
    #[error(transparent)]
    OverQuota(#[from] OverQuota),
    #[error(transparent)]
    CrossSlot(#[from] CrossSlot),
    #[error("MOVED {0} {1}")]
    Moved(Slot, Endpoint),
    #[error("CLUSTERDOWN Hash slot not served")]
    NotServed,
    #[error("CLUSTERDOWN The cluster is down")]
    ClusterDown,
    #[error("{UNACKNOWLEDGED}")]
    Unacknowledged,
    #[error("{WOULD_BLOCK}")]
    WouldBlock,
    #[error("TRYAGAIN Multiple keys request during rehashing of slot")]
    TryAgain,
    #[error("ERR Command not allowed inside a transaction")]
    NotQueued,
    #[error("ERR a transaction may have at most {QUEUED_ARGS} arguments, and {MAX_BULK_BYTES} bytes of them")]
    TooMuchQueued,
    #[error("ERR at most {WATCHED_KEYS} keys can be watched")]
    TooManyWatched,
    #[error("EXECABORT Transaction discarded because of previous errors.")]
    ExecAbort,
    /// A transaction was discarded. The string is the error that caused that.
    #[error("EXECABORT Transaction discarded because of: {0}")]
    Aborted(String),
    #[error("ERR CLIENT TRACKING {0}")]
    Tracking(&'static str),
    #[error("ERR {0}")]
    Message(&'static str),
    /// A command on a ring is invalid or has failed. The string says why.
    #[error("ERR {0}")]
    Ring(String),
    /// A lookup by id has found a string that is not one row. The key is escaped.
    #[error("WRONGSIZE the key '{key}' holds {value_bytes} bytes, but a row has {row_bytes}")]
    WrongSize { key: String, value_bytes: usize, row_bytes: u32 },
    #[error("ERR syntax error")]
    Syntax,
    #[error("ERR value is not an integer or out of range")]
    NotAnInteger,
    #[error("ERR invalid cursor")]
    InvalidCursor,
    #[error("ERR Invalid partition: must be a number below {0}")]
    InvalidPartition(u16),
    #[error("ERR a key is not in partition {0}")]
    OtherPartition(u16),
    #[error("ERR Unknown category '{0}'")]
    UnknownCategory(String),
    #[error("ERR Invalid slot")]
    InvalidSlot,
    #[error("ERR Invalid slot or number of keys")]
    InvalidSlotOrCount,
    #[error("NOPROTO unsupported protocol version")]
    UnknownProtocol,
    #[error("ERR Protocol version is not an integer or out of range")]
    ProtocolNotAnInteger,
    #[error("ERR Syntax error in HELLO option '{0}'")]
    HelloOption(String),
    #[error(
        "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
         configuration is correct?"
    )]
    NoPassword,
    #[error(transparent)]
    WrongPass(#[from] WrongPass),
    #[error("ERR This instance has cluster support disabled")]
    ClusterDisabled,
    #[error("ERR {0} cannot contain spaces, newlines or special characters.")]
    InvalidLabel(&'static str),
    #[error("ERR Unrecognized option '{0}'")]
    UnknownLabel(String),
    #[error("ERR Unknown client type '{0}'")]
    UnknownClientType(String),
    #[error("ERR Invalid client ID")]
    InvalidClientId,
    #[error("ERR timeout is not an integer or out of range")]
    TimeoutNotAnInteger,
    #[error("ERR timeout is negative")]
    TimeoutNegative,
    #[error("ERR client-id should be greater than 0")]
    ClientIdNotPositive,
    #[error("ERR No such client")]
    NoSuchClient,
    #[error("ERR No such user '{0}'")]
    NoSuchUser(String),
    #[error("ERR Unknown option or number of arguments for CONFIG SET - '{0}'")]
    UnknownParameter(String),
    #[error("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}")]
    InvalidParameter { name: &'static str, reason: String },
    /// An error whose complete line, including the code, is given.
    #[error("{0}")]
    Raw(String),
    #[error(
        "BUSY Redis is busy running a script on this partition. You can only call SCRIPT KILL or FUNCTION KILL."
    )]
    Busy,
    #[error(
        "ERR Can't execute '{0}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"
    )]
    SubscriberMode(&'static str),
    #[error("MASTERDOWN This replica lags by more than max-staleness-ms, and the partition has no primary")]
    StaleReplica,
    #[error("NOREPLICAS Not enough good replicas to write.")]
    NoReplicas,
    #[error("{OUT_OF_MEMORY}")]
    OutOfMemory,
    #[error("{}", .0.error_text())]
    WritesDisabled(ReadOnlyReason),
    #[error("ERR '{0}' cannot be executed in this context")]
    Unsupported(&'static str),
}

impl From<Error> for Reply {
    fn from(error: Error) -> Reply {
        Reply::error(error.to_string())
    }
}

impl Error {
    /// Returns true if a proxy that gets this error for a forwarded command may send the command again.
    pub(crate) fn is_retried_by_proxy(&self) -> bool {
        use Error::*;
        matches!(self, Moved(..) | NotServed | ClusterDown | TryAgain | StaleReplica | NoReplicas)
            || matches!(self, Unacknowledged | WouldBlock | NotAuthenticated)
    }

    /// Returns the error for a command that the engine rejected. The command's keys are in `slot`, which `partition` holds.
    pub(crate) fn from_rejection(
        rejection: Rejection,
        slot: Slot,
        partition: PartitionId,
        topology: &Topology,
    ) -> Error {
        match rejection {
            Rejection::Moved(node) => moved(node, slot, topology),
            // Redis Cluster has separate errors for a slot without a primary and for a node that cannot serve.
            Rejection::ClusterDown => match topology.route_partition(partition) {
                Route::Unserved { .. } => Error::NotServed,
                Route::Primary { .. } => Error::ClusterDown,
            },
            Rejection::Suppressed | Rejection::Interrupted => Error::Unacknowledged,
            Rejection::WouldBlock => Error::WouldBlock,
            Rejection::NoReplicas => Error::NoReplicas,
            Rejection::Busy => Error::Busy,
            Rejection::OutOfMemory => Error::OutOfMemory,
            Rejection::ReadOnly(reason) => Error::WritesDisabled(reason),
            Rejection::Stale => Error::StaleReplica,
            Rejection::TryAgain | Rejection::Wait => Error::TryAgain,
        }
    }
}

pub(crate) fn moved(node: NodeId, slot: Slot, topology: &Topology) -> Error {
    let info = topology.node(node);
    info.map_or(Error::NotServed, |info| Error::Moved(slot, info.resp.clone()))
}

/// Returns the error for which a transaction was discarded, or any other error as it is.
pub(crate) fn cause(message: &str) -> &str {
    message.strip_prefix("EXECABORT Transaction discarded because of: ").unwrap_or(message)
}

/// The beginning of what a client sent, as text to quote back to it.
pub(crate) fn quoted(bytes: &[u8]) -> String {
    const QUOTED_BYTES: usize = 128;
    String::from_utf8_lossy(&bytes[..bytes.len().min(QUOTED_BYTES)]).replace(['\r', '\n'], " ")
}
