//! The blocking commands, such as `BLPOP`, that wait for keys of one partition, in order of arrival.
//!
//! The executor decides when a waiting command is served.

use super::caller::Caller;
use bytes::Bytes;
use predis_resp::{CommandId, CommandSpec, Reply};
use predis_types::TenantId;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::oneshot;

/// One blocked command. Dropping it closes the reply channel, which makes the client's task retry the command.
pub(crate) struct Waiter {
    pub(crate) caller: Caller,
    pub(crate) spec: &'static CommandSpec,
    /// The command's arguments, with keys in the form in which the shard stores them.
    pub(crate) args: Vec<Bytes>,
    /// Whether the command is only notified that it would find data. A command that waits in several slots does that, because
    /// another node may serve it at the same time.
    pub(crate) is_watcher: bool,
    /// Receives the command's reply when the command is served.
    pub(crate) reply_sender: oneshot::Sender<Reply>,
}

/// Each key has two queues of waiters, so that the removal of a key visits only those that it concerns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WaitQueue {
    /// Commands that keep waiting while the key is missing.
    Data,
    /// XREADGROUP, which fails when its stream is removed.
    GroupReaders,
}

impl WaitQueue {
    pub(crate) const ALL: [WaitQueue; 2] = [WaitQueue::Data, WaitQueue::GroupReaders];
}

/// Records that a waiter waits for a key. The field order sorts each queue by arrival.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct IndexEntry {
    tenant: TenantId,
    queue: WaitQueue,
    key: Bytes,
    waiter_id: u64,
}

impl Waiter {
    /// Returns one index entry for each key that the command waits for.
    fn index_entries(&self, waiter_id: u64) -> impl Iterator<Item = IndexEntry> {
        // A command with exactly two keys, such as `BLMOVE`, waits only for the first. The second is the destination.
        let count = if self.spec.keys.last == 2 { 1 } else { usize::MAX };
        let queue =
            if self.spec.id == CommandId::Xreadgroup { WaitQueue::GroupReaders } else { WaitQueue::Data };
        self.spec.keys_of(&self.args).take(count).map(move |position| IndexEntry {
            tenant: self.caller.tenant,
            queue,
            key: self.args[position].clone(),
            waiter_id,
        })
    }
}

/// The blocked commands of one partition.
#[derive(Default)]
pub(crate) struct Waiters {
    /// The waiters are boxed, because most partitions have fewer than a node of the tree has room for.
    by_id: BTreeMap<u64, Box<Waiter>>,
    by_key: BTreeSet<IndexEntry>,
    last_id: u64,
}

impl Waiters {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Adds a waiter and returns its ID. IDs increase and are never reused.
    pub(crate) fn add(&mut self, waiter: Waiter) -> u64 {
        self.last_id += 1;
        self.by_key.extend(waiter.index_entries(self.last_id));
        self.by_id.insert(self.last_id, Box::new(waiter));
        self.last_id
    }

    pub(crate) fn remove(&mut self, id: u64) -> Option<Waiter> {
        let waiter = self.by_id.remove(&id)?;
        for entry in waiter.index_entries(id) {
            self.by_key.remove(&entry);
        }
        Some(*waiter)
    }

    /// Drops all waiters, which makes their clients retry. The ID counter is kept, so that a client that removes its old
    /// ID later cannot remove a new waiter.
    pub(crate) fn clear(&mut self) {
        *self = Waiters { last_id: self.last_id, ..Waiters::default() };
    }

    /// Drops the waiters for a key, which makes their clients retry.
    pub(crate) fn clear_key(&mut self, tenant: TenantId, key: &Bytes) {
        WaitQueue::ALL.into_iter().for_each(|queue| self.clear_queue(tenant, queue, key));
    }

    /// Drops the waiters in one queue of a key, which makes their clients retry.
    pub(crate) fn clear_queue(&mut self, tenant: TenantId, queue: WaitQueue, key: &Bytes) {
        while let Some((id, _)) = self.next(tenant, queue, key, 0) {
            self.remove(id);
        }
    }

    /// Drops the group readers whose stream is missing. Their clients retry, and get a NOGROUP error.
    pub(crate) fn clear_orphaned_readers(&mut self, tenant: TenantId, exists: impl Fn(&[u8]) -> bool) {
        let queue = WaitQueue::GroupReaders;
        let first = IndexEntry { tenant, queue, key: Bytes::new(), waiter_id: 0 };
        let readers = self.by_key.range(first..).take_while(|entry| entry.tenant == tenant);
        let orphaned: Vec<u64> =
            readers.filter(|entry| !exists(&entry.key)).map(|entry| entry.waiter_id).collect();
        for id in orphaned {
            self.remove(id);
        }
    }

    /// Returns the earliest waiter in a queue of `key` whose ID is greater than `after_id`, together with its ID.
    pub(crate) fn next(
        &self,
        tenant: TenantId,
        queue: WaitQueue,
        key: &Bytes,
        after_id: u64,
    ) -> Option<(u64, &Waiter)> {
        let bound = |waiter_id| IndexEntry { tenant, queue, key: key.clone(), waiter_id };
        let id = self.by_key.range(bound(after_id + 1)..bound(u64::MAX)).next()?.waiter_id;
        Some((id, self.by_id.get(&id)?.as_ref()))
    }

    /// Returns the number of distinct keys that a tenant's clients wait for, counting only commands that `filter` accepts.
    pub(crate) fn key_count(&self, tenant: TenantId, filter: fn(&CommandSpec) -> bool) -> usize {
        let entries = self.entries_of(tenant).filter(|entry| filter(self.by_id[&entry.waiter_id].spec));
        entries.map(|entry| &entry.key).collect::<BTreeSet<_>>().len()
    }

    /// Returns the keys that a tenant's clients wait for. A key appears once for each of its waiters.
    pub(crate) fn keys(&self, tenant: TenantId) -> Vec<Bytes> {
        self.entries_of(tenant).map(|entry| entry.key.clone()).collect()
    }

    fn entries_of(&self, tenant: TenantId) -> impl Iterator<Item = &IndexEntry> {
        self.by_key.iter().filter(move |entry| entry.tenant == tenant)
    }
}
