//! What can go wrong with the metadata, and whether it may be tried again.

use crate::transport::CallError;
use openraft::error::Fatal;
use predis_meta::{NotYet, Rejected};
use predis_types::NodeId;
use std::collections::BTreeSet;

/// Nodes, as one says them.
fn list(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ")
}

/// Why a member could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The snapshot or the log cannot be read.
    #[error("cannot read the metadata")]
    Storage(#[from] std::io::Error),
    /// The time-outs contradict each other.
    #[error("the Raft timeouts are inconsistent")]
    Timing(#[from] openraft::ConfigError),
    /// openraft refused to run. In its words: those of the error that it has from the storage are among them.
    #[error("Raft cannot start: {0}")]
    Raft(String),
}

impl From<Fatal<u64>> for StartError {
    fn from(error: Fatal<u64>) -> StartError {
        StartError::Raft(error.to_string())
    }
}

/// Why a proposal or a read gave no result.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// The command is committed, and the metadata refused it.
    #[error("{0}")]
    Rejected(#[from] Rejected),
    /// It cannot be a command: too large, or of a version that this member does not understand.
    #[error("invalid metadata command: {0}")]
    Invalid(String),
    /// It cannot be said in the version that all members read. Nothing was committed.
    #[error("the metadata command is not supported yet: {0}")]
    NotYet(#[from] NotYet),
    /// Nothing was committed: no leader is known, or it could not be reached.
    #[error("no leader can be reached: {0}")]
    Unavailable(String),
    /// The command may or may not be committed, now or later.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

impl ProposeError {
    /// Whether the same proposal may be made again without risk of acting twice.
    pub fn is_retryable(&self) -> bool {
        matches!(self, ProposeError::Unavailable(_))
    }

    pub(crate) fn from_fatal(error: Fatal<u64>) -> ProposeError {
        ProposeError::Unavailable(error.to_string())
    }

    /// A call that failed before anything was sent cannot have committed anything.
    pub(crate) fn from_call(error: &CallError) -> ProposeError {
        match error {
            CallError::BadAddress { .. } => ProposeError::Unavailable(error.to_string()),
            CallError::Failed { status, .. } if status.code() == tonic::Code::InvalidArgument => {
                ProposeError::Invalid(status.message().to_owned())
            }
            CallError::TimedOut { .. } | CallError::Failed { .. } => ProposeError::Unknown(error.to_string()),
        }
    }
}

/// Why a cluster does not go on without its majority.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// A majority may be there.
    #[error(
        "node {node} heard from a leader {quiet_ms} ms ago, so a majority exists or existed a moment ago; \
         if it is gone, retry in a few seconds"
    )]
    Led {
        /// Who heard of it.
        node: NodeId,
        /// How long ago.
        quiet_ms: u64,
    },
    /// Somebody who seemed to be lost is not.
    #[error("node {node} is reachable from node {by}: it is not lost")]
    Reached {
        /// Who answers.
        node: NodeId,
        /// Whom.
        by: NodeId,
    },
    /// Somebody answers whom the cluster has left behind.
    #[error("node {node} was excluded by an earlier majority recovery: stop it permanently")]
    GivenUp {
        /// Who.
        node: NodeId,
    },
    /// Others were named than those that do not answer, which are these.
    #[error("the unreachable members must be named as lost: {0:?}")]
    Silent(BTreeSet<NodeId>),
    /// There are enough to elect a leader.
    #[error("the reachable members can elect node {node} without a recovery: there is a majority")]
    Electable {
        /// Whom.
        node: NodeId,
    },
    /// Some had begun to go on without others, who are back.
    #[error(
        "node {} had started a majority recovery without the other members, which are back: stop it \
         permanently and join it again with an empty data directory; if that leaves no majority, name it as \
         lost too", list(.0)
    )]
    Begun(BTreeSet<NodeId>),
    /// A member answers and cannot take part.
    #[error("node {node} is reachable, but cannot report its Raft state: {reason}")]
    Unable {
        /// Who.
        node: NodeId,
        /// What it said.
        reason: String,
    },
    /// It was begun and not finished: to be asked for again.
    #[error("the majority recovery was interrupted at node {node}, run the command again: {reason}")]
    CutShort {
        /// Where.
        node: NodeId,
        /// What happened there.
        reason: String,
    },
}
