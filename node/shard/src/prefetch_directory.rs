//! Lets any thread prefetch a key's index bucket and record without the partition's lock.
//!
//! ```text
//!   PrefetchDirectory --partition, tenant--> View --top bits of the hash--> Buckets, shared with the index
//!                                              '--place--> BlockAddresses, shared with the arena
//! ```
//! A view shares its keyspace's buckets and block addresses, so it sees most changes at once. The keyspace publishes again only
//! when a segment of its index has been rebuilt, or its arena has outgrown the table of addresses. A reader learns nothing but
//! where to prefetch, so a view that is out of date costs time and never correctness.

use std::ops::RangeInclusive;
use std::sync::{Arc, PoisonError};

use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard};
use predis_types::{PartitionId, TenantId};
use smallvec::SmallVec;

use crate::arena::{BlockAddresses, Place};
use crate::data::Data;
use crate::index::{Buckets, top_bits};
use crate::machine::CacheLines;

/// A keyspace with fewer keys is not published. It probably stays in the CPU cache, and its view would add much to its size.
const MIN_KEYS: usize = 32;

/// The views of a node's keyspaces.
#[derive(Default)]
pub struct PrefetchDirectory {
    /// Readers take this lock once for a group of keys, and those on different threads rarely share a cache line.
    views: ShardedLock<Views>,
}

#[derive(Default)]
struct Views {
    /// For each partition, its views in the order of their tenants. While a full sync replaces a shard, a tenant has two, and the
    /// newer comes first.
    by_partition: Vec<SmallVec<[View; 1]>>,
    next_id: u64,
}

/// What readers see of one keyspace.
struct View {
    tenant: TenantId,
    /// The number of top hash bits that select an element of `segments`.
    depth: u32,
    segments: Box<[Buckets]>,
    blocks: BlockAddresses,
    id: u64,
}

impl PrefetchDirectory {
    /// Returns a reader, unless a keyspace is being published. Drop it before locking a partition, because a keyspace waits for
    /// all readers when it publishes.
    #[inline]
    pub fn reader(&self) -> Option<PrefetchReader<'_>> {
        self.views.try_read().ok().map(PrefetchReader)
    }

    fn write(&self) -> ShardedLockWriteGuard<'_, Views> {
        self.views.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Read access to a [`PrefetchDirectory`].
pub struct PrefetchReader<'d>(ShardedLockReadGuard<'d, Views>);

impl PrefetchReader<'_> {
    /// Prefetches the index bucket of the key with this hash. Returns `None` if its keyspace is not published.
    #[inline]
    pub fn prefetch_bucket(
        &self,
        partition: PartitionId,
        tenant: TenantId,
        hash: u64,
    ) -> Option<PendingRecord<'_>> {
        let views = self.0.by_partition.get(usize::from(partition.0))?;
        let view = match views.first()? {
            first if first.tenant == tenant => first,
            _ => views.get(position_of(views, tenant)).filter(|view| view.tenant == tenant)?,
        };
        let buckets = view.segments.get(top_bits(hash, view.depth))?;
        buckets.prefetch(hash);
        Some(PendingRecord { buckets, blocks: &view.blocks, hash })
    }
}

/// Returns where a tenant's first view is, or belongs.
#[inline(never)]
fn position_of(views: &[View], tenant: TenantId) -> usize {
    views.partition_point(|view| view.tenant < tenant)
}

/// A key whose index bucket is being fetched, and whose record can be prefetched once the bucket has arrived.
#[derive(Clone, Copy)]
pub struct PendingRecord<'r> {
    buckets: &'r Buckets,
    blocks: &'r BlockAddresses,
    hash: u64,
}

impl PendingRecord<'_> {
    /// Prefetches the record that most likely belongs to the key.
    #[inline]
    pub fn prefetch(&self) {
        if let Some(lines) = self.lines() {
            lines.prefetch();
        }
    }

    #[inline]
    fn lines(&self) -> Option<CacheLines> {
        self.blocks.lines(Place::from_bits(self.buckets.likely_place(self.hash)?))
    }
}

/// A keyspace's connection to a directory. Dropping it removes the keyspace's view.
pub(crate) struct Publisher {
    directory: Arc<PrefetchDirectory>,
    partition: usize,
    tenant: TenantId,
    /// The id and the depth of the view, if there is one.
    published: Option<(u64, u32)>,
}

impl Publisher {
    pub(crate) fn new(
        directory: Arc<PrefetchDirectory>,
        partition: PartitionId,
        tenant: TenantId,
    ) -> Publisher {
        Publisher { directory, partition: usize::from(partition.0), tenant, published: None }
    }

    /// Brings the view up to date, if `data` has changed in a way that the view does not see by itself.
    #[inline]
    pub(crate) fn update(&mut self, data: &mut Data) {
        let rebuilt = data.index.take_rebuilt();
        if rebuilt.is_some() || data.arena.has_outgrown_shared() {
            self.publish(data, rebuilt);
        }
    }

    #[cold]
    fn publish(&mut self, data: &mut Data, rebuilt: Option<RangeInclusive<u64>>) {
        if data.index.len() < MIN_KEYS && self.published.is_none() {
            return;
        }
        let blocks = data.arena.share_addresses();
        let index = &data.index;
        let depth = index.depth();
        match self.published {
            Some((id, old_depth)) if old_depth == depth => {
                let prefixes = rebuilt
                    .into_iter()
                    .flat_map(|hashes| top_bits(*hashes.start(), depth)..=top_bits(*hashes.end(), depth));
                let mut views = self.directory.write();
                if let Some(view) = views.by_partition[self.partition].iter_mut().find(|view| view.id == id) {
                    view.blocks = blocks;
                    prefixes.for_each(|prefix| view.segments[prefix] = index.buckets(prefix).clone());
                }
            }
            _ => {
                let segments = (0..index.prefixes()).map(|prefix| index.buckets(prefix).clone()).collect();
                self.withdraw();
                let Views { by_partition, next_id } = &mut *self.directory.write();
                *next_id += 1;
                if by_partition.len() <= self.partition {
                    by_partition.resize_with(self.partition + 1, SmallVec::new);
                }
                let views = &mut by_partition[self.partition];
                let view = View { tenant: self.tenant, depth, segments, blocks, id: *next_id };
                views.insert(position_of(views, self.tenant), view);
                self.published = Some((*next_id, depth));
            }
        }
    }

    /// Removes the view, so that it no longer keeps the buckets allocated.
    pub(crate) fn withdraw(&mut self) {
        let Some((id, _)) = self.published.take() else { return };
        let removed = {
            let views = &mut self.directory.write().by_partition[self.partition];
            views.iter().position(|view| view.id == id).map(|position| views.remove(position))
        };
        // Dropping a large view takes long, so the lock is released first.
        drop(removed);
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.withdraw();
    }
}
