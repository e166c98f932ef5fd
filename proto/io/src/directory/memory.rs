//! A directory in memory that fails as disks do: it loses, tears and reorders unsynced writes, and can be slow or full.
//!
//! As on Linux, a failed sync marks its data as clean. The data stays readable, but later syncs skip it, and a power loss
//! takes it unless it has been written again.

use super::{Capacity, Directory, FileOperation, WriteError};
use bytes::Bytes;
use predis_types::{Rng, SplitMix64, lock};
use std::{
    collections::BTreeMap,
    future::ready,
    io,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

/// The size of the simulated disk.
const TOTAL_BYTES: u64 = 1 << 40;

/// A directory in memory. Clones share it, so it outlives a simulated process.
#[derive(Clone, Debug, Default)]
pub struct MemoryDirectory(Arc<Mutex<Disk>>);

#[derive(Debug, Default)]
struct Disk {
    files: BTreeMap<String, MemoryFile>,
    latency: Duration,
    free_bytes: Option<u64>,
    fails_next_sync: bool,
}

#[derive(Debug, Default)]
struct MemoryFile {
    content: Vec<u8>,
    /// The length of the prefix that syncs have covered. It survives a power loss, except for the ranges below.
    synced_len: usize,
    /// The ranges that a failed sync has left only in the page cache.
    cached_only: Vec<Range<usize>>,
    /// The ranges that were written again after a failed sync. The next sync makes them durable.
    rewritten: Vec<Range<usize>>,
}

impl MemoryFile {
    fn durable(content: Vec<u8>) -> MemoryFile {
        MemoryFile { synced_len: content.len(), content, ..MemoryFile::default() }
    }

    /// Makes the next sync cover `written`, even if an earlier sync of it has failed.
    fn mark_dirty(&mut self, written: Range<usize>) {
        for range in std::mem::take(&mut self.cached_only) {
            let start = written.start.clamp(range.start, range.end);
            let end = written.end.clamp(range.start, range.end);
            self.rewritten.extend((start < end).then_some(start..end));
            self.cached_only
                .extend([range.start..start, end..range.end].into_iter().filter(|rest| !rest.is_empty()));
        }
    }
}

impl MemoryDirectory {
    /// Cuts the power. Depending on `seed`, each file's unsynced bytes are dropped, torn, or torn and left with a hole.
    pub fn power_loss(&self, seed: u64) {
        let mut rng = SplitMix64::new(seed);
        let mut between = |low: usize, high: usize| low + rng.below((high - low + 1) as u64) as usize;
        for MemoryFile { content, synced_len, cached_only, rewritten } in lock(&self.0).files.values_mut() {
            for range in cached_only.drain(..).chain(rewritten.drain(..)) {
                content.iter_mut().take(range.end).skip(range.start).for_each(|byte| *byte = 0);
            }
            let outcome = between(0, 2);
            content.truncate(if outcome == 0 { *synced_len } else { between(*synced_len, content.len()) });
            if outcome == 2 {
                let start = between(*synced_len, content.len());
                let end = between(start, content.len());
                content[start..end].fill(0);
            }
            *synced_len = content.len();
        }
    }

    /// Makes every read and every durable operation take this long.
    pub fn slow(&self, latency: Duration) {
        lock(&self.0).latency = latency;
    }

    /// Sets the free space that the disk reports; `None` is plenty. With none left, writes fail.
    pub fn set_free_bytes(&self, bytes: Option<u64>) {
        lock(&self.0).free_bytes = bytes;
    }

    /// Makes the next sync fail.
    pub fn fail_next_sync(&self) {
        lock(&self.0).fails_next_sync = true;
    }

    /// Returns the content of every file.
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        lock(&self.0).files.iter().map(|(name, file)| (name.clone(), file.content.clone())).collect()
    }

    /// Flips a bit of the byte at `offset`, if the file has such a byte.
    pub fn flip_bit(&self, name: &str, offset: usize) {
        if let Some(byte) = lock(&self.0).files.get_mut(name).and_then(|file| file.content.get_mut(offset)) {
            *byte ^= 1 << (offset % 8);
        }
    }

    /// Replaces a file at once and durably, as another program could. `None` removes it.
    pub fn set_file(&self, name: &str, content: Option<Vec<u8>>) {
        let files = &mut lock(&self.0).files;
        match content {
            Some(content) => files.insert(name.to_owned(), MemoryFile::durable(content)),
            None => files.remove(name),
        };
    }

    /// Runs `work` halfway through the disk's latency, so that a crash can come before or after it takes effect.
    fn run<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&mut Disk, &str) -> io::Result<T> + Send + 'static,
    ) -> FileOperation<T> {
        let disk = self.0.clone();
        let name = name.to_owned();
        let half = lock(&disk).latency / 2;
        Box::pin(async move {
            pause(half).await;
            let result = work(&mut lock(&disk), &name);
            pause(half).await;
            result
        })
    }
}

async fn pause(duration: Duration) {
    if !duration.is_zero() {
        tokio::time::sleep(duration).await;
    }
}

impl Disk {
    fn file(&mut self, name: &str) -> io::Result<&mut MemoryFile> {
        self.files
            .get_mut(name)
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("{name}: no such file")))
    }

    fn ensure_space(&self, name: &str) -> io::Result<()> {
        if self.free_bytes == Some(0) {
            return Err(io::Error::new(
                io::ErrorKind::StorageFull,
                format!("{name}: no space left on device"),
            ));
        }
        Ok(())
    }

    /// Writes to a file, and returns its new length.
    fn write(&mut self, name: &str, offset: usize, bytes: &[u8]) -> io::Result<usize> {
        if !bytes.is_empty() {
            self.ensure_space(name)?;
        }
        let file = self.file(name)?;
        file.mark_dirty(offset..offset + bytes.len());
        let content = &mut file.content;
        content.resize(content.len().max(offset + bytes.len()), 0);
        content[offset..][..bytes.len()].copy_from_slice(bytes);
        Ok(content.len())
    }

    fn sync(&mut self, name: &str, len: usize) -> io::Result<()> {
        let fails = std::mem::take(&mut self.fails_next_sync);
        // As on a real disk, a sync succeeds although its file has been removed meanwhile.
        if let Some(file) = self.files.get_mut(name) {
            let mut covered = std::mem::take(&mut file.rewritten);
            covered.extend((file.synced_len < len).then_some(file.synced_len..len));
            if fails {
                file.cached_only.append(&mut covered);
            }
            file.synced_len = file.synced_len.max(len).min(file.content.len());
        }
        if fails { Err(io::Error::other(format!("{name}: input/output error"))) } else { Ok(()) }
    }
}

impl Directory for MemoryDirectory {
    fn path_of(&self, name: &str) -> String {
        // The directory's own path must not be empty, because the append-only log records it as its location.
        format!("memory-dir/{name}")
    }

    fn lock(&self) -> FileOperation<()> {
        Box::pin(ready(Ok(())))
    }

    fn list(&self) -> FileOperation<BTreeMap<String, u64>> {
        let disk = lock(&self.0);
        let sizes = disk.files.iter().map(|(name, file)| (name.clone(), file.content.len() as u64));
        Box::pin(ready(Ok(sizes.collect())))
    }

    fn read(&self, name: &str, offset: u64, len: u64) -> FileOperation<Bytes> {
        self.run(name, move |disk, name| {
            let rest = disk.file(name)?.content.get(offset as usize..).unwrap_or_default();
            Ok(Bytes::copy_from_slice(&rest[..rest.len().min(len as usize)]))
        })
    }

    fn write(
        &self,
        name: &str,
        offset: u64,
        pieces: Vec<Bytes>,
        should_sync: bool,
    ) -> FileOperation<(), WriteError> {
        let directory = self.clone();
        let name = name.to_owned();
        Box::pin(async move {
            let len = lock(&directory.0).write(&name, offset as usize, &pieces.concat())?;
            if should_sync {
                directory
                    .run(&name, move |disk, name| disk.sync(name, len))
                    .await
                    .map_err(WriteError::SyncFailed)?;
            }
            Ok(())
        })
    }

    fn truncate(&self, name: &str, len: u64) -> FileOperation<()> {
        self.run(name, move |disk, name| {
            disk.file(name)?.content.truncate(len as usize);
            disk.sync(name, len as usize)
        })
    }

    fn uncache(&self, name: &str, offset: u64) -> FileOperation<()> {
        self.run(name, move |disk, name| {
            let MemoryFile { content, cached_only, .. } = disk.file(name)?;
            for range in cached_only {
                let dropped = content.iter_mut().take(range.end).skip(range.start.max(offset as usize));
                dropped.for_each(|byte| *byte = 0);
            }
            Ok(())
        })
    }

    fn replace(&self, name: &str, content: Vec<u8>) -> FileOperation<()> {
        self.run(name, |disk, name| {
            disk.ensure_space(name)?;
            disk.files.insert(name.to_owned(), MemoryFile::durable(content));
            Ok(())
        })
    }

    fn rename(&self, name: &str, new_name: &str) -> FileOperation<()> {
        let new_name = new_name.to_owned();
        self.run(name, move |disk, name| {
            let file = std::mem::take(disk.file(name)?);
            disk.files.remove(name);
            disk.files.insert(new_name, file);
            Ok(())
        })
    }

    fn remove(&self, name: &str) -> FileOperation<()> {
        self.run(name, |disk, name| {
            disk.files.remove(name);
            Ok(())
        })
    }

    fn preserve(&self, name: &str, folder: &str) -> FileOperation<()> {
        let target = format!("{folder}/{name}");
        self.run(name, move |disk, name| {
            let content = disk.file(name)?.content.clone();
            disk.files.insert(target, MemoryFile::durable(content));
            Ok(())
        })
    }

    fn space(&self) -> FileOperation<Capacity> {
        let free_bytes = lock(&self.0).free_bytes.unwrap_or(TOTAL_BYTES);
        Box::pin(ready(Ok(Capacity { free_bytes, total_bytes: TOTAL_BYTES })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_data_of_a_failed_sync_is_readable_but_not_durable_until_it_is_written_again() {
        let directory = MemoryDirectory::default();
        let write = |offset, text: &'static str, should_sync| {
            directory.write("f", offset, vec![text.into()], should_sync)
        };
        directory.set_file("f", Some(b"a".to_vec()));
        directory.fail_next_sync();
        write(1, "bcd", true).await.unwrap_err();
        write(4, "e", true).await.unwrap();
        write(2, "c", true).await.unwrap();
        write(3, "d", false).await.unwrap();
        assert_eq!(directory.read("f", 0, 5).await.unwrap(), "abcde");
        directory.power_loss(1);
        assert_eq!(directory.files()["f"], b"a\0c\0e");
    }
}
