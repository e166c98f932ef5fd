//! The commands that a tenant's Redis replicas have yet to receive. All replicas share the same chunks of memory.

use bytes::{Bytes, BytesMut};
use predis_rdb::IndexChange;
use predis_resp::encode_command;
use predis_shard::CommandSink;
use predis_types::{IndexDefinitions, lock};
use std::{
    collections::{BTreeMap, VecDeque},
    net::SocketAddr,
    sync::{Arc, Mutex},
};
use tokio::sync::Notify;

/// The size at which a chunk is complete.
const CHUNK_BYTES: usize = 64 << 10;

/// How often PING is sent, in microseconds. This is the default `repl-ping-replica-period` of Redis.
const PING_PERIOD_US: u64 = 10_000_000;

/// What INFO and ROLE show of a replica.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicaSummary {
    pub(crate) addr: SocketAddr,
    /// Whether it has received its snapshot.
    pub(crate) is_online: bool,
    /// The offset that it has acknowledged.
    pub(crate) offset: u64,
    /// When it last did so, in microseconds of the monotonic clock.
    pub(crate) acknowledged_us: u64,
}

struct Replica {
    summary: ReplicaSummary,
    queue: VecDeque<Bytes>,
    /// The offset at which `queue` begins.
    sent: u64,
    /// Why it has lost its feed, if it has.
    end: Option<&'static str>,
}

impl Replica {
    fn end(&mut self, reason: &'static str) {
        self.end.get_or_insert(reason);
        self.queue = VecDeque::new();
    }
}

struct State {
    /// The offset at the end of `tail`.
    offset: u64,
    /// The newest commands, which are not in any queue yet.
    tail: BytesMut,
    /// The replicas, by the id of their connection.
    replicas: BTreeMap<u64, Replica>,
    /// How far a replica may be behind.
    limit_bytes: u64,
    /// The version and the source code of the function libraries as of `offset`.
    libraries: (u64, BTreeMap<String, String>),
    /// The index of the cluster metadata, and its definitions of search indexes, as of `offset`.
    indexes: (u64, Arc<IndexDefinitions>),
    pinged_us: u64,
}

impl State {
    fn append(&mut self, parts: &[&[u8]]) {
        let size_bytes: usize = parts.iter().map(|part| part.len()).sum();
        self.offset += size_bytes as u64;
        for replica in
            self.replicas.values_mut().filter(|replica| self.offset - replica.sent > self.limit_bytes)
        {
            replica.end("it fell behind by more than the limit for replicas in client-output-buffer-limit");
        }
        if self.replicas.values().all(|replica| replica.end.is_some()) {
            self.tail = BytesMut::new();
            return;
        }
        self.tail.reserve(size_bytes);
        parts.iter().for_each(|part| self.tail.extend_from_slice(part));
        if self.tail.len() >= CHUNK_BYTES {
            self.distribute_tail();
        }
    }

    fn append_command(&mut self, args: &[impl AsRef<[u8]>]) {
        let mut bytes = BytesMut::new();
        encode_command(args, &mut bytes);
        self.append(&[&bytes]);
    }

    fn distribute_tail(&mut self) {
        // A buffer that has grown by doubling would take up to twice the memory that the limit counts.
        let chunk = if self.tail.capacity() > self.tail.len() + self.tail.len() / 8 {
            let chunk = Bytes::copy_from_slice(&self.tail);
            self.tail.clear();
            chunk
        } else {
            std::mem::take(&mut self.tail).freeze()
        };
        let following =
            self.replicas.values_mut().filter(|replica| replica.end.is_none() && !chunk.is_empty());
        following.for_each(|replica| replica.queue.push_back(chunk.clone()));
    }
}

/// One tenant's replication stream.
pub(crate) struct Feed {
    /// The replication ID.
    pub(crate) id: String,
    state: Mutex<State>,
    changed: Notify,
}

impl Feed {
    pub(super) fn new(id: String, offset: u64, now_us: u64) -> Feed {
        let state = State {
            offset,
            tail: BytesMut::new(),
            replicas: BTreeMap::new(),
            limit_bytes: u64::MAX,
            libraries: Default::default(),
            indexes: Default::default(),
            pinged_us: now_us,
        };
        Feed { id, state: Mutex::new(state), changed: Notify::new() }
    }

    /// Returns the offset after the latest command.
    pub(crate) fn offset(&self) -> u64 {
        lock(&self.state).offset
    }

    pub(crate) fn replicas(&self) -> Vec<ReplicaSummary> {
        lock(&self.state).replicas.values().map(|replica| replica.summary).collect()
    }

    /// Adds a replica that gets all commands from now on. Call it at the moment of its snapshot.
    pub(super) fn subscribe(self: &Arc<Self>, id: u64, addr: SocketAddr, now_us: u64) -> Subscription {
        let mut state = lock(&self.state);
        state.distribute_tail();
        let summary = ReplicaSummary { addr, is_online: false, offset: 0, acknowledged_us: now_us };
        let offset = state.offset;
        state.replicas.insert(id, Replica { summary, queue: VecDeque::new(), sent: offset, end: None });
        Subscription { feed: self.clone(), id, offset, libraries: state.libraries.1.clone() }
    }

    /// Applies the current limit, and sends PING if that is due.
    pub(super) fn tick(&self, limit_bytes: u64, now_us: u64) {
        let mut state = lock(&self.state);
        state.limit_bytes = limit_bytes;
        if now_us >= state.pinged_us + PING_PERIOD_US {
            state.pinged_us = now_us;
            state.append_command(&["PING"]);
            self.changed.notify_waiters();
        }
    }

    /// Sends the commands that turn the previous function libraries into these, unless their version is older.
    pub(super) fn set_libraries(&self, version: u64, libraries: &BTreeMap<String, String>) {
        let mut state = lock(&self.state);
        if version <= state.libraries.0 {
            return;
        }
        let (_, previous) = std::mem::replace(&mut state.libraries, (version, libraries.clone()));
        let removed = previous.iter().filter(|(name, code)| libraries.get(*name) != Some(code));
        let added = libraries.iter().filter(|(name, code)| previous.get(*name) != Some(code));
        // A function may have moved from one library to another, so all deletions come first.
        state.append_command(&["MULTI"]);
        removed.for_each(|(name, _)| state.append_command(&["FUNCTION", "DELETE", name]));
        added.for_each(|(_, code)| state.append_command(&["FUNCTION", "LOAD", "REPLACE", code]));
        state.append_command(&["EXEC"]);
        self.changed.notify_waiters();
    }

    /// Sends the changes that turn the previous search indexes into these, unless they are from older cluster metadata.
    pub(super) fn set_indexes(&self, metadata_index: u64, indexes: Arc<IndexDefinitions>) {
        let mut state = lock(&self.state);
        if metadata_index <= state.indexes.0 {
            return;
        }
        let (_, previous) = std::mem::replace(&mut state.indexes, (metadata_index, indexes.clone()));
        if !Arc::ptr_eq(&previous, &indexes) {
            let changes = IndexChange::between(&previous, &indexes);
            changes.iter().filter_map(IndexChange::to_ping).for_each(|ping| state.append_command(&ping));
            self.changed.notify_waiters();
        }
    }
}

impl CommandSink for Feed {
    fn send(&self, parts: &[&[u8]]) {
        lock(&self.state).append(parts);
        self.changed.notify_waiters();
    }

    fn close(&self, reason: &'static str) {
        lock(&self.state).replicas.values_mut().for_each(|replica| replica.end(reason));
        self.changed.notify_waiters();
    }
}

/// One replica's place in a feed. Dropping it removes the replica.
pub(super) struct Subscription {
    pub(super) feed: Arc<Feed>,
    id: u64,
    /// The offset of its snapshot.
    pub(super) offset: u64,
    /// The function libraries at that offset.
    pub(super) libraries: BTreeMap<String, String>,
}

impl Subscription {
    /// Waits for the next commands. Fails with the reason if the replica has lost its feed.
    pub(super) async fn next(&self) -> Result<Bytes, &'static str> {
        loop {
            let changed = self.feed.changed.notified();
            if let Some(chunk) = self.take()? {
                return Ok(chunk);
            }
            changed.await;
        }
    }

    fn take(&self) -> Result<Option<Bytes>, &'static str> {
        let mut state = lock(&self.feed.state);
        if state.replicas[&self.id].queue.is_empty() {
            state.distribute_tail();
        }
        let replica = state.replicas.get_mut(&self.id).expect("a subscription has its replica");
        let chunk = replica.queue.pop_front();
        replica.sent += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
        replica.end.map_or(Ok(chunk), Err)
    }

    /// Returns why the replica has lost its feed, if it has.
    pub(super) fn end(&self) -> Option<&'static str> {
        lock(&self.feed.state).replicas[&self.id].end
    }

    /// Changes what INFO and ROLE show of the replica.
    pub(super) fn update(&self, change: impl FnOnce(&mut ReplicaSummary)) {
        if let Some(replica) = lock(&self.feed.state).replicas.get_mut(&self.id) {
            change(&mut replica.summary);
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        lock(&self.feed.state).replicas.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subscribe(feed: &Arc<Feed>, id: u64) -> Subscription {
        feed.subscribe(id, ([127, 0, 0, 1], 1).into(), 0)
    }

    #[test]
    fn a_replica_gets_what_follows_its_snapshot_and_a_slow_one_is_dropped_alone() {
        let feed = Arc::new(Feed::new(String::new(), 100, 0));
        feed.tick(10, 0);
        let slow = subscribe(&feed, 1);
        feed.send(&[b"abc", b"def"]);
        let fast = subscribe(&feed, 2);
        feed.send(&[b"ghi"]);
        assert_eq!((slow.offset, fast.offset), (100, 106));
        assert_eq!([fast.take(), fast.take()], [Ok(Some("ghi".into())), Ok(None)]);
        assert_eq!(slow.end(), None);
        feed.send(&[b"jk"]);
        assert!(slow.take().is_err());
        assert_eq!((fast.take(), feed.offset()), (Ok(Some("jk".into())), 111));
    }

    #[test]
    fn a_changed_library_is_deleted_and_loaded_again() {
        let libraries = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(name, code)| ((*name).into(), (*code).into())).collect()
        };
        let feed = Arc::new(Feed::new(String::new(), 0, 0));
        feed.set_libraries(1, &libraries(&[("kept", "1"), ("changed", "2")]));
        let replica = subscribe(&feed, 1);
        feed.set_libraries(3, &libraries(&[("kept", "1"), ("changed", "3")]));
        feed.set_libraries(2, &libraries(&[]));
        let sent = replica.take().unwrap().unwrap();
        let words: Vec<&str> =
            str::from_utf8(&sent).unwrap().lines().filter(|line| !line.starts_with(['*', '$'])).collect();
        assert_eq!(words.join(" "), "MULTI FUNCTION DELETE changed FUNCTION LOAD REPLACE 3 EXEC");
    }
}
