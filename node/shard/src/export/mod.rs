//! Exports a keyspace in Redis's formats while it changes: as the records of an RDB file, and as a stream of commands.
//!
//! ```text
//!   an effect --> Exports::before --> snapshot.rs keeps the old value, if a snapshot has not written it yet
//!                                '--> feed.rs translates the effect into commands
//! ```
//! Both need the data as it was before the effect, so the keyspace calls them before it applies one. They work alike on a
//! primary and on a replica.

mod collection;
pub(crate) mod feed;
mod feed_list;
mod output;
mod snapshot;

pub use feed::CommandSink;
pub use snapshot::{Snapshot, SnapshotError, SnapshotOptions, SnapshotStep};

use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use predis_policy::PolicyClock;
use predis_types::{TenantId, lock};

use crate::data::Data;
use crate::effect::{Effect, Effects};
use crate::{Context, Shard};
use feed::Feed;

/// The exports of one keyspace that are in progress. Their owners end them by dropping their handles.
#[derive(Default)]
pub(crate) struct Exports {
    snapshots: Vec<Weak<Mutex<snapshot::State>>>,
    feed: Option<Feed>,
}

impl Exports {
    /// Must be called before `effect` is applied to `data`. `hash` is that of the effect's key.
    pub(crate) fn before(&mut self, data: &Data, cx: &Context<'_>, hash: u64, effect: &Effect<&[u8]>) {
        for snapshot in self.snapshots.iter().filter_map(Weak::upgrade) {
            lock(&snapshot).before(data, hash, effect);
        }
        if let Some(feed) = &mut self.feed {
            feed.translate(data, cx, hash, effect);
        }
    }

    /// Must be called when the keys move to another pool, which may give their ranks another meaning.
    pub(crate) fn set_clock(&self, clock: PolicyClock) {
        self.snapshots.iter().filter_map(Weak::upgrade).for_each(|snapshot| lock(&snapshot).clock = clock);
    }

    /// Sends the commands of the change that has ended, and forgets the exports that have ended. Returns false if none is left.
    fn end_change(&mut self) -> bool {
        self.snapshots.retain(|snapshot| snapshot.strong_count() > 0);
        self.feed.take_if(|feed| !feed.end_change());
        self.feed.is_some() || !self.snapshots.is_empty()
    }
}

impl Shard {
    /// Begins a snapshot of the tenant's keys as they are now. No operation may be in progress.
    pub fn begin_snapshot(&mut self, cx: &Context<'_>, options: SnapshotOptions) -> Snapshot {
        self.has_exports = true;
        let sizes = self.database_stats(cx.tenant);
        self.with_store(cx, &mut Effects::new(), |store| {
            let has_field_expiry = store.keyspace.has_expiring_fields();
            let snapshot =
                Snapshot::new(cx, options, has_field_expiry, &sizes, store.keyspace.data().database_map);
            store.keyspace.exports.get_or_insert_default().snapshots.push(Arc::downgrade(&snapshot.state));
            snapshot
        })
    }

    /// Writes about `size_bytes` more of a snapshot.
    ///
    /// # Errors
    /// See [`SnapshotError`]. The snapshot cannot continue afterwards.
    pub fn continue_snapshot(
        &self,
        snapshot: &Snapshot,
        size_bytes: usize,
    ) -> Result<SnapshotStep, SnapshotError> {
        let keyspace = self.tenants.get(snapshot.tenant).ok_or(SnapshotError::Replaced)?;
        let mut known = keyspace.exports.iter().flat_map(|exports| &exports.snapshots);
        if !known.any(|known| known.as_ptr() == Arc::as_ptr(&snapshot.state)) {
            return Err(SnapshotError::Replaced);
        }
        lock(&snapshot.state).step(keyspace.data(), size_bytes)
    }

    /// Sends the tenant's changes to `sink` as commands from now on, for as long as the sink exists. The first of them selects
    /// its database, so that a new reader can begin there. No operation may be in progress.
    pub fn begin_feed(&mut self, cx: &Context<'_>, sink: Weak<dyn CommandSink>) {
        self.has_exports = true;
        self.with_store(cx, &mut Effects::new(), |store| {
            let feed = &mut store.keyspace.exports.get_or_insert_default().feed;
            match feed {
                Some(feed) if feed.sends_to(&sink) => feed.forget_database(),
                _ => *feed = Some(Feed::new(sink, cx.rng)),
            }
        });
    }

    /// Returns true if [`Shard::end_change`] has to be called after each change.
    #[inline]
    pub fn has_exports(&self) -> bool {
        self.has_exports
    }

    /// Marks the end of an atomic change to the tenant's keys.
    #[cold]
    pub fn end_change(&mut self, tenant: TenantId) {
        let Some(keyspace) = self.tenants.get_mut(tenant) else { return };
        if keyspace.exports.take_if(|exports| !exports.end_change()).is_some() {
            self.has_exports = self.tenants.all().any(|keyspace| keyspace.exports.is_some());
        }
    }

    /// Returns how much the snapshots that may delay writers could free by writing, in bytes.
    pub fn snapshot_backlog_bytes(&self) -> usize {
        let exports = self.tenants.all().filter_map(|keyspace| keyspace.exports.as_ref());
        let snapshots = exports.flat_map(|exports| &exports.snapshots).filter_map(Weak::upgrade);
        snapshots.map(|snapshot| lock(&snapshot).backlog_bytes()).sum()
    }
}

/// Returns the strings of those `entries` that are stored on a device, in order.
fn read_from_device<'a>(
    data: &Data,
    entries: impl Iterator<Item = crate::entry::Entry<'a>>,
) -> Result<Vec<Bytes>, SnapshotError> {
    let Some(tiered) = &data.tiered else { return Ok(Vec::new()) };
    let residents: Vec<_> = entries.filter_map(|entry| entry.unfetched()).collect();
    if residents.is_empty() {
        return Ok(Vec::new());
    }
    tiered.tier.read(&residents).map_err(|_| SnapshotError::DeviceFailed)
}
