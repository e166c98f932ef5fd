//! [`Index`] numbers the documents of a node's partitions, and keeps the indexes of their fields up to date.

mod evaluate;
mod field;
mod numbers;
mod points;
mod proximity;
mod score;
mod terms;

pub use evaluate::{Match, Selection};
pub use score::Statistics;

use crate::document::FieldValue;
use crate::vector::Vectors;
use crate::{DocId, Document, Schema, Summary, row_of};
use bytes::Bytes;
use field::FieldIndex;
use predis_types::PartitionId;
use roaring::RoaringBitmap;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The memory of a document besides its key and its fields.
const DOCUMENT_BYTES: usize = 192;

/// The most documents that one call of [`Index::maintain`] frees, and that one of [`Index::hide_expired`] hides.
const PURGES_PER_STEP: usize = 32;
const EXPIRIES_PER_STEP: usize = 4096;

/// The part of an index that a search covers.
#[derive(Clone, Copy, Debug)]
pub struct Scope<'a> {
    /// The partitions, in ascending order.
    pub partitions: &'a [PartitionId],
    /// The time by which documents expire.
    pub now_ms: u64,
}

#[derive(Default)]
struct Entry {
    key: Arc<[u8]>,
    partition: PartitionId,
    version: u64,
    expire_at_ms: Option<u64>,
    /// The number of words in its TEXT fields.
    length: u64,
    size_bytes: u64,
    /// The values of [`Index::changes`] when the key got this number, and when it was last set.
    added_at: u64,
    changed_at: u64,
}

/// The documents of one partition, and the sums over their entries.
#[derive(Default)]
struct Partition {
    ids: BTreeMap<Arc<[u8]>, DocId>,
    documents: RoaringBitmap,
    length: u64,
    size_bytes: u64,
}

/// One index on one node.
pub struct Index {
    schema: Arc<Schema>,
    entries: Vec<Entry>,
    partitions: BTreeMap<PartitionId, Partition>,
    /// The documents of all partitions.
    live: RoaringBitmap,
    /// The documents of removed partitions that the fields still contain.
    dead: RoaringBitmap,
    /// The unused numbers below the length of `entries`.
    free: RoaringBitmap,
    /// The documents that have an expiry time, except for those in `expired`.
    by_expiry: BTreeSet<(u64, DocId)>,
    expired: RoaringBitmap,
    /// The number of times that a document was set.
    changes: u64,
    fields: Vec<FieldIndex>,
    /// Only the fields about failures are set.
    failures: Summary,
}

impl Index {
    /// Creates an empty index.
    pub fn new(schema: Arc<Schema>) -> Index {
        Index {
            entries: Vec::new(),
            partitions: BTreeMap::new(),
            live: RoaringBitmap::new(),
            dead: RoaringBitmap::new(),
            free: RoaringBitmap::new(),
            by_expiry: BTreeSet::new(),
            expired: RoaringBitmap::new(),
            changes: 0,
            fields: schema.fields.iter().map(|field| FieldIndex::new(&schema, field)).collect(),
            failures: Summary::default(),
            schema,
        }
    }

    /// Returns true unless `schema` has fields that the index lacks.
    pub fn has_fields_of(&self, schema: &Schema) -> bool {
        self.fields.len() >= schema.fields.len()
    }

    /// Adds the further fields of a schema that begins like the present one. A document has them once it is set again.
    pub fn extend(&mut self, schema: &Arc<Schema>) {
        if !self.has_fields_of(schema) {
            self.fields.extend(
                schema.fields[self.fields.len()..].iter().map(|field| FieldIndex::new(schema, field)),
            );
            self.schema = schema.clone();
        }
    }

    /// Adds or replaces a document, and returns the memory that it takes in the index. As in Redis, a document with an invalid
    /// value is left out altogether.
    pub fn set(&mut self, partition: PartitionId, key: &[u8], document: Document<'_>) -> u64 {
        match self.schema.fields.iter().map(|field| document.value(field)).collect::<Result<Vec<_>, _>>() {
            Ok(values) => self.set_values(partition, key, document, &values),
            Err(reason) => {
                self.remove(partition, key);
                let failed_key = Bytes::copy_from_slice(key);
                self.failures.add(Summary {
                    failures: 1,
                    failed_key,
                    failure: reason.into(),
                    ..Summary::default()
                });
                0
            }
        }
    }

    fn set_values(
        &mut self,
        partition: PartitionId,
        key: &[u8],
        document: Document<'_>,
        values: &[FieldValue<'_>],
    ) -> u64 {
        // A document keeps its number, so an unchanged vector keeps its place in the graph.
        let known = self.unlist(partition, key);
        let id = known.or(self.free.min()).unwrap_or(self.entries.len() as DocId);
        self.changes += 1;
        let changed_at = self.changes;
        let added_at = known.map_or(changed_at, |id| self.entries[id as usize].added_at);
        self.free.remove(id);
        self.clear_entry(id);
        let mut length = 0;
        let mut size_bytes = (DOCUMENT_BYTES + key.len()) as u64;
        for ((field, index), value) in self.schema.fields.iter().zip(&mut self.fields).zip(values) {
            size_bytes += index.set(&self.schema, field, id, value) as u64;
            if field.is_text() {
                length += index.terms.length(id) as u64;
            }
        }
        let key: Arc<[u8]> = key.into();
        let listing = self.partitions.entry(partition).or_default();
        listing.ids.insert(key.clone(), id);
        listing.documents.insert(id);
        listing.length += length;
        listing.size_bytes += size_bytes;
        self.live.insert(id);
        let Document { version, expire_at_ms, .. } = document;
        self.by_expiry.extend(expire_at_ms.map(|at_ms| (at_ms, id)));
        self.entries[id as usize] =
            Entry { key, partition, version, expire_at_ms, length, size_bytes, added_at, changed_at };
        size_bytes
    }

    /// Removes a document, if the index has it.
    pub fn remove(&mut self, partition: PartitionId, key: &[u8]) {
        if let Some(id) = self.unlist(partition, key) {
            self.purge(id);
        }
    }

    /// Removes all documents of a partition from searches. [`Index::maintain`] frees their memory.
    pub fn remove_partition(&mut self, partition: PartitionId) {
        let Some(removed) = self.partitions.remove(&partition) else { return };
        self.live -= &removed.documents;
        self.dead |= removed.documents;
        if self.live.is_empty() {
            let failures = std::mem::take(&mut self.failures);
            *self = Index { failures, changes: self.changes, ..Index::new(self.schema.clone()) };
        }
    }

    /// Takes a document out of its partition, and returns its number.
    fn unlist(&mut self, partition: PartitionId, key: &[u8]) -> Option<DocId> {
        let listing = self.partitions.get_mut(&partition)?;
        let id = listing.ids.remove(key)?;
        listing.documents.remove(id);
        listing.length -= self.entries[id as usize].length;
        listing.size_bytes -= self.entries[id as usize].size_bytes;
        self.live.remove(id);
        Some(id)
    }

    fn clear_entry(&mut self, id: DocId) {
        if let Some(at_ms) = std::mem::take(row_of(&mut self.entries, id)).expire_at_ms {
            self.by_expiry.remove(&(at_ms, id));
            self.expired.remove(id);
        }
    }

    fn purge(&mut self, id: DocId) {
        self.schema.fields.iter().zip(&mut self.fields).for_each(|(field, index)| index.remove(field, id));
        self.clear_entry(id);
        self.dead.remove(id);
        self.free.insert(id);
    }

    /// Hides some of the documents that have expired, so that no search has to collect them. Their keys may be deleted much later.
    pub fn hide_expired(&mut self, now_ms: u64) {
        for _ in 0..EXPIRIES_PER_STEP {
            let Some(&(_, id)) = self.by_expiry.first().filter(|(at_ms, _)| *at_ms < now_ms) else { return };
            self.by_expiry.pop_first();
            self.expired.insert(id);
        }
    }

    /// Returns true if [`Index::maintain`] has work to do.
    pub fn needs_maintenance(&self) -> bool {
        !self.dead.is_empty() || self.vectors().any(|vectors| backlog_of(vectors) > 0)
    }

    /// Does about a millisecond of the work on which no search depends: freeing removed partitions, and changing graphs.
    pub fn maintain(&mut self) {
        if !self.dead.is_empty() {
            let purged: Vec<DocId> = self.dead.iter().take(PURGES_PER_STEP).collect();
            return purged.into_iter().for_each(|id| self.purge(id));
        }
        let all = self.fields.iter_mut().filter_map(|field| field.vectors.as_mut());
        if let Some(vectors) = all.max_by_key(|vectors| backlog_of(vectors)) {
            vectors.maintain();
        }
    }

    fn vectors(&self) -> impl Iterator<Item = &Vectors> {
        self.fields.iter().filter_map(|field| field.vectors.as_ref())
    }

    /// Returns the state of some partitions, which are in ascending order. Expired documents count until they are removed.
    pub fn summary(&self, partitions: &[PartitionId]) -> Summary {
        let text_fields = self.schema.fields.iter().zip(&self.fields).filter(|(field, _)| field.is_text());
        Summary {
            documents: self.listings(partitions).map(|listing| listing.ids.len() as u64).sum(),
            memory_bytes: self.listings(partitions).map(|listing| listing.size_bytes).sum(),
            unlinked_vectors: self.vectors().map(Vectors::unlinked_len).sum(),
            retired_vectors: self.vectors().map(Vectors::retired_len).sum(),
            vector_bytes: self.vectors().map(Vectors::size_bytes).sum(),
            changes: self.changes,
            terms: text_fields.map(|(_, index)| index.terms.count()).sum(),
            postings: self.fields.iter().map(|field| field.terms.postings).sum(),
            ..self.failures.clone()
        }
    }

    fn listings(&self, partitions: &[PartitionId]) -> impl Iterator<Item = &Partition> {
        partitions.iter().filter_map(|partition| self.partitions.get(partition))
    }

    /// Returns the documents that a search may find.
    fn visible(&self, scope: Scope<'_>) -> Cow<'_, RoaringBitmap> {
        let mut hidden: RoaringBitmap =
            self.by_expiry.range(..(scope.now_ms, 0)).map(|(_, id)| *id).collect();
        hidden |= &self.expired;
        for (partition, listing) in &self.partitions {
            if scope.partitions.binary_search(partition).is_err() {
                hidden |= &listing.documents;
            }
        }
        if hidden.is_empty() { Cow::Borrowed(&self.live) } else { Cow::Owned(&self.live - hidden) }
    }
}

fn backlog_of(vectors: &Vectors) -> u64 {
    vectors.unlinked_len() + vectors.retired_len()
}
