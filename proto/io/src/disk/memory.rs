//! An in-memory disk with fault injection: power loss, slow or failing syncs, and lack of space.
//!
//! ```text
//! write --> current (what reads see), unsynced (oldest first)
//! sync  --> after the latency, all writes from before the sync are durable; if it fails, only a prefix of them is
//! crash --> a prefix of the unsynced writes becomes durable, then current = durable
//! ```
//! Like a real disk, it outlives the simulated process that writes to it. It also serves a node that has no writable directory.

mod directory;

use super::{Change, Disk, Pair, Pending, Space, check_sizes};
use predis_types::lock;
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

type Spaces = BTreeMap<(Space, Vec<u8>), Vec<u8>>;

/// A disk in memory; clones share it.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug, Default)]
struct Inner {
    durable: Spaces,
    current: Spaces,
    // The writes that no sync has covered yet, oldest first. `written` is the sequence number of the latest write.
    unsynced: VecDeque<Unsynced>,
    written: u64,
    files: BTreeMap<String, Vec<u8>>,
    latency: Duration,
    failing: Option<String>,
    full: bool,
    /// How many more bytes of files fit; `None` is unlimited.
    file_space_bytes: Option<usize>,
    sync_keeps: Option<usize>,
    faults: DiskFaults,
}

/// A write that is not durable yet.
#[derive(Debug)]
struct Unsynced {
    number: u64,
    data: Write,
}

#[derive(Debug)]
enum Write {
    Changes(Space, Vec<Change>),
    /// The new content of a file. Reads return the old content until this is durable.
    File(String, Vec<u8>),
}

/// The number of injected failures that a disk has returned to its callers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskFaults {
    /// Syncs that failed because of [`MemoryDisk::fail_sync`].
    pub syncs: u64,
    /// Files that could not be replaced because their sync failed.
    pub files: u64,
    /// Operations that found no space.
    pub full: u64,
}

impl MemoryDisk {
    /// Creates an empty disk.
    pub fn new() -> MemoryDisk {
        MemoryDisk::default()
    }

    /// Simulates a power loss, which keeps all synced writes and the first `kept` unsynced ones. Pass `usize::MAX` for a process
    /// crash, after which the operating system still writes them all.
    pub fn crash(&self, kept: usize) {
        let mut inner = self.lock();
        let unsynced = std::mem::take(&mut inner.unsynced);
        unsynced.into_iter().take(kept).for_each(|write| inner.make_durable(write.data));
        inner.current = inner.durable.clone();
    }

    /// Makes every later operation fail with this message, or work again with `None`.
    pub fn fail(&self, message: Option<&str>) {
        self.lock().failing = message.map(str::to_owned);
    }

    /// Makes the next sync fail; `None` cancels that. Only the first `kept` of its writes become durable. The rest are lost at
    /// the next crash even if later syncs succeed, as when an operating system marks pages clean after a failed writeback.
    pub fn fail_sync(&self, kept: Option<usize>) {
        self.lock().sync_keeps = kept;
    }

    /// Sets whether the disk is full. Reads still work on a full disk.
    pub fn fill(&self, full: bool) {
        self.lock().full = full;
    }

    /// Leaves space for only this many more bytes of files, so that the disk fills in the middle of a save. The Raft log,
    /// which reuses its space, can still be written. `None` removes the limit.
    pub fn limit_file_space(&self, bytes: Option<usize>) {
        self.lock().file_space_bytes = bytes;
    }

    /// Returns the durable content of every file.
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        self.lock().files.clone()
    }

    /// Replaces a file at once and durably, as another program could. `None` removes it.
    pub fn set_file(&self, name: &str, content: Option<Vec<u8>>) {
        let files = &mut self.lock().files;
        match content {
            Some(content) => files.insert(name.to_owned(), content),
            None => files.remove(name),
        };
    }

    /// Sets the latency of syncs. A nonzero latency needs tokio's timer.
    pub fn slow(&self, latency: Duration) {
        self.lock().latency = latency;
    }

    /// Returns the number of failures so far.
    pub fn faults(&self) -> DiskFaults {
        self.lock().faults
    }

    /// Returns the number of writes that no sync has covered yet.
    pub fn unsynced(&self) -> usize {
        self.lock().unsynced.len()
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Every critical section leaves the maps consistent, so poisoning can be ignored.
        lock(&self.inner)
    }

    fn lock_unless_failing(&self) -> io::Result<MutexGuard<'_, Inner>> {
        let inner = self.lock();
        match &inner.failing {
            Some(message) => Err(io::Error::other(message.clone())),
            None => Ok(inner),
        }
    }

    /// Waits as long as a sync takes.
    async fn wait_for_latency(&self) {
        let latency = self.lock().latency;
        if !latency.is_zero() {
            tokio::time::sleep(latency).await;
        }
    }
}

impl Inner {
    fn push(&mut self, data: Write) -> io::Result<u64> {
        if matches!(data, Write::File(..)) {
            self.check_space()?;
        }
        if let (Write::File(_, content), Some(free_bytes)) = (&data, self.file_space_bytes) {
            self.file_space_bytes =
                Some(free_bytes.checked_sub(content.len()).ok_or_else(|| self.no_space())?);
        }
        self.written += 1;
        self.unsynced.push_back(Unsynced { number: self.written, data });
        Ok(self.written)
    }

    fn check_space(&mut self) -> io::Result<()> {
        if self.full { Err(self.no_space()) } else { Ok(()) }
    }

    fn no_space(&mut self) -> io::Error {
        self.faults.full += 1;
        io::Error::new(io::ErrorKind::StorageFull, "no space left on device")
    }

    /// Completes a sync that covers the writes with sequence numbers up to `up_to`.
    fn sync(&mut self, up_to: u64) -> io::Result<()> {
        let covered = self.unsynced.iter().take_while(|write| write.number <= up_to).count();
        if covered > 0 {
            self.check_space()?;
        }
        let covered: Vec<Unsynced> = self.unsynced.drain(..covered).collect();
        let kept = self.sync_keeps.take();
        covered.into_iter().take(kept.unwrap_or(usize::MAX)).for_each(|write| self.make_durable(write.data));
        if kept.is_some() {
            self.faults.syncs += 1;
            return Err(io::Error::other("the sync failed: input/output error"));
        }
        Ok(())
    }

    fn make_durable(&mut self, write: Write) {
        match write {
            Write::Changes(space, changes) => apply(&mut self.durable, space, changes),
            Write::File(name, content) => drop(self.files.insert(name, content)),
        }
    }
}

fn apply(spaces: &mut Spaces, space: Space, changes: Vec<Change>) {
    for change in changes {
        match change {
            Change::Put(key, value) => spaces.insert((space, key), value),
            Change::Remove(key) => spaces.remove(&(space, key)),
        };
    }
}

impl Disk for MemoryDisk {
    fn get(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.lock_unless_failing()?.current.get(&(space, key.to_vec())).cloned())
    }

    fn range(&self, space: Space, from: &[u8], to: &[u8]) -> io::Result<Vec<Pair>> {
        if from >= to {
            return Ok(Vec::new());
        }
        let inner = self.lock_unless_failing()?;
        let range = inner.current.range((space, from.to_vec())..(space, to.to_vec()));
        Ok(range.map(|((_, key), value)| (key.clone(), value.clone())).collect())
    }

    fn last(&self, space: Space) -> io::Result<Option<Pair>> {
        let inner = self.lock_unless_failing()?;
        let mut range = inner.current.iter().rev().filter(|((found, _), _)| *found == space);
        Ok(range.next().map(|((_, key), value)| (key.clone(), value.clone())))
    }

    fn write(&self, space: Space, changes: Vec<Change>) -> io::Result<()> {
        check_sizes(&changes)?;
        let mut inner = self.lock_unless_failing()?;
        inner.push(Write::Changes(space, changes.clone()))?;
        apply(&mut inner.current, space, changes);
        Ok(())
    }

    fn sync(&self) -> Pending<'_, io::Result<()>> {
        let begun = self.lock_unless_failing().map(|inner| inner.written);
        Box::pin(async move {
            let up_to = begun?;
            self.wait_for_latency().await;
            self.lock_unless_failing()?.sync(up_to)
        })
    }

    fn put_file<'a>(&'a self, name: &'a str, content: Vec<u8>) -> Pending<'a, io::Result<()>> {
        Box::pin(async move {
            let number = self.lock_unless_failing()?.push(Write::File(name.to_owned(), content))?;
            self.wait_for_latency().await;
            let mut inner = self.lock_unless_failing()?;
            let at = inner.unsynced.iter().position(|write| write.number == number);
            // A concurrent sync may already have covered the file. A crash also removes it, but then no caller is left.
            let Some(file) = at.and_then(|at| inner.unsynced.remove(at)) else { return Ok(()) };
            let kept = inner.sync_keeps.take();
            if kept != Some(0) {
                inner.make_durable(file.data);
            }
            if kept.is_some() {
                inner.faults.files += 1;
                return Err(io::Error::other("the sync failed: input/output error"));
            }
            Ok(())
        })
    }

    fn get_file(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.lock_unless_failing()?.files.get(name).cloned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn put(key: u8) -> Vec<Change> {
        vec![Change::Put(vec![key], vec![key])]
    }

    #[tokio::test]
    async fn a_power_loss_keeps_what_was_synced_and_a_prefix_of_the_rest() {
        for kept in 0..=2 {
            let disk = MemoryDisk::new();
            disk.write(Space::Log, put(1)).unwrap();
            disk.sync().await.unwrap();
            disk.write(Space::Log, put(2)).unwrap();
            disk.write(Space::Log, vec![Change::Remove(vec![1])]).unwrap();
            assert_eq!(disk.get(Space::Log, &[1]).unwrap(), None, "reads see every write");
            disk.crash(kept);
            assert_eq!(disk.get(Space::Log, &[2]).unwrap().is_some(), kept >= 1);
            assert_eq!(disk.get(Space::Log, &[1]).unwrap().is_some(), kept < 2);
        }
    }

    #[tokio::test]
    async fn a_power_loss_interrupts_a_sync_and_a_file_write() {
        for kept in 0..=2 {
            let disk = MemoryDisk::new();
            disk.put_file("f", vec![1]).await.unwrap();
            disk.slow(Duration::from_secs(3600));
            disk.write(Space::Log, put(1)).unwrap();
            let both = async { tokio::join!(disk.sync(), disk.put_file("f", vec![2])) };
            assert!(both.now_or_never().is_none(), "neither is done");
            assert_eq!(
                disk.get_file("f").unwrap(),
                Some(vec![1]),
                "the old file is there until the new one is"
            );
            disk.crash(kept);
            assert_eq!(disk.get(Space::Log, &[1]).unwrap().is_some(), kept >= 1);
            assert_eq!(disk.get_file("f").unwrap(), Some(vec![if kept == 2 { 2 } else { 1 }]));
        }
    }

    #[tokio::test]
    async fn a_sync_covers_what_was_written_before_it_began() {
        let disk = MemoryDisk::new();
        disk.write(Space::Log, put(1)).unwrap();
        let sync = disk.sync();
        disk.write(Space::Log, put(2)).unwrap();
        sync.await.unwrap();
        disk.crash(0);
        assert!(disk.get(Space::Log, &[1]).unwrap().is_some());
        assert!(disk.get(Space::Log, &[2]).unwrap().is_none());
    }

    #[tokio::test]
    async fn a_later_sync_does_not_restore_what_a_failed_sync_lost() {
        let disk = MemoryDisk::new();
        disk.write(Space::Log, put(1)).unwrap();
        disk.write(Space::Log, put(2)).unwrap();
        disk.fail_sync(Some(1));
        disk.sync().await.unwrap_err();
        assert_eq!(disk.faults(), DiskFaults { syncs: 1, ..DiskFaults::default() });
        assert!(disk.get(Space::Log, &[2]).unwrap().is_some(), "reads still see it");
        disk.write(Space::Log, put(3)).unwrap();
        disk.sync().await.unwrap();
        disk.crash(usize::MAX);
        let left = [1, 2, 3].map(|key| disk.get(Space::Log, &[key]).unwrap().is_some());
        assert_eq!(left, [true, false, true]);

        disk.fail_sync(Some(0));
        disk.put_file("f", vec![1]).await.unwrap_err();
        assert_eq!(disk.get_file("f").unwrap(), None);
        assert_eq!(disk.faults(), DiskFaults { syncs: 1, files: 1, full: 0 });
    }

    #[tokio::test]
    async fn a_full_disk_fails_syncs_but_can_be_read() {
        let disk = MemoryDisk::new();
        disk.write(Space::Log, put(1)).unwrap();
        disk.fill(true);
        disk.write(Space::Log, put(2)).unwrap();
        assert_eq!(disk.sync().await.unwrap_err().kind(), io::ErrorKind::StorageFull);
        disk.put_file("f", vec![1]).await.unwrap_err();
        assert_eq!(disk.faults(), DiskFaults { full: 2, ..DiskFaults::default() });
        assert_eq!(disk.get(Space::Log, &[1]).unwrap(), Some(vec![1]));
        assert_eq!(disk.unsynced(), 2);
        disk.fill(false);
        disk.sync().await.unwrap();
        disk.crash(0);
        assert_eq!(disk.get(Space::Log, &[1]).unwrap(), Some(vec![1]));
    }
}
