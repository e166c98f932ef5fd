//! The openraft adapter: log store, transport, and the replicated metadata.
//!
//! ```text
//! node --propose/read/watch--> MetaRaft --> openraft --> LogStore, StateMachine --> Disk
//!                                             |
//!                                             +--> Network --> Channels --> Connector
//! ```
//! This is the only crate that uses openraft and redb. It does not depend on shards or RESP.

// openraft's error types are large, and its traits require them.
#![allow(clippy::result_large_err)]

mod disk;
mod error;
mod first_run;
mod generation;
mod last_known;
mod log_store;
mod metadata;
mod options;
mod runtime;
mod snapshot;
mod state_machine;
mod transport;
mod types;
mod voters;

pub use disk::{FileDisk, MetadataDisk};
pub use error::{ProposeError, RecoverError, StartError};
pub use first_run::is_raft_state_intact;
pub use generation::Generation;
pub use last_known::{last_known_addresses, last_known_state};
pub use metadata::{
    CommittedCommand, GENERATION, Leadership, MemberStatus, MemberSurvey, MetaRaft, RecoveryDecision,
};
pub use options::{Options, Timing};
pub use runtime::seeded;
pub use snapshot::FILE as SNAPSHOT_FILE;
pub use state_machine::Published;
pub use transport::{
    Accepted, CallError, Channels, Hangup, MAX_MESSAGE_BYTES, MeteredConnector, PeerChannel, RoundTrips,
    Traffic,
};
pub use voters::{Candidate, choose as choose_voters, target as voters_for};

#[cfg(test)]
mod tests;
