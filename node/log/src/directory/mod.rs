//! The interface between the log and a disk. Servers use [`FileDirectory`], and tests and the simulator [`MemoryDirectory`].

mod file;
mod memory;

pub use file::FileDirectory;
pub use memory::MemoryDirectory;

use crate::WriteError;
use bytes::Bytes;
use std::{collections::BTreeMap, io, pin::Pin};

/// A disk operation in progress. It may still take effect if it is dropped.
pub type Pending<T, E = io::Error> = Pin<Box<dyn Future<Output = Result<T, E>> + Send>>;

/// The capacity of a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct Space {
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
    fn lock(&self) -> Pending<()>;

    /// Returns the size of each file. A directory that does not exist is empty.
    fn list(&self) -> Pending<BTreeMap<String, u64>>;

    /// Reads `len` bytes, or fewer if the file ends first. A bad sector is [`io::ErrorKind::InvalidData`].
    fn read(&self, name: &str, offset: u64, len: u64) -> Pending<Bytes>;

    /// Syncs a file if possible, and drops its cached pages from `offset` on, so that reads return what is durable.
    fn uncache(&self, name: &str, offset: u64) -> Pending<()>;

    /// Writes `pieces` to an existing file, starting at `offset`. With `should_sync`, the whole file is then made durable.
    fn write(
        &self,
        name: &str,
        offset: u64,
        pieces: Vec<Bytes>,
        should_sync: bool,
    ) -> Pending<(), WriteError>;

    /// Shortens a file to `len` bytes, and makes it durable.
    fn truncate(&self, name: &str, len: u64) -> Pending<()>;

    /// Creates or replaces a file, atomically and durably.
    fn replace(&self, name: &str, content: Vec<u8>) -> Pending<()>;

    /// Renames a file, atomically and durably. Unlike [`Directory::replace`], this works on a full disk.
    fn rename(&self, name: &str, new_name: &str) -> Pending<()>;

    /// Removes a file durably, if it exists.
    fn remove(&self, name: &str) -> Pending<()>;

    /// Returns the capacity of the directory's disk.
    fn space(&self) -> Pending<Space>;
}
