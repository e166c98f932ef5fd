//! The interface to the files that hold cached data: saved keys and the append-only log.
//!
//! Servers use [`FileDirectory`]. The simulator uses a [`MemoryDirectory`] for the log, and the [`crate::MemoryDisk`] of Raft for
//! saved keys, because those share the data directory's faults.

mod file;
mod memory;
#[cfg(test)]
mod tests;

pub use file::{FileDirectory, sync_directory};
pub use memory::MemoryDirectory;

use crate::Pending;
use bytes::Bytes;
use std::{collections::BTreeMap, io};

/// A disk operation in progress. It may still take effect if it is dropped.
pub type FileOperation<T, E = io::Error> = Pending<'static, Result<T, E>>;

/// Why a write to a file has failed.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Nothing was lost, and the same call may succeed later.
    #[error(transparent)]
    Retryable(#[from] io::Error),
    /// A sync has failed. The kernel may have dropped the unsynced data, so a later sync would prove nothing.
    #[error("cannot sync {0}")]
    SyncFailed(io::Error),
}

/// The capacity of a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct Capacity {
    /// The bytes that this process could still write.
    pub free_bytes: u64,
    /// The size of the file system.
    pub total_bytes: u64,
}

/// A directory of files. Every error names its file.
pub trait Directory: Send + Sync + 'static {
    /// Returns the path of a file, for messages. The empty name stands for the directory.
    fn path_of(&self, name: &str) -> String;

    /// Creates the directory if it is missing, and locks out other processes for as long as this value lives.
    fn lock(&self) -> FileOperation<()>;

    /// Returns the size of each file. A directory that does not exist is empty.
    fn list(&self) -> FileOperation<BTreeMap<String, u64>>;

    /// Returns the names of the files, sorted. Unlike [`Directory::list`], it does not fail because one file is inaccessible.
    fn names(&self) -> FileOperation<Vec<String>> {
        let list = self.list();
        Box::pin(async { Ok(list.await?.into_keys().collect()) })
    }

    /// Returns the size of one file.
    fn size(&self, name: &str) -> FileOperation<u64> {
        let list = self.list();
        let name = name.to_owned();
        Box::pin(async move { list.await?.get(&name).copied().ok_or_else(|| io::ErrorKind::NotFound.into()) })
    }

    /// Reads `len` bytes, or fewer if the file ends first. A bad sector is [`io::ErrorKind::InvalidData`].
    fn read(&self, name: &str, offset: u64, len: u64) -> FileOperation<Bytes>;

    /// Reads a whole file. Returns `None` if it does not exist.
    fn read_all(&self, name: &str) -> FileOperation<Option<Bytes>> {
        let read = self.read(name, 0, u64::MAX);
        Box::pin(async { if_found(read.await) })
    }

    /// Syncs a file if possible, and drops its cached pages from `offset` on, so that reads return what is durable.
    fn uncache(&self, name: &str, offset: u64) -> FileOperation<()>;

    /// Writes `pieces` to an existing file, starting at `offset`. With `should_sync`, the whole file is then made durable.
    fn write(
        &self,
        name: &str,
        offset: u64,
        pieces: Vec<Bytes>,
        should_sync: bool,
    ) -> FileOperation<(), WriteError>;

    /// Shortens a file to `len` bytes, and makes it durable.
    fn truncate(&self, name: &str, len: u64) -> FileOperation<()>;

    /// Creates or replaces a file, atomically and durably.
    fn replace(&self, name: &str, content: Vec<u8>) -> FileOperation<()>;

    /// Renames a file, atomically and durably. Unlike [`Directory::replace`], this works on a full disk.
    fn rename(&self, name: &str, new_name: &str) -> FileOperation<()>;

    /// Removes a file durably, if it exists. This works on a full disk.
    fn remove(&self, name: &str) -> FileOperation<()>;

    /// Keeps a file's content durably as `folder/name`, where replacing or removing the file does not affect it.
    fn preserve(&self, name: &str, folder: &str) -> FileOperation<()>;

    /// Returns the capacity of the directory's disk.
    fn space(&self) -> FileOperation<Capacity>;
}

/// Turns the error for a missing file into `None`.
///
/// # Errors
/// Returns every other error unchanged.
pub fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
