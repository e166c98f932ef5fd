//! Lets any thread prefetch a key's index bucket and record without the partition's lock.
//!
//! ```text
//!   PrefetchDirectory --partition, tenant--> View --top bits of the hash--> Buckets, shared with the index
//!                                              '--place--> BlockAddresses, shared with the arena
//! ```
//! A view shares its keyspace's buckets and block addresses, so it sees most changes at once. The keyspace publishes again only
//! when a segment of its index has been rebuilt, or its arena has outgrown the table of addresses. A reader learns nothing but
//! where to prefetch, so a view that is out of date costs time and never correctness.
//!
//! The command itself goes through the keyspace's own tables, so a reader prefetches the entries of those too.

use std::mem::{swap, take};
use std::num::NonZeroU64;
use std::sync::Arc;

use predis_types::{PartitionId, TenantId};
use smallvec::SmallVec;

use crate::arena::{BlockAddresses, Place};
use crate::data::Data;
use crate::index::{Buckets, Index, TableAddresses, tag_of, top_bits};
use crate::machine::prefetch_address;

/// A keyspace is first published when its index is rebuilt with at least this many keys. A smaller one probably stays in the CPU
/// cache, and its view would add much to its size.
const MIN_KEYS: usize = 32;

/// A [`PrefetchDirectory`] behind the lock through which the node's threads share it.
pub trait SharedDirectory: Send + Sync {
    /// Calls `change` once, while no other thread reads the directory. The caller may hold a partition's lock.
    fn update(&self, change: &mut dyn FnMut(&mut PrefetchDirectory));
}

/// The views of a node's keyspaces.
#[derive(Default)]
pub struct PrefetchDirectory {
    /// For each partition, its views in the order of their tenants. While a full sync replaces a shard, a tenant has two. Readers
    /// use the one that was built last.
    by_partition: Vec<SmallVec<View, 1>>,
    last_id: u64,
}

/// What readers see of one keyspace.
struct View {
    tenant: TenantId,
    /// The number of top hash bits that select an element of `segments`.
    depth: u32,
    segments: Box<[SegmentView]>,
    tables: TableAddresses,
    blocks: BlockAddresses,
    hot_fields: HotFields,
    id: u64,
}

/// The addresses of the keyspace's fields that every command uses.
type HotFields = [usize; 4];

struct SegmentView {
    buckets: Buckets,
    /// The position of the segment in the index's own list.
    number: u32,
    depth: u32,
}

impl SegmentView {
    fn of(index: &Index, prefix: usize) -> SegmentView {
        SegmentView {
            buckets: index.buckets(prefix).clone(),
            number: index.segment_number(prefix),
            depth: index.segment_depth(prefix),
        }
    }
}

impl PrefetchDirectory {
    /// Prefetches the index bucket of the key with this hash, and what leads to it. Returns `None` if its keyspace is not published.
    #[inline]
    pub fn prefetch_bucket(
        &self,
        partition: PartitionId,
        tenant: TenantId,
        hash: u64,
    ) -> Option<PendingRecord<'_>> {
        let views = self.by_partition.get(usize::from(partition.0))?;
        let view = match views.first()? {
            first if first.tenant == tenant => first,
            _ => views.get(position_of(views, tenant)).filter(|view| view.tenant == tenant)?,
        };
        let prefix = top_bits(hash, view.depth);
        let SegmentView { buckets, number, depth } = view.segments.get(prefix)?;
        buckets.prefetch(hash);
        view.tables.prefetch(prefix, *number);
        view.hot_fields.into_iter().for_each(prefetch_address);
        Some(PendingRecord { buckets, blocks: &view.blocks, hash, tag: tag_of(hash, *depth) })
    }

    /// Adds a view in front of its tenant's others.
    fn insert(&mut self, partition: usize, view: View) {
        if self.by_partition.len() <= partition {
            self.by_partition.resize_with(partition + 1, SmallVec::new);
        }
        let views = &mut self.by_partition[partition];
        views.insert(position_of(views, view.tenant), view);
    }
}

/// Returns where a tenant's first view is, or belongs.
#[inline(never)]
fn position_of(views: &[View], tenant: TenantId) -> usize {
    views.partition_point(|view| view.tenant < tenant)
}

/// Returns the position of the tenant's view with this id.
fn find(views: &[View], tenant: TenantId, id: NonZeroU64) -> Option<usize> {
    (position_of(views, tenant)..views.len()).find(|position| views[*position].id == id.get())
}

/// A key whose index bucket is being fetched, and whose record can be prefetched once the bucket has arrived.
#[derive(Clone, Copy)]
pub struct PendingRecord<'r> {
    buckets: &'r Buckets,
    blocks: &'r BlockAddresses,
    hash: u64,
    tag: u8,
}

impl PendingRecord<'_> {
    /// Prefetches the record that most likely belongs to the key.
    #[inline]
    pub fn prefetch(&self) {
        let Some(at) = self.likely_place() else { return };
        self.blocks.prefetch_list_entry(at);
        if let Some(lines) = self.blocks.lines(at) {
            lines.prefetch();
        }
    }

    /// Returns the address of the record that [`PendingRecord::prefetch`] prefetches.
    #[cfg(test)]
    pub(crate) fn record_address(&self) -> Option<usize> {
        Some(self.blocks.lines(self.likely_place()?)?.start())
    }

    #[inline]
    fn likely_place(&self) -> Option<Place> {
        self.buckets.likely_place(self.hash, self.tag).map(Place::from_bits)
    }
}

/// Where the keyspaces of one shard publish their views.
pub(crate) struct Destination {
    pub(crate) directory: Arc<dyn SharedDirectory>,
    pub(crate) partition: PartitionId,
}

/// A keyspace's connection to a directory. Dropping it removes the keyspace's view.
///
/// Every keyspace has one, so it is kept small enough to need no allocation of its own.
pub(crate) struct Publisher {
    destination: Arc<Destination>,
    tenant: TenantId,
    /// The id of the view, if there is one.
    view_id: Option<NonZeroU64>,
    /// The depth of that view.
    view_depth: u32,
}

impl Publisher {
    pub(crate) fn new(destination: Arc<Destination>, tenant: TenantId) -> Publisher {
        Publisher { destination, tenant, view_id: None, view_depth: 0 }
    }

    /// Returns true if `data` has changed in a way that its view does not see by itself.
    #[inline]
    pub(crate) fn is_due(data: &Data) -> bool {
        data.index.has_rebuilt() || data.arena.has_outgrown_shared()
    }

    /// Brings the view of `data` up to date.
    #[cold]
    pub(crate) fn publish(&mut self, data: &mut Data, hot_fields: HotFields) {
        let rebuilt = data.index.take_rebuilt();
        if data.index.len() < MIN_KEYS && self.view_id.is_none() {
            return;
        }
        let mut blocks = data.arena.share_addresses();
        let index = &data.index;
        let depth = index.depth();
        let tables = index.table_addresses();
        if let Some(id) = self.view_id.filter(|_| self.view_depth == depth) {
            let prefixes = rebuilt
                .iter()
                .flat_map(|hashes| top_bits(*hashes.start(), depth)..=top_bits(*hashes.end(), depth));
            let mut segments: Vec<_> =
                prefixes.map(|prefix| (prefix, SegmentView::of(index, prefix))).collect();
            self.destination.directory.update(&mut |directory| {
                let views = &mut directory.by_partition[usize::from(self.destination.partition.0)];
                let Some(position) = find(views, self.tenant, id) else { return };
                // Swapping leaves the old memory to be freed after the lock has been released.
                let view = &mut views[position];
                view.tables = tables;
                swap(&mut view.blocks, &mut blocks);
                segments.iter_mut().for_each(|(prefix, segment)| swap(&mut view.segments[*prefix], segment));
            });
            return;
        }

        // A whole view takes long to build, so that happens before the lock is taken.
        let mut segments: Box<[_]> =
            (0..index.prefixes()).map(|prefix| SegmentView::of(index, prefix)).collect();
        self.withdraw();
        self.destination.directory.update(&mut |directory| {
            directory.last_id += 1;
            let id = directory.last_id;
            let segments = take(&mut segments);
            let view =
                View { tenant: self.tenant, depth, segments, tables, blocks: blocks.clone(), hot_fields, id };
            directory.insert(usize::from(self.destination.partition.0), view);
            self.view_id = NonZeroU64::new(id);
            self.view_depth = depth;
        });
    }

    /// Removes the view, which releases its references to the buckets.
    pub(crate) fn withdraw(&mut self) {
        let Some(id) = self.view_id.take() else { return };
        let mut removed = None;
        self.destination.directory.update(&mut |directory| {
            let views = &mut directory.by_partition[usize::from(self.destination.partition.0)];
            removed = find(views, self.tenant, id).map(|position| views.remove(position));
        });
        // Dropping a large view takes long, so the lock is released first.
        drop(removed);
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        self.withdraw();
    }
}
