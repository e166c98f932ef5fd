//! Imports keys and function libraries from a running Redis or Valkey server, or from an RDB file, into one tenant.
//!
//! ```text
//! import_file:  a file ----------------------> snapshot.rs: verify, then RESTORE -----> sink.rs --> the cluster
//! import_live:  primaries.rs --> PSYNC ------> snapshot.rs, then plan.rs -> replay.rs --^
//!                            '-> no PSYNC ---> scan.rs ---------------------------------^
//! ```
//!
//! Nothing is written before `preflight.rs` has found that the keys can fit. Writes are repeated if a failover may have lost them.
//!
//! A live import connects to the source as a replica. The cluster is written with ordinary commands through the smart
//! client. This crate prints nothing and handles no signals: it reports progress as [`Event`]s, and the caller cancels an
//! import by dropping its future.

pub mod budget;
mod deadlines;
mod dump;
mod info;
mod live;
mod plan;
mod preflight;
mod primaries;
mod replay;
mod report;
mod scan;
mod sink;
mod snapshot;
mod source;

pub use live::import_live;
pub use report::{Count, Messages, Report};
pub use sink::Sink;
pub use snapshot::{HasCommands, import_file};
pub use source::{Source, SourceOptions};

use predis_types::Database;
use std::time::{SystemTime, UNIX_EPOCH};

/// Progress or a message from a running import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event<'a> {
    /// The source's snapshot is being downloaded.
    Downloading {
        /// The number of bytes received so far.
        bytes: u64,
    },
    /// The snapshot is being verified.
    Verifying {
        /// The number of bytes read so far.
        position: u64,
        /// The size of the snapshot in bytes.
        size: u64,
    },
    /// The snapshot's keys are being written to the cluster.
    Copying {
        /// The number of bytes read so far.
        position: u64,
        /// The size of the snapshot in bytes.
        size: u64,
        /// The number of keys written so far.
        keys: u64,
    },
    /// The snapshot has been copied, and the import now follows the source's writes.
    Following {
        /// The source's address, or the number of its primaries.
        addr: &'a str,
        /// The number of keys written from the snapshot.
        keys: u64,
    },
    /// The source's writes are being replayed.
    Replaying {
        /// The number of commands replayed so far.
        commands: u64,
        /// The replication lag in bytes.
        bytes_behind: u64,
    },
    /// Keys are being read with SCAN.
    Scanning {
        /// The number of keys read so far in this pass.
        keys: u64,
        /// The number of keys that the source had when the pass began.
        total: u64,
    },
    /// The first pass of SCAN has ended, and the import now waits for the source's writers to stop.
    Scanned {
        /// The source's address, or the number of its primaries.
        addr: &'a str,
        /// The number of keys written.
        keys: u64,
    },
    /// Downloading, verifying, copying, replaying or scanning has ended.
    PhaseEnded,
    /// A message was added to [`Report::skipped`].
    Skipped(&'a str),
    /// A message was added to [`Report::notes`].
    Note(&'a str),
}

/// A key and the database that it is in.
type Key = (Database, Vec<u8>);

/// Parses a database number from a command's argument.
fn database_of(number: &[u8]) -> Option<Database> {
    predis_resp::parse_integer(number).and_then(Database::new)
}

/// Returns the current time in milliseconds since the Unix epoch.
fn now_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}
