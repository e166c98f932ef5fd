//! The encoding of the cluster metadata and its commands: JSON in a versioned envelope.
//!
//! ```text
//! {"version":4,"body":{...}}
//! ```
//! During a rolling upgrade, anything that all members must read is written in the older version, by passing
//! [`ClusterState::metadata_version`] to `encode_at`.
//!
//! Unknown fields are rejected, because a member that skipped them would apply a different command from the committed one.

use crate::{
    ClusterState, MetaCommand,
    version::{read, write, write_at},
};
use thiserror::Error;

/// An error from decoding a state or a command.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The data is not a JSON object with a `version` field.
    #[error("not a versioned encoding: {0}")]
    NoEnvelope(#[source] serde_json::Error),
    /// The data was written by a newer release, in a format that this one cannot read.
    #[error(
        "the data has metadata version {found}, but this release reads versions up to {newest}: upgrade \
         this node"
    )]
    TooNew {
        /// The metadata version that the data declares.
        found: u32,
        /// The newest version this code reads.
        newest: u32,
    },
    /// The data has a version number that no release has ever written.
    #[error("metadata version {0} was never written by any release")]
    NoSuchVersion(u32),
    /// The data does not match the schema of its version.
    #[error("malformed version {version}: {source}")]
    Malformed {
        /// The metadata version that the data declares.
        version: u32,
        /// The parse error, with its position.
        source: serde_json::Error,
    },
    /// The state was parsed, but violates an invariant.
    #[error("inconsistent state: {0}")]
    Inconsistent(String),
}

/// A command or state cannot be encoded in the metadata version that all members support.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "metadata version {level} cannot record {what}, and some members of this cluster read no newer version: \
     upgrade them"
)]
pub struct VersionTooOld {
    /// The feature that the requested metadata version cannot represent.
    pub what: &'static str,
    /// The requested metadata version.
    pub level: u32,
}

/// Encodes a command in the current version.
pub fn encode_command(command: &MetaCommand) -> Vec<u8> {
    write(command)
}

/// Decodes a command of the current or an earlier version.
pub fn decode_command(bytes: &[u8]) -> Result<MetaCommand, DecodeError> {
    read(bytes)
}

/// Encodes a state in the current version. Equal states give equal bytes.
pub fn encode_state(state: &ClusterState) -> Vec<u8> {
    write(state)
}

/// Decodes a state of the current or an earlier version, and checks its invariants. The local node is not encoded, so the
/// caller must restore it with [`ClusterState::set_local_node`].
pub fn decode_state(bytes: &[u8]) -> Result<ClusterState, DecodeError> {
    let state: ClusterState = read(bytes)?;
    state.check().map_err(DecodeError::Inconsistent)?;
    Ok(state)
}

impl MetaCommand {
    /// Encodes the command for members that support versions up to `version`. Its meaning is the same in every version.
    ///
    /// # Errors
    /// [`VersionTooOld`] if that version cannot represent the command.
    pub fn encode_at(&self, version: u32) -> Result<Vec<u8>, VersionTooOld> {
        write_at(self, version)
    }
}

impl ClusterState {
    /// Encodes the state, without loss, for members that support versions up to `version`.
    ///
    /// # Errors
    /// [`VersionTooOld`] if that version cannot represent the state.
    pub fn encode_at(&self, version: u32) -> Result<Vec<u8>, VersionTooOld> {
        write_at(self, version)
    }
}
