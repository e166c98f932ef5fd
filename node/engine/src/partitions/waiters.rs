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

/// The numbers of distinct keys that clients are blocked on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BlockingKeys {
    /// All such keys.
    pub total: usize,
    /// Those that have a blocked XREADGROUP.
    pub with_group_readers: usize,
}

/// The blocked commands of one partition.
#[derive(Default)]
pub(crate) struct Waiters {
    /// The waiters are boxed, because most partitions have fewer than a node of the tree has room for.
    by_id: BTreeMap<u64, Box<Waiter>>,
    by_key: BTreeSet<IndexEntry>,
    /// A tenant keeps its entry, so that blocking again allocates nothing.
    key_counts: BTreeMap<TenantId, BlockingKeys>,
    last_id: u64,
}

impl Waiters {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Adds a waiter and returns its ID. IDs increase and are never reused.
    pub(crate) fn add(&mut self, waiter: Waiter) -> u64 {
        self.last_id += 1;
        for entry in waiter.index_entries(self.last_id) {
            self.count_key(&entry, |count| count + 1);
            self.by_key.insert(entry);
        }
        self.by_id.insert(self.last_id, Box::new(waiter));
        self.last_id
    }

    pub(crate) fn remove(&mut self, id: u64) -> Option<Waiter> {
        let waiter = self.by_id.remove(&id)?;
        for entry in waiter.index_entries(id) {
            if self.by_key.remove(&entry) {
                self.count_key(&entry, |count| count - 1);
            }
        }
        Some(*waiter)
    }

    /// Applies `change` to the counts that depend on `entry` alone, which must not be in the index.
    fn count_key(&mut self, entry: &IndexEntry, change: fn(usize) -> usize) {
        let is_waited_for = |queue| self.next_id(entry.tenant, queue, &entry.key, 0).is_some();
        if is_waited_for(entry.queue) {
            return;
        }
        let is_only = !WaitQueue::ALL.into_iter().any(|queue| queue != entry.queue && is_waited_for(queue));
        let counts = self.key_counts.entry(entry.tenant).or_default();
        if is_only {
            counts.total = change(counts.total);
        }
        if entry.queue == WaitQueue::GroupReaders {
            counts.with_group_readers = change(counts.with_group_readers);
        }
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
    fn clear_queue(&mut self, tenant: TenantId, queue: WaitQueue, key: &Bytes) {
        while let Some((id, _)) = self.next(tenant, queue, key, 0) {
            self.remove(id);
        }
    }

    /// Drops the group readers of a key that has expired or was evicted. Their clients retry, and get a NOGROUP error.
    pub(crate) fn clear_readers_of_removed(&mut self, tenant: TenantId, key: &[u8]) {
        if self.blocking_keys(tenant).with_group_readers > 0 {
            self.clear_queue(tenant, WaitQueue::GroupReaders, &Bytes::copy_from_slice(key));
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
        let id = self.next_id(tenant, queue, key, after_id)?;
        Some((id, self.by_id.get(&id)?.as_ref()))
    }

    fn next_id(&self, tenant: TenantId, queue: WaitQueue, key: &Bytes, after_id: u64) -> Option<u64> {
        let first = IndexEntry { tenant, queue, key: key.clone(), waiter_id: after_id + 1 };
        let next = self.by_key.range(first..).next()?;
        (next.tenant == tenant && next.queue == queue && next.key == key).then_some(next.waiter_id)
    }

    /// Counts the keys that a tenant's clients wait for.
    pub(crate) fn blocking_keys(&self, tenant: TenantId) -> BlockingKeys {
        self.key_counts.get(&tenant).copied().unwrap_or_default()
    }

    /// Returns the keys that a tenant's clients wait for. A key appears once for each of its waiters.
    pub(crate) fn keys(&self, tenant: TenantId) -> Vec<Bytes> {
        self.by_key.iter().filter(|entry| entry.tenant == tenant).map(|entry| entry.key.clone()).collect()
    }
}
