//! The storage below redb, which lets the database outlive a full disk.
//!
//! redb cannot be used after any I/O error. So an operation that finds no space is queued instead, with all that follow it.
//! The queue is retried in order, including its syncs, so the file is always in a state that a crash could have left.

use super::is_out_of_space;
use predis_types::lock;
use redb::{BackendError, StorageBackend, backends::FileBackend};
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use std::{
    collections::VecDeque,
    fs::File,
    io,
    ops::Bound,
    sync::{Arc, Mutex},
};

/// The space that is allocated beyond the end of the file, so that Raft can continue after other files have filled the disk.
const RESERVE_BYTES: u64 = 1 << 20;

/// A database file. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Backend(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    storage: Box<dyn StorageBackend>,
    /// The file that `storage` writes to, for preallocating disk space. It is `None` if a test simulates the storage.
    file: Option<File>,
    queue: Mutex<VecDeque<Operation>>,
}

#[derive(Debug)]
enum Operation {
    Write { offset: u64, data: Vec<u8> },
    SetLen(u64),
    Sync,
}

impl Backend {
    pub(super) fn of_file(file: File) -> io::Result<Backend> {
        // After a failed sync, Linux keeps pages in its cache that never reached the disk. Drop the cached pages, even if this
        // sync fails, so that reads see only durable data.
        let _ = file.sync_data();
        fadvise(&file, 0, None, Advice::DontNeed)?;
        let backend = Backend::new(FileBackend::new(file.try_clone()?), Some(file));
        backend.reserve(backend.len()?);
        Ok(backend)
    }

    pub(super) fn new(storage: impl StorageBackend, file: Option<File>) -> Backend {
        Backend(Arc::new(Shared { storage: Box::new(storage), file, queue: Mutex::default() }))
    }

    /// Retries the operations that a full disk left queued. A redb commit is durable only once a later `drain` has succeeded.
    pub(super) fn drain(&self) -> io::Result<()> {
        let mut queue = lock(&self.0.queue);
        while let Some(operation) = queue.front() {
            self.execute(operation)?;
            queue.pop_front();
        }
        Ok(())
    }

    fn submit(&self, operation: Operation) -> Result<(), BackendError> {
        // The queue is not locked during the operation, so that reads do not wait for a sync.
        let is_blocked = !lock(&self.0.queue).is_empty();
        if !is_blocked {
            match self.execute(&operation) {
                Err(error) if is_out_of_space(&error) => {}
                result => return Ok(result?),
            }
        }
        lock(&self.0.queue).push_back(operation);
        Ok(())
    }

    fn execute(&self, operation: &Operation) -> io::Result<()> {
        let storage = &self.0.storage;
        match operation {
            Operation::Write { offset, data } => Ok(storage.write(*offset, data)?),
            Operation::SetLen(len) => Ok(storage.set_len(*len).inspect(|()| self.reserve(*len))?),
            // A failed sync may have dropped data, so it must not be repeated even if its cause is a lack of space.
            Operation::Sync => storage.sync_data().map_err(|error| io::Error::other(error.to_string())),
        }
    }

    /// Preallocates disk blocks for `len` bytes plus [`RESERVE_BYTES`]. Errors are ignored, because preallocation is optional.
    fn reserve(&self, len: u64) {
        if let Some(file) = &self.0.file {
            let _ = fallocate(file, FallocateFlags::KEEP_SIZE, 0, len + RESERVE_BYTES);
        }
    }
}

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        let queue = lock(&self.0.queue);
        Ok(queue.iter().fold(self.0.storage.len()?, |len, operation| match operation {
            Operation::Write { offset, data } => len.max(offset + data.len() as u64),
            Operation::SetLen(len) => *len,
            Operation::Sync => len,
        }))
    }

    fn read(&self, start: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let queue = lock(&self.0.queue);
        if queue.is_empty() {
            return self.0.storage.read(start, out);
        }
        let end = start + out.len() as u64;
        let index_of = |offset: u64| (offset.clamp(start, end) - start) as usize;
        let (stored, beyond) = out.split_at_mut(index_of(self.0.storage.len()?));
        if !stored.is_empty() {
            self.0.storage.read(start, stored)?;
        }
        beyond.fill(0);
        for operation in queue.iter() {
            match operation {
                Operation::Write { offset, data } => {
                    let overlap = &mut out[index_of(*offset)..index_of(offset + data.len() as u64)];
                    let skipped = data.len().min(start.saturating_sub(*offset) as usize);
                    overlap.copy_from_slice(&data[skipped..][..overlap.len()]);
                }
                Operation::SetLen(len) => out[index_of(*len)..].fill(0),
                Operation::Sync => {}
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.submit(Operation::SetLen(len))
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.submit(Operation::Sync)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.submit(Operation::Write { offset, data: data.to_vec() })
    }

    fn close(&self) -> Result<(), BackendError> {
        self.0.storage.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.storage.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.storage.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.storage.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.storage.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.0.storage.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.0.storage.query_lock_range(start, end)
    }
}
