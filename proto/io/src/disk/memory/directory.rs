//! The files of a [`MemoryDisk`] as a [`Directory`], so that saved keys suffer the same faults as the Raft log.
//!
//! Every write replaces its file atomically. [`crate::MemoryDirectory`] simulates torn writes.

use super::{Inner, MemoryDisk};
use crate::Disk;
use crate::directory::{Capacity, Directory, FileOperation, WriteError};
use bytes::Bytes;
use std::{collections::BTreeMap, future::ready, io};

impl MemoryDisk {
    fn content(&self, name: &str) -> io::Result<Vec<u8>> {
        self.get_file(name)?.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Replaces a file with an edited copy of its content.
    fn edit(&self, name: &str, edit: impl FnOnce(&mut Vec<u8>)) -> FileOperation<()> {
        let replaced = self.content(name).map(|mut content| {
            edit(&mut content);
            self.replace(name, content)
        });
        Box::pin(async { replaced?.await })
    }

    /// Runs `work` after the latency of a sync.
    fn run(
        &self,
        name: &str,
        work: impl FnOnce(&mut Inner, &str) -> io::Result<()> + Send + 'static,
    ) -> FileOperation<()> {
        let disk = self.clone();
        let name = name.to_owned();
        Box::pin(async move {
            disk.wait_for_latency().await;
            work(&mut *disk.lock_unless_failing()?, &name)
        })
    }
}

impl Directory for MemoryDisk {
    fn path_of(&self, name: &str) -> String {
        name.to_owned()
    }

    fn lock(&self) -> FileOperation<()> {
        Box::pin(ready(Ok(())))
    }

    fn list(&self) -> FileOperation<BTreeMap<String, u64>> {
        Box::pin(ready(self.lock_unless_failing().map(|inner| {
            inner.files.iter().map(|(name, content)| (name.clone(), content.len() as u64)).collect()
        })))
    }

    fn read(&self, name: &str, offset: u64, len: u64) -> FileOperation<Bytes> {
        Box::pin(ready(self.content(name).map(|content| {
            let rest = content.get(offset as usize..).unwrap_or_default();
            Bytes::copy_from_slice(&rest[..rest.len().min(len as usize)])
        })))
    }

    fn uncache(&self, _name: &str, _offset: u64) -> FileOperation<()> {
        Box::pin(ready(Ok(())))
    }

    fn write(
        &self,
        name: &str,
        offset: u64,
        pieces: Vec<Bytes>,
        _should_sync: bool,
    ) -> FileOperation<(), WriteError> {
        let bytes = pieces.concat();
        let edited = self.edit(name, |content| {
            content.resize(content.len().max(offset as usize + bytes.len()), 0);
            content[offset as usize..][..bytes.len()].copy_from_slice(&bytes);
        });
        Box::pin(async { Ok(edited.await?) })
    }

    fn truncate(&self, name: &str, len: u64) -> FileOperation<()> {
        self.edit(name, |content| content.truncate(len as usize))
    }

    fn replace(&self, name: &str, content: Vec<u8>) -> FileOperation<()> {
        let disk = self.clone();
        let name = name.to_owned();
        Box::pin(async move { disk.put_file(&name, content).await })
    }

    fn rename(&self, name: &str, new_name: &str) -> FileOperation<()> {
        let new_name = new_name.to_owned();
        self.run(name, |inner, name| {
            let content = inner.files.remove(name).ok_or(io::ErrorKind::NotFound)?;
            inner.files.insert(new_name, content);
            Ok(())
        })
    }

    fn remove(&self, name: &str) -> FileOperation<()> {
        self.run(name, |inner, name| {
            let freed_bytes = inner.files.remove(name).map_or(0, |content| content.len());
            inner.file_space_bytes = inner.file_space_bytes.map(|free_bytes| free_bytes + freed_bytes);
            Ok(())
        })
    }

    fn preserve(&self, name: &str, folder: &str) -> FileOperation<()> {
        let target = format!("{folder}/{name}");
        self.run(name, |inner, name| {
            inner.check_space()?;
            let content = inner.files.get(name).cloned().ok_or(io::ErrorKind::NotFound)?;
            inner.files.insert(target, content);
            Ok(())
        })
    }

    fn space(&self) -> FileOperation<Capacity> {
        Box::pin(ready(self.lock_unless_failing().map(|inner| Capacity {
            free_bytes: if inner.full { 0 } else { inner.file_space_bytes.unwrap_or(usize::MAX) as u64 },
            total_bytes: u64::MAX,
        })))
    }
}
