//! `dump.rdb`, which is the snapshot of a standalone node's default tenant.
//!
//! | module | job |
//! |---|---|
//! | `record` | what the index remembers of the file, and whether the file on disk is that one |
//! | `file` | encodes a file, for the disk or for a Redis replica |
//! | `write` | writes the file under a temporary name |
//! | `read` | parses a file on another thread |
//! | `import` | replaces the default tenant's keys with those of a file that this node did not write |
//!
//! RDB has no place for other tenants, or for the internal positions in lists and streams that replication depends on. So other
//! tenants, and the last replica of a cluster that stops, are also saved in segments.

mod file;
mod import;
mod read;
mod record;
pub(super) mod write;

pub use file::{RdbFile, node_field_value};
pub use import::{
    IMPORT_MARKER, Verified, adopt, begin_import, end_import, replace_keys, verify, wait_until_primary,
};
pub use record::{FileState, has_own_keys, inspect, is_recorded};

pub(super) use read::RdbReader;
pub(super) use record::{Fingerprint, Record};

use crate::NodeStorage;
use predis_io::Directory;
use predis_types::{PartitionId, TenantId};
use std::sync::Arc;

/// The place of an RDB file.
#[derive(Clone)]
pub struct RdbPath {
    /// The directory.
    pub directory: Arc<dyn Directory>,
    /// The file's name.
    pub name: String,
}

impl RdbPath {
    /// Returns the place at which the next version of this file is written. Backup jobs for Redis know to skip such names.
    pub fn temporary(&self) -> RdbPath {
        RdbPath { directory: self.directory.clone(), name: format!("temp-{}", self.name) }
    }
}

impl std::fmt::Display for RdbPath {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.directory.path_of(&self.name))
    }
}

/// Returns the partition that holds the default tenant's keys, if it is only one.
pub fn default_partition(serving: &NodeStorage) -> Option<PartitionId> {
    serving.access.tenant(TenantId::default())?.colocated
}
