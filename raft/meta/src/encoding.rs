//! States and commands as bytes: JSON in an envelope that names the version.
//!
//! ```text
//! {"version":4,"body":{...}}
//! ```
//! Members of two versions run side by side while a cluster is upgraded: what all of them must read is written in the
//! lower one, with `encode_at` and [`ClusterState::level`].
//!
//! Fields that are not known are refused: to skip them would be to apply something else than was agreed. Knows
//! nothing of where the bytes are kept.

use crate::{
    ClusterState, MetaCommand,
    version::{read, write, write_at},
};
use thiserror::Error;

/// Why bytes are not a state or command that this code can use.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// There is no envelope to read a version from.
    #[error("not a versioned encoding: {0}")]
    NoEnvelope(#[source] serde_json::Error),
    /// A newer version of the program wrote it.
    #[error(
        "the data has metadata version {found}, but this release reads versions up to {newest}: upgrade \
         this node"
    )]
    TooNew {
        /// The version it names.
        found: u32,
        /// The newest version this code reads.
        newest: u32,
    },
    /// No release wrote that version.
    #[error("metadata version {0} was never written by any release")]
    NoSuchVersion(u32),
    /// It is not what its version says it should be.
    #[error("malformed version {version}: {source}")]
    Malformed {
        /// The version it names.
        version: u32,
        /// What is wrong, and where.
        source: serde_json::Error,
    },
    /// It reads well, but breaks a rule that every state keeps.
    #[error("inconsistent state: {0}")]
    Inconsistent(String),
}

/// A command cannot be written in the version that all members read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "metadata version {level} cannot record {what}, and some members of this cluster read no newer version: \
     upgrade them"
)]
pub struct NotYet {
    /// What it cannot say.
    pub what: &'static str,
    /// The version asked for.
    pub level: u32,
}

/// A command as bytes, in the current version.
pub fn encode_command(command: &MetaCommand) -> Vec<u8> {
    write(command)
}

/// A command from bytes of this or an earlier version.
pub fn decode_command(bytes: &[u8]) -> Result<MetaCommand, DecodeError> {
    read(bytes)
}

/// A state as bytes, in the current version. Equal states give equal bytes.
pub fn encode_state(state: &ClusterState) -> Vec<u8> {
    write(state)
}

/// A state from bytes of this or an earlier version, checked. Whose copy it is has to be said anew with
/// [`ClusterState::set_local_node`].
pub fn decode_state(bytes: &[u8]) -> Result<ClusterState, DecodeError> {
    let state: ClusterState = read(bytes)?;
    state.check().map_err(DecodeError::Inconsistent)?;
    Ok(state)
}

impl MetaCommand {
    /// The command as bytes that whoever reads version `level` can read. It means the same in every version.
    ///
    /// # Errors
    /// [`NotYet`] when that version has no words for it.
    pub fn encode_at(&self, level: u32) -> Result<Vec<u8>, NotYet> {
        write_at(self, level)
    }
}

impl ClusterState {
    /// The state as bytes that whoever reads version `level` can read. Loses nothing.
    ///
    /// # Errors
    /// [`NotYet`] when `level` is below that of the state.
    pub fn encode_at(&self, level: u32) -> Result<Vec<u8>, NotYet> {
        write_at(self, level)
    }
}
