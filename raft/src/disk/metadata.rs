//! Decides what happens to a node's vote, Raft log and identity while its disk is full.
//!
//! A member of a larger cluster waits for space, because others rely on what it has written. The only member of a cluster
//! *defers* its writes instead: it keeps them in memory, in order. A crash then returns it to an earlier state, which no other
//! node can contradict.

use super::is_out_of_space;
use predis_io::{
    Disk, Pending,
    disk::{Change, Pair, Space, check_sizes},
};
use predis_types::lock;
use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

/// The interval between retries of an operation that failed because the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// A disk wrapper that handles a full disk by waiting for space or, in a single-node cluster, by deferring writes in memory.
pub struct MetadataDisk {
    disk: Arc<dyn Disk>,
    may_defer: AtomicBool,
    is_closed: AtomicBool,
    /// The out-of-space error, for as long as a sync is waiting for free disk space.
    stall: Mutex<Option<String>>,
    deferred: Mutex<Option<Deferred>>,
    /// Held while the writes buffered in memory are written to the disk, so that only one flush runs at a time.
    flushing: tokio::sync::Mutex<()>,
}

struct Deferred {
    /// The out-of-space error that caused writes to be buffered in memory.
    error: String,
    writes: VecDeque<Write>,
}

#[derive(Clone)]
enum Write {
    Changes(Space, Vec<Change>),
    File(String, Vec<u8>),
}

impl MetadataDisk {
    /// Wraps a disk. While it is full, writes wait for space, unless [`MetadataDisk::set_sole_member`] allows buffering them.
    pub fn new(disk: Arc<dyn Disk>) -> Arc<MetadataDisk> {
        Arc::new(MetadataDisk {
            disk,
            may_defer: false.into(),
            is_closed: false.into(),
            stall: Mutex::default(),
            deferred: Mutex::default(),
            flushing: tokio::sync::Mutex::default(),
        })
    }

    /// Records whether this node is its cluster's only member. Only then may it buffer writes in memory while the disk is full.
    pub fn set_sole_member(&self, is_sole_member: bool) {
        self.may_defer.store(is_sole_member, SeqCst);
    }

    /// Returns true while Raft waits for free disk space, and therefore cannot store log entries or votes.
    pub fn is_stalled(&self) -> bool {
        lock(&self.stall).is_some()
    }

    /// Returns the out-of-space error for as long as Raft waits for space or writes are buffered in memory.
    pub fn error(&self) -> Option<String> {
        let stall = lock(&self.stall).clone();
        stall.or_else(|| lock(&self.deferred).as_ref().map(|deferred| deferred.error.clone()))
    }

    /// Makes operations fail instead of waiting for free disk space, so that the node can stop.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, SeqCst);
    }

    /// Makes durable the writes that were buffered while the disk was full. Until this succeeds, a crash can roll back the
    /// cluster metadata, so callers must store nothing that refers to it.
    ///
    /// # Errors
    /// Fails if the disk does.
    pub fn flush(&self) -> Pending<'_, io::Result<()>> {
        Box::pin(async move {
            let _flushing = self.flushing.lock().await;
            while lock(&self.deferred).is_some() {
                if self.is_closed.load(SeqCst) {
                    return Err(io::Error::other(self.error().unwrap_or_default()));
                }
                // Only a lack of space may be retried. After other errors, a later sync could succeed although data was lost.
                self.disk.sync().await.inspect_err(|error| {
                    if !is_out_of_space(error) {
                        self.close()
                    }
                })?;
                let oldest = {
                    let mut deferred = lock(&self.deferred);
                    deferred.take_if(|deferred| deferred.writes.is_empty());
                    deferred.as_ref().and_then(|deferred| deferred.writes.front().cloned())
                };
                match oldest {
                    Some(Write::Changes(space, changes)) => self.disk.write(space, changes)?,
                    Some(Write::File(name, content)) => self.disk.put_file(&name, content).await?,
                    None => {
                        tracing::info!("the cluster metadata is on disk again");
                        break;
                    }
                }
                // Dequeue the write only now that the disk has it, so that reads always find it in one of the two places.
                let flushed = lock(&self.deferred).as_mut().and_then(|deferred| deferred.writes.pop_front());
                debug_assert!(flushed.is_some(), "a deferred write must stay queued until the disk has it");
            }
            Ok(())
        })
    }

    /// Stores `file`, or syncs if it is `None`. On a full disk, it waits for space or, in a single-node cluster, buffers writes.
    async fn persist(&self, file: Option<(&str, Vec<u8>)>) -> io::Result<()> {
        let mut has_waited = false;
        loop {
            let attempt = async {
                self.flush().await?;
                match &file {
                    Some((name, content)) => self.disk.put_file(name, content.clone()).await,
                    None => self.disk.sync().await,
                }
            };
            let error = match attempt.await {
                Err(error) if is_out_of_space(&error) && !self.is_closed.load(SeqCst) => error.to_string(),
                result => return result,
            };
            if self.may_defer.load(SeqCst) {
                let begin = || {
                    tracing::error!(error, "keeping the cluster metadata in memory until the disk has space");
                    Deferred { error, writes: VecDeque::new() }
                };
                let write = file.map(|(name, content)| Write::File(name.to_owned(), content));
                lock(&self.deferred).get_or_insert_with(begin).writes.extend(write);
                return Ok(());
            }
            if !std::mem::replace(&mut has_waited, true) {
                tracing::error!(error, "waiting for disk space to store the cluster metadata");
            }
            // Waiting to store a file does not stall Raft, which writes its snapshots in the background. Waiting to sync does.
            if file.is_none() {
                *lock(&self.stall) = Some(error);
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Returns all pairs in `space`, including the changes buffered in memory, or `None` if writes are not being buffered.
    /// Copying them all is cheap, because Raft purges its log regularly.
    fn with_deferred(&self, space: Space) -> io::Result<Option<BTreeMap<Vec<u8>, Vec<u8>>>> {
        let deferred = lock(&self.deferred);
        let Some(Deferred { writes, .. }) = &*deferred else { return Ok(None) };
        let mut pairs = BTreeMap::new();
        if let Some(last) = self.disk.last(space)? {
            pairs.extend(self.disk.range(space, &[], &last.0)?.into_iter().chain([last]));
        }
        for write in writes {
            let Write::Changes(changed, changes) = write else { continue };
            for change in changes.iter().filter(|_| *changed == space) {
                match change {
                    Change::Put(key, value) => pairs.insert(key.clone(), value.clone()),
                    Change::Remove(key) => pairs.remove(key),
                };
            }
        }
        Ok(Some(pairs))
    }
}

impl Disk for MetadataDisk {
    fn get(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        match self.with_deferred(space)? {
            Some(mut pairs) => Ok(pairs.remove(key)),
            None => self.disk.get(space, key),
        }
    }

    fn range(&self, space: Space, from: &[u8], to: &[u8]) -> io::Result<Vec<Pair>> {
        match self.with_deferred(space)? {
            Some(pairs) => Ok(pairs.into_iter().filter(|(key, _)| (from..to).contains(&&key[..])).collect()),
            None => self.disk.range(space, from, to),
        }
    }

    fn last(&self, space: Space) -> io::Result<Option<Pair>> {
        match self.with_deferred(space)? {
            Some(mut pairs) => Ok(pairs.pop_last()),
            None => self.disk.last(space),
        }
    }

    fn write(&self, space: Space, changes: Vec<Change>) -> io::Result<()> {
        if let Some(deferred) = &mut *lock(&self.deferred) {
            check_sizes(&changes)?;
            deferred.writes.push_back(Write::Changes(space, changes));
            return Ok(());
        }
        self.disk.write(space, changes)
    }

    fn sync(&self) -> Pending<'_, io::Result<()>> {
        Box::pin(async {
            self.persist(None).await?;
            if lock(&self.stall).take().is_some() {
                tracing::info!("the disk has space for the cluster metadata again");
            }
            Ok(())
        })
    }

    fn put_file<'a>(&'a self, name: &'a str, content: Vec<u8>) -> Pending<'a, io::Result<()>> {
        Box::pin(self.persist(Some((name, content))))
    }

    fn get_file(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let latest =
            lock(&self.deferred).iter().flat_map(|deferred| &deferred.writes).rev().find_map(|write| {
                match write {
                    Write::File(written, content) if written == name => Some(content.clone()),
                    _ => None,
                }
            });
        if latest.is_some() { Ok(latest) } else { self.disk.get_file(name) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_io::MemoryDisk;

    fn put(key: u8) -> Change {
        Change::Put(vec![key], vec![key])
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_waits_for_space() {
        let raw = MemoryDisk::new();
        let disk = MetadataDisk::new(Arc::new(raw.clone()));
        raw.fill(true);
        disk.write(Space::Vote, vec![put(1)]).unwrap();
        let mut sync = disk.sync();
        tokio::time::timeout(Duration::from_secs(60), &mut sync).await.unwrap_err();
        assert!(disk.is_stalled());

        raw.fill(false);
        sync.await.unwrap();
        raw.crash(0);
        assert_eq!((disk.error(), raw.get(Space::Vote, &[1]).unwrap()), (None, Some(vec![1])));
    }

    #[tokio::test]
    async fn no_write_of_a_sole_member_overtakes_a_deferred_one() {
        let raw = MemoryDisk::new();
        let disk = MetadataDisk::new(Arc::new(raw.clone()));
        disk.set_sole_member(true);
        disk.write(Space::Log, vec![put(1), put(3)]).unwrap();
        raw.limit_file_space(Some(0));
        disk.put_file("f", vec![7]).await.unwrap();
        disk.write(Space::Log, vec![put(2), Change::Remove(vec![3])]).unwrap();
        disk.sync().await.unwrap();

        let seen = |disk: &dyn Disk| (disk.get_file("f").unwrap(), disk.last(Space::Log).unwrap().unwrap().0);
        assert_eq!(seen(&*disk), (Some(vec![7]), vec![2]));
        assert_eq!(disk.range(Space::Log, &[1], &[2]).unwrap(), [(vec![1], vec![1])]);
        assert_eq!(seen(&raw), (None, vec![3]));
        assert!(disk.flush().await.is_err() && disk.error().is_some() && !disk.is_stalled());

        raw.limit_file_space(None);
        disk.flush().await.unwrap();
        raw.crash(0);
        assert_eq!(seen(&raw), (Some(vec![7]), vec![2]));
    }
}
