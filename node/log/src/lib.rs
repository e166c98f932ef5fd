//! The files of a node's append-only log.
//!
//! ```text
//! manifest        which segments exist, and whether each ended without a loss          manifest.rs
//! 00000007.log    | frame | frame | ...         a frame is recovered whole or not at all   frame.rs
//!                   '-- | record | record | ...   what happened to one partition's replica  record.rs
//!
//! writing:  Record -> Payloads -> LogFiles -> Directory
//! loading:  Directory -> reader.rs -> replay.rs -> Sink
//! ```
//! The engine decides what is logged, and the node decides when to sync and compact. All disk access goes through
//! [`predis_io::Directory`].

mod error;
mod files;
mod frame;
mod manifest;
mod reader;
mod reclaim;
mod record;
mod recovery;
mod repair;
mod replay;

#[cfg(test)]
mod tests;

pub use error::{Damage, ReadError};
pub use files::{LogFiles, SyncPoint};
pub use frame::Payloads;
pub use manifest::{Manifest, Stamp, is_log_file};
pub use reclaim::reclaim;
pub use record::{Continuity, Record, SnapshotStart};
pub use recovery::{Recovery, TornTail, recover, recover_superseded};
pub use repair::{Repair, RepairMode, repair};
pub use replay::{RecoveredReplica, Sink, Validator};

/// The name of the log's directory within the data directory, unless it has a directory of its own.
pub const DEFAULT_DIRECTORY: &str = "append-log";

/// The file in the data directory that has the path of the node's log, and is empty or absent if there is no log. It reveals a
/// log that has gone missing, for example because its disk is not mounted.
pub const LOCATION_FILE: &str = "append-log-location";
