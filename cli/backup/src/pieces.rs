//! Collections that are read and restored in pieces.
//!
//! A page sets a large collection to its first piece, and each of the following pages adds one more. The changes that were
//! made during the backup are all applied to the first piece, so the fields that they name are left out of the others. Every
//! field is thus in exactly one piece.

use crate::fate::{Fates, Key};
use bytes::Bytes;
use predis_proto::replica::{Edit, Set};
use predis_types::packed::{Unpack, pack};
use std::collections::{BTreeMap, BTreeSet};

/// A collection that further pieces may follow.
struct Begun {
    expire_at_ms: Option<u64>,
    /// The number of fields in the pieces so far.
    fields: u64,
    /// The fields that the first piece has settled.
    edited: BTreeSet<Vec<u8>>,
}

/// The collections of the last page that set keys.
#[derive(Default)]
pub(crate) struct Pieces(BTreeMap<(u32, Bytes), Begun>);

impl Pieces {
    /// Forgets the collections of the previous page.
    pub(crate) fn begin_page(&mut self) {
        self.0.clear();
    }

    /// Returns a key of a page as it was at the cut, as [`Fates::settle`] does. It is `None` also if the changes have removed
    /// every field of a first piece.
    pub(crate) fn first(&mut self, fates: &mut Fates, tenant: u32, set: Set) -> Option<Key> {
        if set.kind == 0 {
            return fates.settle(tenant, set);
        }
        let edited = fates.edited_names(tenant, &set.key);
        let key = fates.settle(tenant, set)?;
        let fields = Unpack(&key.value).count() as u64;
        self.0.insert((tenant, key.key.clone()), Begun { expire_at_ms: key.expire_at_ms, fields, edited });
        (fields > 0).then_some(key)
    }

    /// Returns a further piece, or `None` if nothing of it remains at the cut.
    pub(crate) fn next(&mut self, tenant: u32, Edit { key, kind, fields }: Edit) -> Option<Key> {
        let begun = self.0.get_mut(&(tenant, key.clone()))?;
        let value: Bytes = pack(Unpack(&fields).filter(|(name, _)| !begun.edited.contains(*name))).into();
        let fields_before = begun.fields;
        begun.fields += Unpack(&value).count() as u64;
        (!value.is_empty()).then_some(Key {
            tenant,
            key,
            kind,
            value,
            expire_at_ms: begun.expire_at_ms,
            fields_before,
        })
    }
}

impl Key {
    /// Splits a collection into pieces of about `piece_bytes`. A string stays whole.
    pub fn split(mut self, piece_bytes: usize) -> Vec<Key> {
        let mut pieces = Vec::new();
        while self.kind != 0 && self.value.len() > piece_bytes {
            let mut rest = Unpack(&self.value);
            let mut count = 0;
            while self.value.len() - rest.0.len() < piece_bytes && rest.next().is_some() {
                count += 1;
            }
            // Damaged fields stay in the last piece, which the node rejects.
            if count == 0 || rest.0.is_empty() {
                break;
            }
            let size_bytes = self.value.len() - rest.0.len();
            let value = self.value.split_to(size_bytes);
            pieces.push(Key { value, ..self.clone() });
            self.fields_before += count;
        }
        pieces.push(self);
        pieces
    }
}
