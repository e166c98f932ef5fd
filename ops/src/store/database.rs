//! A sled database that takes values of any size, used in the only way that sled survives a failing disk.
//!
//! - sled puts large pages into files that it never syncs, and hangs if writing one fails. So values are split into parts.
//! - When a write fails, sled may not wake a second thread that waits for it. So one thread owns the database, and sled's
//!   background flusher is off.
//! - A batch takes a lock that all databases in the process share. So there are no batches. After a crash, sled recovers a
//!   prefix of the operations, and callers order theirs accordingly.

use super::{error::Fault, folder, health::Health, space::SpaceGuard};
use sled::IVec;
use std::{
    fs::{self, File},
    io::ErrorKind,
    ops::Range,
    path::Path,
    sync::Arc,
};

/// A page holds about 16 values, and is large from 128 KiB on. Parts are much smaller than that requires, because sled
/// keeps at least 256 pages in memory.
const PART_BYTES: usize = 1024;

const CACHE_BYTES: u64 = 2 << 20;

/// sled evicts pages from one of its 256 cache shards only after 64 accesses to that shard. Pages that are read once would
/// pile up, 16,000 of them whatever the cache's capacity, so each read is repeated this often.
const READ_REPEATS: usize = 16;

/// Free space is checked again after this many bytes of keys and values.
const SPACE_CHECK_BYTES: usize = 256 * 1024;

/// The prefix of the keys of parts.
const PART_PREFIX: u8 = b'x';

/// The first byte of a value that is not split. That of a split value is its [`Parts::generation`], followed by its
/// [`Parts::count`].
const WHOLE: u8 = 0;

/// Describes a split value.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Parts {
    /// Alternates between 1 and 2, so that the old value stays intact until the new one is complete.
    generation: u8,
    count: u32,
}

impl Parts {
    /// The length of what follows the value's key in the key of a part.
    const KEY_SUFFIX_BYTES: usize = 5;

    fn of(stored: &[u8]) -> Option<Parts> {
        let (&generation, count) = stored.split_first().filter(|(tag, _)| **tag != WHOLE)?;
        Some(Parts { generation, count: u32::from_be_bytes(count.try_into().ok()?) })
    }

    fn encode(self) -> Vec<u8> {
        [&[self.generation][..], &self.count.to_be_bytes()].concat()
    }

    fn keys(self, key: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        (0..self.count)
            .map(move |index| [&[PART_PREFIX], key, &[self.generation], &index.to_be_bytes()].concat())
    }
}

pub(super) struct Database {
    db: sled::Db,
    /// sled's data file. sled syncs only ranges of it, which flushes neither its metadata nor the drive's cache.
    file: File,
    pub(super) space: SpaceGuard,
    health: Arc<Health>,
    unchecked_bytes: usize,
    has_unflushed_changes: bool,
}

impl Database {
    /// Opens or creates a database. The caller must hold the lock of the store's folder.
    pub(super) fn open(path: &Path, mut space: SpaceGuard, health: Arc<Health>) -> Result<Database, Fault> {
        space.require_to_open()?;
        let data_path = path.join("db");
        detach_stale_handle(&data_path, &mut space)?;
        health.note_progress();
        let db = sled::Config::new().path(path).cache_capacity(CACHE_BYTES).flush_every_ms(None).open()?;
        let file = File::open(data_path)?;
        let mut database =
            Database { db, file, space, health, unchecked_bytes: 0, has_unflushed_changes: false };
        database.remove_orphaned_parts()?;
        Ok(database)
    }

    /// Removes the parts that a crash has left without a value.
    fn remove_orphaned_parts(&mut self) -> Result<(), Fault> {
        for part_key in self.db.scan_prefix([PART_PREFIX]).keys() {
            let part_key = part_key?;
            self.age_cache(&part_key)?;
            let suffix_start = part_key.len().saturating_sub(Parts::KEY_SUFFIX_BYTES).max(1);
            let parts = self.db.get(&part_key[1..suffix_start])?.and_then(|stored| Parts::of(&stored));
            if parts.is_none_or(|parts| part_key.get(suffix_start) != Some(&parts.generation)) {
                self.db.remove(part_key)?;
                self.has_unflushed_changes = true;
            }
        }
        Ok(())
    }

    fn age_cache(&self, key: &[u8]) -> Result<(), Fault> {
        self.health.note_progress();
        for _ in 0..READ_REPEATS {
            self.db.get(key)?;
        }
        Ok(())
    }

    fn get_stored(&self, key: &[u8]) -> Result<Option<IVec>, Fault> {
        self.age_cache(key)?;
        Ok(self.db.get(key)?)
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let Some(stored) = self.get_stored(key)? else { return Ok(None) };
        let Some(parts) = Parts::of(&stored) else { return Ok(stored.get(1..).map(<[u8]>::to_vec)) };
        let mut value = Vec::new();
        for part_key in parts.keys(key) {
            let Some(part) = self.get_stored(&part_key)? else { return Ok(None) };
            value.extend_from_slice(&part);
        }
        Ok(Some(value))
    }

    /// Decodes the values whose keys have a prefix, in key order. Those that cannot be decoded are logged and skipped.
    pub(super) fn scan<T>(
        &self,
        prefix: &[u8],
        mut decode: impl FnMut(&[u8], &[u8]) -> Option<T>,
    ) -> Result<Vec<T>, Fault> {
        let mut decoded = Vec::new();
        for key in self.db.scan_prefix(prefix).keys() {
            let key = key?;
            match self.get(&key)?.and_then(|value| decode(&key, &value)) {
                Some(value) => decoded.push(value),
                None => {
                    tracing::warn!(key = %key.escape_ascii(), "skipping an unreadable value of the store")
                }
            }
        }
        Ok(decoded)
    }

    /// Accounts for a change, and fails before it is made if the disk is nearly full.
    fn begin_change(&mut self, size_bytes: usize) -> Result<(), Fault> {
        self.health.note_progress();
        self.unchecked_bytes += size_bytes;
        if self.unchecked_bytes >= SPACE_CHECK_BYTES {
            self.space.require(size_bytes as u64)?;
            self.unchecked_bytes = 0;
        }
        self.has_unflushed_changes = true;
        Ok(())
    }

    /// Replaces a value atomically.
    pub(super) fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.begin_change(key.len() + value.len())?;
        let old_parts = self.db.get(key)?.and_then(|stored| Parts::of(&stored));
        if value.len() <= PART_BYTES {
            self.db.insert(key, [&[WHOLE], value].concat())?;
        } else {
            let generation = if old_parts.is_some_and(|old| old.generation == 1) { 2 } else { 1 };
            let parts = Parts { generation, count: value.len().div_ceil(PART_BYTES) as u32 };
            for (part_key, part) in parts.keys(key).zip(value.chunks(PART_BYTES)) {
                self.db.insert(part_key, part)?;
            }
            self.db.insert(key, parts.encode())?;
        }
        self.remove_parts(key, old_parts)
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Result<(), Fault> {
        // sled may rewrite the page around the key.
        self.begin_change(PART_BYTES)?;
        let old_parts = self.db.remove(key)?.and_then(|stored| Parts::of(&stored));
        self.remove_parts(key, old_parts)
    }

    fn remove_parts(&mut self, key: &[u8], parts: Option<Parts>) -> Result<(), Fault> {
        for part_key in parts.into_iter().flat_map(|parts| parts.keys(key)) {
            self.db.remove(part_key)?;
        }
        Ok(())
    }

    pub(super) fn remove_range(&mut self, keys: Range<Vec<u8>>) -> Result<(), Fault> {
        let keys: Vec<IVec> = self.db.range(keys).keys().collect::<Result<_, _>>()?;
        keys.iter().try_for_each(|key| self.remove(key))
    }

    /// Makes all changes so far durable.
    pub(super) fn flush(&mut self) -> Result<(), Fault> {
        if self.has_unflushed_changes {
            self.health.note_progress();
            self.db.flush()?;
            self.file.sync_data()?;
            self.has_unflushed_changes = false;
        }
        Ok(())
    }
}

/// Replaces the data file by a copy if it is still locked. The lock can only be that of a database which this process has
/// dropped, and which sled's shared threads have not released.
fn detach_stale_handle(data_path: &Path, space: &mut SpaceGuard) -> Result<(), Fault> {
    let file = match File::open(data_path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    if folder::try_lock(&file)? {
        return Ok(file.unlock()?);
    }
    space.require(file.metadata()?.len())?;
    let copy_path = data_path.with_extension("new");
    fs::copy(data_path, &copy_path)?;
    File::open(&copy_path)?.sync_all()?;
    fs::rename(copy_path, data_path)?;
    Ok(File::open(data_path.with_file_name("."))?.sync_all()?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::tests::TestDisk;
    use std::time::Duration;

    fn open(path: &Path) -> Database {
        let space = SpaceGuard::new(path, TestDisk::default().probe());
        Database::open(path, space, Arc::new(Health::new(path, Duration::MAX))).unwrap()
    }

    fn value(size_bytes: usize) -> Vec<u8> {
        (0..size_bytes).map(|index| predis_types::mix64((index + size_bytes) as u64) as u8).collect()
    }

    #[test]
    fn values_of_any_size_replace_each_other_and_never_become_files() {
        let folder = tempfile::tempdir().unwrap();
        let mut database = open(folder.path());
        for size_bytes in [0, 600_000, 3000, 5000, PART_BYTES, PART_BYTES + 1, 1] {
            database.put(b"key", &value(size_bytes)).unwrap();
            database.flush().unwrap();
            assert_eq!(database.get(b"key").unwrap(), Some(value(size_bytes)));
            let part_count = if size_bytes > PART_BYTES { size_bytes.div_ceil(PART_BYTES) } else { 0 };
            assert_eq!(database.db.len(), 1 + part_count);
            assert_eq!(fs::read_dir(folder.path().join("blobs")).unwrap().count(), 0);
        }
        database.put(b"key", &value(3000)).unwrap();
        database.remove(b"key").unwrap();
        assert!(database.db.is_empty());
    }

    #[test]
    fn a_replacement_that_a_crash_interrupts_leaves_the_old_value() {
        let folder = tempfile::tempdir().unwrap();
        let mut database = open(folder.path());
        database.put(b"key", &value(3000)).unwrap();
        for part_key in (Parts { generation: 2, count: 7 }).keys(b"key") {
            database.db.insert(part_key, value(PART_BYTES)).unwrap();
        }
        database.flush().unwrap();
        drop(database);

        let database = open(folder.path());
        assert_eq!(database.get(b"key").unwrap(), Some(value(3000)));
        assert_eq!(database.db.len(), 4);
    }

    #[test]
    fn a_database_opens_although_an_earlier_handle_was_never_released() {
        let folder = tempfile::tempdir().unwrap();
        let mut stale = open(folder.path());
        stale.put(b"key", b"value").unwrap();
        stale.flush().unwrap();
        assert_eq!(open(folder.path()).get(b"key").unwrap().as_deref(), Some(&b"value"[..]));
    }
}
