//! Raft's log and vote on a [`Disk`].
//!
//! ```text
//! Space::Log    index (big-endian u64) -> entry
//! Space::Vote   "vote" -> vote, "committed" -> log id, "purged" -> log id
//! ```
//! An append or a vote is acknowledged only after a sync. A read that finds a gap in the log fails, so that openraft never
//! mistakes a damaged log for a short one.

use crate::{
    disk::SyncTimer,
    generation::Generation,
    state_machine::SnapshotStatus,
    types::{Entry, LogId, TypeConfig, Vote},
};
use openraft::{
    LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use predis_io::{
    Disk,
    disk::{Change, Space},
};
use predis_types::{
    planted::{self, Bug},
    probe::{Event, Probe},
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    fmt::Debug,
    io,
    ops::{Bound, RangeBounds},
    sync::Arc,
};
use tokio::sync::watch;

/// The approximate size limit of the entries in one AppendEntries request. On a new connection with high latency, a larger
/// request would time out, and be resent forever.
const MESSAGE_BYTES: usize = 32 * 1024;

const VOTE: &[u8] = b"vote";
const COMMITTED: &[u8] = b"committed";
const PURGED: &[u8] = b"purged";

/// The log store of one member; clones share its disk.
#[derive(Clone)]
pub struct LogStore {
    disk: Arc<dyn Disk>,
    probe: Arc<dyn Probe>,
    sync_timer: Arc<SyncTimer>,
    /// The status of the snapshot file, which a purge waits for. With `None`, a purge does not wait.
    snapshot: Option<watch::Receiver<SnapshotStatus>>,
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

fn encode<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(invalid)
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    serde_json::from_slice(bytes).map_err(invalid)
}

fn index_of(key: &[u8]) -> io::Result<u64> {
    key.try_into().map(u64::from_be_bytes).map_err(invalid)
}

impl LogStore {
    /// Creates a log store on `disk`.
    pub fn new(disk: Arc<dyn Disk>, probe: Arc<dyn Probe>) -> LogStore {
        LogStore { disk, probe, sync_timer: Arc::new(SyncTimer::new()), snapshot: None }
    }

    /// Makes each purge wait until the snapshot that replaces its entries is on disk.
    #[must_use]
    pub(crate) fn purge_after_snapshot(self, snapshot: watch::Receiver<SnapshotStatus>) -> LogStore {
        LogStore { snapshot: Some(snapshot), ..self }
    }

    /// Returns the vote with which this member starts, and reports it to the probe.
    pub(crate) fn recover_vote(&self) -> io::Result<Vote> {
        let vote = self.load(VOTE)?.unwrap_or_else(|| Vote::new(0, 0));
        let leader = vote.leader_id();
        self.probe.event(Event::VoteLoaded {
            term: leader.term,
            candidate: leader.node_id,
            committed: vote.is_committed(),
        });
        Ok(vote)
    }

    /// Durably stores the identifier of the latest majority recovery that this member has joined.
    pub(crate) async fn save_generation(&self, generation: Generation) -> io::Result<()> {
        generation.save(self.disk.as_ref()).await
    }

    /// Returns the id of the last log entry, even if it has been purged.
    pub fn last_log_id(&self) -> io::Result<Option<LogId>> {
        let last = self.last_entry()?.map(|entry| entry.log_id);
        // Entries at or below the purge point may linger after a crash between the two writes of a purge.
        Ok(last.max(self.load(PURGED)?))
    }

    pub(crate) fn sync_timer(&self) -> &SyncTimer {
        &self.sync_timer
    }

    async fn sync(&self) -> io::Result<()> {
        self.sync_timer.measure(self.disk.sync()).await
    }

    fn load<T: DeserializeOwned>(&self, key: &[u8]) -> io::Result<Option<T>> {
        self.disk.get(Space::Vote, key)?.map(|bytes| decode(&bytes)).transpose()
    }

    fn store<T: Serialize>(&self, key: &[u8], value: &T) -> io::Result<()> {
        self.disk.write(Space::Vote, vec![Change::Put(key.to_vec(), encode(value)?)])
    }

    /// Returns the entries in `from..to` that have not been purged.
    pub(crate) fn entries(&self, from: u64, to: u64) -> io::Result<Vec<Entry>> {
        self.first_entries(from, to, usize::MAX)
    }

    /// Like [`LogStore::entries`], but stops after the entry that reaches `max_bytes`, so even an oversized entry is returned.
    fn first_entries(&self, from: u64, to: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let mut pairs = self.disk.range(Space::Log, &from.to_be_bytes(), &to.to_be_bytes())?;
        let mut sum = 0;
        let within = pairs.iter().take_while(|(_, value)| {
            let fits = sum < max_bytes;
            sum += value.len();
            fits
        });
        let count = within.count();
        let all = pairs.len();
        pairs.truncate(count);
        let to = if count < all { from.saturating_add(count as u64) } else { to };
        let mut indexes = Vec::with_capacity(pairs.len());
        let mut entries = Vec::with_capacity(pairs.len());
        for (key, value) in pairs {
            indexes.push(index_of(&key)?);
            entries.push(decode(&value)?);
        }
        self.check_no_gap(from, to, &indexes)?;
        assert!(indexes.windows(2).all(|pair| pair[0] + 1 == pair[1]), "a read must have no gap");
        Ok(entries)
    }

    /// Fails if `indexes`, the result of reading `from..to`, lacks an entry between the first and the last one of the log.
    fn check_no_gap(&self, from: u64, to: u64, indexes: &[u64]) -> io::Result<()> {
        let first = indexes.first().copied().unwrap_or(to);
        let missing = (first..=u64::MAX).zip(indexes).find(|(expected, found)| expected != *found);
        let next = first.saturating_add(indexes.len() as u64);
        let last = if first > from || next < to { self.last_entry()? } else { None };
        let last = last.map_or(0, |last| last.log_id.index);
        // Entries may be missing before the first stored one, because of a purge. Anywhere later, a missing entry is a gap.
        let starts_late = first > from
            && last >= from
            && !self.disk.range(Space::Log, &[], &from.to_be_bytes())?.is_empty();
        let gap = match missing {
            _ if starts_late => Some(from),
            Some((expected, _)) => Some(expected),
            None => (next < to && last >= next).then_some(next),
        };
        match gap {
            Some(index) => Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("the Raft log has a gap: entry {index} is missing"),
            )),
            None => Ok(()),
        }
    }

    fn last_entry(&self) -> io::Result<Option<Entry>> {
        self.disk.last(Space::Log)?.map(|(_, value)| decode(&value)).transpose()
    }

    fn remove_range(&self, from: u64, to: u64) -> io::Result<()> {
        let pairs = self.disk.range(Space::Log, &from.to_be_bytes(), &to.to_be_bytes())?;
        self.disk.write(Space::Log, pairs.into_iter().map(|(key, _)| Change::Remove(key)).collect())
    }

    async fn append_entries(&self, entries: impl Iterator<Item = Entry>) -> io::Result<()> {
        let mut changes = Vec::new();
        for entry in entries {
            changes.push(Change::Put(entry.log_id.index.to_be_bytes().to_vec(), encode(&entry)?));
        }
        self.disk.write(Space::Log, changes)?;
        if planted::active(Bug::AckBeforeSync) {
            return Ok(());
        }
        let synced = self.sync().await;
        if planted::active(Bug::SyncErrorIgnored) {
            return Ok(());
        }
        synced
    }

    async fn persist_vote(&self, vote: &Vote) -> io::Result<()> {
        if !planted::active(Bug::VoteNotPersisted) {
            let previous: Option<Vote> = self.load(VOTE)?;
            self.store(VOTE, vote)?;
            // Raft needs only the term and the candidate to be durable. That the candidate has won is synced with its first entry,
            // which shortens an election by two syncs.
            if previous.is_some_and(|previous| previous.leader_id() == vote.leader_id()) {
                return Ok(());
            }
            self.sync().await?;
        }
        let leader = vote.leader_id();
        self.probe.event(Event::VoteSaved {
            term: leader.term,
            candidate: leader.node_id,
            committed: vote.is_committed(),
        });
        Ok(())
    }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let from = match range.start_bound() {
        Bound::Included(&index) => index,
        Bound::Excluded(&index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let to = match range.end_bound() {
        Bound::Included(&index) => index.saturating_add(1),
        Bound::Excluded(&index) => index,
        Bound::Unbounded => u64::MAX,
    };
    (from, to)
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = bounds(&range);
        self.entries(from, to)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.first_entries(start, end, MESSAGE_BYTES)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.load(VOTE)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let purged: Option<LogId> = self.load(PURGED)?;
        Ok(LogState { last_purged_log_id: purged, last_log_id: self.last_log_id()? })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.persist_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        // The commit index needs no sync. If a crash loses it, entries are applied later, when the leader sends it again.
        self.store(COMMITTED, &committed)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.load::<Option<LogId>>(COMMITTED)?.flatten())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.append_entries(entries.into_iter()).await?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.remove_range(last.map_or(0, |last| last.index + 1), u64::MAX)?;
        self.sync().await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        // Wait until the snapshot is on disk: when openraft installs one, it purges the log before the file is complete.
        if let Some(snapshot) = &mut self.snapshot {
            let saved =
                snapshot.wait_for(|saved| saved.failure.is_some() || saved.last >= Some(log_id)).await;
            let failure =
                saved.map_or_else(|_| Some("Raft stopped".to_owned()), |saved| saved.failure.clone());
            if let Some(failure) = failure {
                let text = format!(
                    "cannot purge log entries up to {log_id}, because the snapshot that replaces them \
                         was not saved: {failure}"
                );
                return Err(io::Error::other(text));
            }
            debug_assert!(snapshot.borrow().last >= Some(log_id), "a saved snapshot must cover the purge");
        }
        // Store the purge point first. Otherwise a crash could leave a log whose first entries are missing without explanation.
        self.store(PURGED, &log_id)?;
        self.sync().await?;
        self.remove_range(0, log_id.index + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;
    use openraft::EntryPayload;
    use predis_io::MemoryDisk;
    use predis_types::probe::NoProbe;

    fn id(index: u64) -> LogId {
        log_id(1, 1, index)
    }

    async fn log_of(indexes: impl Iterator<Item = u64>, bytes: usize) -> LogStore {
        let log = LogStore::new(Arc::new(MemoryDisk::new()), Arc::new(NoProbe));
        let payload = || {
            let proposal = crate::types::Proposal { command: "x".repeat(bytes), term: None };
            EntryPayload::Normal(proposal)
        };
        log.append_entries(indexes.map(|index| Entry { log_id: id(index), payload: payload() }))
            .await
            .unwrap();
        log
    }

    #[tokio::test]
    async fn a_message_is_limited_in_size_but_has_at_least_one_entry() {
        let mut log = log_of(0..10, MESSAGE_BYTES / 4).await;
        let mut sent = async |from, to| {
            let entries = log.limited_get_log_entries(from, to).await.unwrap();
            entries.iter().map(|entry| entry.log_id.index).collect::<Vec<u64>>()
        };
        assert_eq!(sent(0, 10).await, [0, 1, 2, 3]);
        assert_eq!(sent(8, 10).await, [8, 9]);
        let mut log = log_of(0..2, 2 * MESSAGE_BYTES).await;
        assert_eq!(log.limited_get_log_entries(0, 2).await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn a_purge_waits_until_the_snapshot_is_saved() {
        let (snapshot, seen) = watch::channel(SnapshotStatus::default());
        let mut log = log_of(0..5, 1).await.purge_after_snapshot(seen);
        let reader = log.clone();
        let purging = tokio::spawn(async move { log.purge(id(2)).await.map(|()| log) });
        tokio::task::yield_now().await;
        assert_eq!(reader.entries(0, 5).unwrap().len(), 5);
        snapshot.send_replace(SnapshotStatus { last: Some(id(3)), failure: None });
        let mut log = purging.await.unwrap().unwrap();
        assert_eq!(reader.entries(0, 5).unwrap().len(), 2);
        snapshot.send_replace(SnapshotStatus { last: Some(id(3)), failure: Some("full".into()) });
        assert!(log.purge(id(4)).await.is_err());
        assert_eq!(reader.entries(0, 5).unwrap().len(), 2);
    }
}
