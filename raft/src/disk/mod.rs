//! The storage interface below Raft: ordered key spaces and small files.
//!
//! ```text
//! log store ----> Space::Log, Space::Vote --+
//! state machine -> file "snapshot" ---------+--> dyn Disk --> FileDisk   (production)
//! node identity -> file "identity" ---------+             \-> MemoryDisk (simulation: a crash loses
//!                                                                         what was not synced)
//! ```
//! A disk does not interpret the bytes that it stores.

mod backend;
mod files;
mod memory;
mod metadata;
mod sled;

pub use files::FileDisk;
pub use memory::{DiskFaults, MemoryDisk};
pub use metadata::MetadataDisk;

use std::{collections::BTreeMap, future::Future, io, pin::Pin};

/// A future that a trait object can return.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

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
fn check_sizes(changes: &[Change]) -> io::Result<()> {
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

/// Returns true if an operation has failed for lack of space, so that it can be repeated later.
fn is_out_of_space(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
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

    /// Returns the size of each file.
    fn list_files(&self) -> io::Result<BTreeMap<String, u64>>;

    /// Removes a file durably, if it exists. This works on a full disk.
    fn remove_file<'a>(&'a self, name: &'a str) -> Pending<'a, io::Result<()>>;

    /// Keeps a file's content durably as `folder/name`, where replacing or removing the file does not affect it.
    fn preserve_file<'a>(&'a self, name: &'a str, folder: &'a str) -> Pending<'a, io::Result<()>>;

    /// Returns the path of a file, for messages.
    fn path_of(&self, name: &str) -> String {
        name.to_owned()
    }
}
