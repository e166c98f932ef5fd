//! The lock through which a node's threads share its prefetch directory.

use super::lock_order::{LockBan, Tracked};
use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard};
use predis_shard::{PrefetchDirectory, SharedDirectory};
use std::sync::PoisonError;

/// Readers take this lock once for each group of keys. It has several shards, so that they seldom contend.
#[derive(Default)]
pub(crate) struct DirectoryLock(ShardedLock<PrefetchDirectory>);

impl DirectoryLock {
    /// Returns the directory, unless a keyspace is updating it. Drop the guard before locking a partition, because a keyspace
    /// waits for all readers while its partition is locked.
    #[inline]
    pub(crate) fn try_read(&self) -> Option<Tracked<ShardedLockReadGuard<'_, PrefetchDirectory>>> {
        Some(LockBan::prefetch_directory().while_holding(self.0.try_read().ok()?))
    }
}

impl SharedDirectory for DirectoryLock {
    fn update(&self, change: &mut dyn FnMut(&mut PrefetchDirectory)) {
        change(&mut self.0.write().unwrap_or_else(PoisonError::into_inner));
    }
}
