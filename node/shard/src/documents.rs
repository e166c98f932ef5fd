//! Copies hashes and JSON documents out of a shard, for search indexes and for the results of searches.

use bytes::Bytes;

use crate::entry::Entry;
use crate::types::{Kind, field_expiry, json::chunks};
use crate::{Context, Journal, LONG_WORK, Shard, Subscription};

/// A copy of some fields of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredDocument {
    /// Their names and values.
    pub fields: Vec<(Bytes, Bytes)>,
    /// When the key expires.
    pub expire_at_ms: Option<u64>,
    /// A number that grows with every change of the key. It is 0 if no feed has the key.
    pub version: u64,
}

impl StoredDocument {
    /// Copies the named fields, or all. Returns `None` for a JSON document that is still being restored.
    pub(crate) fn of(entry: Entry<'_>, version: u64, names: Option<&[Bytes]>) -> Option<StoredDocument> {
        let kind = entry.form().kind()?;
        let stored = entry.fields(kind).ok()?;
        let copy = |value| Bytes::copy_from_slice(stored.timed(kind.order()).value(value));
        let fields = match names {
            Some([]) => Vec::new(),
            _ if kind == Kind::JSON => {
                vec![(Bytes::from_static(b"$"), chunks::text(stored)?.into_owned().into())]
            }
            Some(names) => {
                names.iter().filter_map(|name| Some((name.clone(), copy(stored.get(name)?)))).collect()
            }
            None => stored.iter().map(|(name, value)| (Bytes::copy_from_slice(name), copy(value))).collect(),
        };
        Some(StoredDocument { fields, expire_at_ms: entry.expire_at_ms(), version })
    }

    /// Returns the size of the copied names and values.
    pub fn size_bytes(&self) -> usize {
        self.fields.iter().map(|(name, value)| name.len() + value.len()).sum()
    }
}

/// A request for a document that a search has found.
#[derive(Clone, Copy, Debug)]
pub struct DocumentRead<'a> {
    /// The index that has found it.
    pub subscription: &'a Subscription,
    /// Its key.
    pub key: &'a [u8],
    /// The version that was found. Of any other version, the indexed fields are returned too.
    pub version: u64,
    /// The fields to return, or `None` for all.
    pub fields: Option<&'a [Bytes]>,
    /// Whether the read counts as a hit.
    pub touches: bool,
}

/// A hash has too many fields to copy all of them under the partition's lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyFields;

impl Shard {
    /// Returns a document, or `None` if the key no longer holds one.
    ///
    /// # Errors
    /// All fields of a very large hash were requested.
    pub fn read_document(
        &mut self,
        cx: &Context<'_>,
        read: DocumentRead<'_>,
        effects: &mut dyn Journal,
    ) -> Result<Option<StoredDocument>, TooManyFields> {
        self.with_store(cx, effects, |store| {
            let key = store.key(read.key);
            // This removes the fields that have expired.
            let hash_kind = field_expiry::kind_of(store, key);
            let Some(at) = store.lookup(key).filter(|at| read.subscription.covers_type(store.entry(*at)))
            else {
                return Ok(None);
            };
            if read.fields.is_none()
                && store.entry(at).fields(hash_kind).is_ok_and(|all| all.len() > LONG_WORK)
            {
                return Err(TooManyFields);
            }
            if read.touches {
                store.read(key);
            }
            let version = store.keyspace.document_version(read.subscription.id, key.hash).unwrap_or(0);
            let changed = read.fields.filter(|_| version != read.version);
            let with_indexed = changed.map(|fields| [fields, &read.subscription.fields].concat());
            Ok(StoredDocument::of(store.entry(at), version, with_indexed.as_deref().or(read.fields)))
        })
    }
}
