//! The storage of the cluster metadata: ordered key spaces and small files.
//!
//! ```text
//! log store ----> Space::Log, Space::Vote --+
//! state machine -> file "snapshot" ---------+--> dyn Disk --> predis_raft::FileDisk (production)
//! node identity -> file "identity" ---------+             \-> MemoryDisk (a crash loses what was not synced)
//! ```
//! A disk does not interpret the bytes that it stores. Cached data is stored through a [`crate::Directory`] instead.

mod memory;

pub use memory::{DiskFaults, MemoryDisk};

use crate::Pending;
use std::io;

/// A separate, ordered key space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    /// Raft log entries by index.
    Log,
    /// The vote, and how far the log is committed and purged.
    Vote,
}

/// A change to one key. The changes of one [`Disk::write`] are atomic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Sets a key.
    Put(Vec<u8>, Vec<u8>),
    /// Removes a key; a missing one is fine.
    Remove(Vec<u8>),
}

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// The maximum size of a value. Members that run the previous release accept no larger ones.
pub const MAX_VALUE_BYTES: usize = 120 * 1024;

/// Fails if a value exceeds [`MAX_VALUE_BYTES`].
pub fn check_sizes(changes: &[Change]) -> io::Result<()> {
    for change in changes {
        if let Change::Put(_, value) = change
            && value.len() > MAX_VALUE_BYTES
        {
            let text = format!("value of {} bytes exceeds {MAX_VALUE_BYTES}", value.len());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
    }
    Ok(())
}

/// A member's durable storage.
///
/// Reads see every write at once. A write survives a crash only if a [`Disk::sync`] that began after it has
/// returned `Ok`. After an error of `sync` the caller must assume that nothing since the last success is safe.
/// The exception is a lack of space: a write succeeds despite it, and the sync that reports it may be repeated.
pub trait Disk: Send + Sync + 'static {
    /// Returns the value of a key.
    fn get(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>>;

    /// Returns the pairs with `from <= key < to`, in ascending order.
    fn range(&self, space: Space, from: &[u8], to: &[u8]) -> io::Result<Vec<Pair>>;

    /// Returns the pair with the greatest key.
    fn last(&self, space: Space) -> io::Result<Option<Pair>>;

    /// Applies the changes atomically.
    fn write(&self, space: Space, changes: Vec<Change>) -> io::Result<()>;

    /// Makes every earlier write durable.
    fn sync(&self) -> Pending<'_, io::Result<()>>;

    /// Replaces a small file atomically; durable when it returns.
    fn put_file<'a>(&'a self, name: &'a str, content: Vec<u8>) -> Pending<'a, io::Result<()>>;

    /// Returns the content of a file, or `None` if it does not exist.
    fn get_file(&self, name: &str) -> io::Result<Option<Vec<u8>>>;
}
