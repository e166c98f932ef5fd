//! The errors of starting Raft, of proposals and reads, and of majority recovery.

use crate::{
    transport::{CallError, internal},
    types::Fatal,
};
use predis_meta::{Rejected, VersionTooOld};
use predis_types::NodeId;
use std::collections::BTreeSet;
use tonic::{Code, Status, metadata::MetadataValue};

/// The status metadata that marks [`ProposeError::VersionTooOld`]. It cannot have a code of its own, because older members take
/// every code but INVALID_ARGUMENT for an unknown outcome.
const VERSION_TOO_OLD_KEY: &str = "predis-version-too-old";

/// Formats node ids as a comma-separated list.
fn list(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

/// Why a member could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The snapshot or the log cannot be read.
    #[error("cannot read the metadata")]
    Storage(#[from] std::io::Error),
    /// The timeouts contradict each other.
    #[error("the Raft timeouts are inconsistent")]
    Timing(#[from] openraft::ConfigError),
    /// openraft failed to start. Its message includes that of any underlying storage error.
    #[error("Raft cannot start: {0}")]
    Raft(String),
}

impl StartError {
    pub(crate) fn raft(error: impl std::error::Error) -> StartError {
        StartError::Raft(error.to_string())
    }
}

/// Why a proposal or a read gave no result.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// The command was committed, but the state machine rejected it.
    #[error("{0}")]
    Rejected(#[from] Rejected),
    /// The command is too large, or this member cannot decode it.
    #[error("invalid metadata command: {0}")]
    Invalid(String),
    /// The command cannot be encoded in the metadata version that all members read. Nothing was committed.
    #[error("the metadata command is not supported yet: {0}")]
    VersionTooOld(String),
    /// Nothing was committed: no leader is known, or it could not be reached.
    #[error("no leader can be reached: {0}")]
    Unavailable(String),
    /// The command may or may not be committed, now or later.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

impl From<VersionTooOld> for ProposeError {
    fn from(error: VersionTooOld) -> ProposeError {
        ProposeError::VersionTooOld(error.to_string())
    }
}

impl ProposeError {
    /// Returns true if the proposal can be retried without the risk of taking effect twice.
    pub fn is_retryable(&self) -> bool {
        matches!(self, ProposeError::Unavailable(_))
    }

    pub(crate) fn from_fatal(error: Fatal) -> ProposeError {
        ProposeError::Unavailable(error.to_string())
    }

    /// Converts the leader's error for the member that has forwarded the proposal.
    pub(crate) fn into_status(self) -> Status {
        match self {
            ProposeError::Invalid(reason) => Status::invalid_argument(reason),
            ProposeError::VersionTooOld(reason) => {
                let mut status = Status::invalid_argument(reason);
                status.metadata_mut().insert(VERSION_TOO_OLD_KEY, MetadataValue::from_static("1"));
                status
            }
            error => internal(error),
        }
    }

    /// Converts the error of a forwarded proposal. The outcome is unknown unless it was never sent or was rejected as invalid.
    pub(crate) fn from_call(error: &CallError) -> ProposeError {
        match error {
            CallError::BadAddress { .. } => ProposeError::Unavailable(error.to_string()),
            CallError::Failed { status, .. } if status.metadata().contains_key(VERSION_TOO_OLD_KEY) => {
                ProposeError::VersionTooOld(status.message().to_owned())
            }
            CallError::Failed { status, .. } if status.code() == Code::InvalidArgument => {
                ProposeError::Invalid(status.message().to_owned())
            }
            CallError::TimedOut { .. } | CallError::Failed { .. } => ProposeError::Unknown(error.to_string()),
        }
    }
}

/// Why a recovery from the permanent loss of the Raft majority was rejected or did not finish.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// A leader was active recently, so a majority may still exist.
    #[error(
        "node {node} heard from a leader {quiet_ms} ms ago, so a majority exists or existed a moment ago; \
         if it is gone, retry in a few seconds"
    )]
    LeaderActive {
        /// The member that heard from a leader.
        node: NodeId,
        /// The time since `node` last heard from a leader, in milliseconds.
        quiet_ms: u64,
    },
    /// A member that seemed lost is reachable from another survivor.
    #[error("node {node} is reachable from node {by}: it is not lost")]
    Reachable {
        /// The member that seemed lost.
        node: NodeId,
        /// The surviving member that could reach `node`.
        by: NodeId,
    },
    /// A member that an earlier recovery excluded is still running.
    #[error("node {node} was excluded by an earlier majority recovery: stop it permanently")]
    Excluded {
        /// The excluded member.
        node: NodeId,
    },
    /// The operator's list of lost members does not match the unreachable members. The value is the set of unreachable ones.
    #[error("the unreachable members must be named as lost: {0:?}")]
    LostMismatch(BTreeSet<NodeId>),
    /// The reachable members can elect a leader without a recovery.
    #[error("the reachable members can elect node {node} without a recovery: there is a majority")]
    Electable {
        /// A member that could win the election.
        node: NodeId,
    },
    /// The listed members are in an unfinished majority recovery, and members that were declared lost in it have since returned.
    #[error(
        "node {} had started a majority recovery without the other members, which are back: stop it \
         permanently and join it again with an empty data directory; if that leaves no majority, name it as \
         lost too", list(.0)
    )]
    Unfinished(BTreeSet<NodeId>),
    /// A member is reachable, but cannot report its Raft status.
    #[error("node {node} is reachable, but cannot report its Raft state: {reason}")]
    StatusUnavailable {
        /// The member whose status is missing.
        node: NodeId,
        /// The error with which the status request failed.
        reason: String,
    },
    /// The recovery started but did not finish, and must be run again.
    #[error("the majority recovery was interrupted at node {node}, run the command again: {reason}")]
    Interrupted {
        /// The member at which a step of the recovery failed.
        node: NodeId,
        /// The cause of the failure.
        reason: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forwarded(error: ProposeError) -> ProposeError {
        let status = Box::new(error.into_status());
        assert_eq!(status.code(), Code::InvalidArgument, "older members need this code");
        ProposeError::from_call(&CallError::Failed { addr: "leader:1".to_owned(), status })
    }

    #[test]
    fn a_forwarded_proposal_keeps_the_kind_of_its_rejection() {
        let too_old = VersionTooOld { what: "a feature", level: 4 };
        let error = forwarded(too_old.clone().into());
        assert!(matches!(error, ProposeError::VersionTooOld(reason) if reason == too_old.to_string()));
        assert!(matches!(forwarded(ProposeError::Invalid("too large".to_owned())), ProposeError::Invalid(_)));
    }
}
