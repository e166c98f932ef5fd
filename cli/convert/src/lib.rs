//! Converts Redis's append-only files and Predis's backups to RDB files.
//!
//! ```text
//! aof.rs:     RDB data and commands --.
//!                                     +--> keyspace.rs: a shard in this process --> output.rs: the RDB file
//! backup.rs:  one tenant's keys ------'
//! ```
//! Every function blocks, prints nothing, and reports its progress to a callback that can cancel it.

mod aof;
mod backup;
mod keyspace;
mod output;

pub use aof::{AppendOnlyFiles, Replayed};
pub use backup::{Exported, export_tenant};

use anyhow::Result;

/// How far a conversion has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The number of input bytes that have been processed.
    pub position: u64,
    /// The size of the input in bytes.
    pub size: u64,
}

/// Receives the progress of a conversion. An error ends the conversion.
pub type OnProgress<'a> = &'a mut dyn FnMut(Progress) -> Result<()>;
