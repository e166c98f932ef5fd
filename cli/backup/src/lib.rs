//! The directory of a backup: a file a partition, an index that is written last, and what can be wrong with them.
//!
//! ```text
//! index.json               what cluster, when, tenants, settings; size, SHA-256 and cut of each file
//! partition-00000.pbk ...  frames: header, pages, changes, trailer        (docs/guides/backup.md)
//! ```
//! `frame`, `contents`, `fate` and `index` work on bytes alone; `create`, `open` and `series` use a directory on disk or in
//! object storage. Does not know how a cluster is reached, nor what becomes of keys that are read.

mod contents;
mod create;
mod damage;
mod fate;
mod frame;
mod index;
mod open;
mod pieces;
mod series;

#[cfg(test)]
mod tests;

pub use create::{Create, CreateError, PartitionFile};
pub use damage::Damage;
pub use fate::Key;
pub use index::{FileEntry, Index, Tenant};
pub use open::{Backup, Checked, Keys, OpenError};
pub use series::{Series, Skipped, State};

/// The newest version of the format that this program reads. It writes this version only for a backup that an older release would
/// restore wrongly without a warning: an incomplete one, or one with a tenant that optimises hits.
pub const FORMAT: u32 = 5;

/// The version of a complete backup that has collections in pieces.
const FORMAT_WITH_PIECES: u32 = 4;

/// The version of a backup in which every key is one value. Older releases can restore it.
const FORMAT_WITHOUT_PIECES: u32 = 3;

/// The name of the index: a directory that has none is no backup.
pub const INDEX: &str = "index.json";

/// The name of a partition's file.
pub fn file_name(partition: u16) -> String {
    format!("partition-{partition:05}.pbk")
}
