//! The hashes that have fields which expire, by when the first of these does.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Keyspace;
use crate::context::Context;
use crate::types::Kind;

/// Keys are identified by their 64-bit hashes, which take less memory. A collision would only leave the expiry of some fields to
/// their next access. Times are those that keys expire by.
#[derive(Default)]
pub(super) struct DueFields {
    by_key: BTreeMap<u64, u64>,
    by_time: BTreeSet<(u64, u64)>,
}

impl DueFields {
    pub(super) fn first_ms(&self) -> Option<u64> {
        self.by_time.first().map(|(at_ms, _)| *at_ms)
    }
}

impl Keyspace {
    /// Whether a hash may have fields that expire.
    pub(crate) fn may_have_due_fields(&self) -> bool {
        self.due_fields.is_some()
    }

    /// Returns true if a field of some hash has an expiry time.
    pub(crate) fn has_expiring_fields(&self) -> bool {
        self.due_fields.as_ref().is_some_and(|due| !due.by_key.is_empty())
    }

    /// Records when the first field of a key expires.
    pub(crate) fn note_due_fields(&mut self, cx: &Context<'_>, hash: u64, key: &[u8]) {
        let Some(due) = &mut self.due_fields else { return };
        let found = self.data.seek(hash, key);
        let wall_ms = found.and_then(|(_, entry)| entry.fields(Kind::EXPIRING_HASH).ok()?.first_expiry_ms());
        let new_ms = wall_ms.map(|wall_ms| wall_ms.saturating_add_signed(-cx.wall_ahead_ms));
        let old_ms = match new_ms {
            Some(at_ms) => due.by_key.insert(hash, at_ms),
            None => due.by_key.remove(&hash),
        };
        if old_ms == new_ms {
            return;
        }
        if let Some(at_ms) = old_ms {
            due.by_time.remove(&(at_ms, hash));
        }
        if let Some(at_ms) = new_ms {
            due.by_time.insert((at_ms, hash));
            self.expiring.look_again(Some(at_ms.min(self.expiring.none_before_ms())));
        }
    }

    /// Returns a key that has an expired field.
    pub(crate) fn key_with_due_fields(&self, now_ms: u64) -> Option<Bytes> {
        let (_, hash) = self.due_fields.as_ref()?.by_time.first().filter(|(at_ms, _)| *at_ms < now_ms)?;
        self.data.find_by_hash(*hash).map(|at| Bytes::copy_from_slice(&self.data.key(at)))
    }
}
