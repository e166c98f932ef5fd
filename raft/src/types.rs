//! The concrete types that openraft works with here.
//!
//! Log entries carry commands in their versioned encoding, so Raft itself never depends on a metadata version. The leader encodes
//! them in a version that every member can read.

use crate::{runtime::SeededRuntime, state_machine::StateMachine};
use openraft::{alias, vote::leader_id_adv::CommittedLeaderId};
use predis_meta::{Outcome, Rejected};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A metadata command in its versioned encoding, as it is stored in the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Proposal {
    /// The encoded command.
    pub command: String,
    /// If set, the command takes effect only if it is appended in this term. That keeps a leader's decision from being appended
    /// in a later term, whether by another leader or by the same one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.command)
    }
}

/// The result of applying a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The entry was Raft's own: a no-op or a membership change.
    Internal,
    /// The proposal had no effect, because it was appended in a different term from the one in [`Proposal::term`].
    Stale,
    /// The result of applying the command to the cluster metadata.
    Applied(Result<Outcome, Rejected>),
}

openraft::declare_raft_types!(
    /// The type parameters for openraft.
    pub TypeConfig:
        D = Proposal,
        R = Response,
        AsyncRuntime = SeededRuntime,
);

/// The content of a snapshot file.
pub(crate) type SnapshotData = Vec<u8>;

pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type Payload = alias::EntryPayloadOf<TypeConfig>;
pub(crate) type Snapshot = alias::SnapshotOf<TypeConfig, SnapshotData>;
pub(crate) type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type Metrics = openraft::RaftMetrics<TypeConfig>;
pub(crate) type Fatal = openraft::errors::Fatal<TypeConfig>;
pub(crate) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Returns the id of the entry that `leader` appended at `index` in `term`.
pub(crate) fn log_id(term: u64, leader: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId { term, node_id: leader }, index)
}
