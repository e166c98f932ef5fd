//! Builds a large collection from pieces, for imports and restores. The first piece is set like any other value.
//!
//! Each further piece states how many fields came before it. Adding a piece twice changes nothing, so a piece can be sent
//! again. A piece that was lost in a failover is noticed when the next one arrives.

use predis_types::packed::Unpack;

use crate::admission::max_entry_cost;
use crate::context::Context;
use crate::cost::{self, Cost};
use crate::effect::Journal;
use crate::error::CommandError;
use crate::page::PageEntry;
use crate::request::Key;
use crate::shard::Shard;
use crate::store::Store;
use crate::types::Kind;
use crate::value::Value;

/// Why a piece was not added to its collection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PieceError {
    /// The key has expired, or was evicted or deleted, since the first piece.
    #[error("the key that this piece continues no longer exists")]
    NoKey,
    /// The key has another type, or fewer fields than came before this piece.
    #[error("the key does not hold the pieces that came before this one")]
    Incomplete,
    /// The collection would exceed the tenant's memory budget.
    #[error("the collection is larger than the tenant's memory budget")]
    OutOfMemory,
    /// The collection would exceed a limit. The text is the error reply of a command that does so.
    #[error("{0}")]
    TooLarge(String),
}

impl From<PieceError> for CommandError {
    fn from(error: PieceError) -> CommandError {
        match error {
            PieceError::OutOfMemory => CommandError::OutOfMemory,
            PieceError::TooLarge(line) => CommandError::Worded(line),
            PieceError::NoKey | PieceError::Incomplete => CommandError::Worded(format!("ERR {error}")),
        }
    }
}

impl Store<'_> {
    /// Adds packed fields to a collection that must already have at least `fields_before` of them.
    pub(crate) fn append_piece(
        &mut self,
        key: Key<'_>,
        kind: Kind,
        piece: &[u8],
        fields_before: u64,
        expire_at_ms: Option<u64>,
    ) -> Result<(), PieceError> {
        let too_large = |error: CommandError| PieceError::TooLarge(error.to_string());
        // The earlier fields of an expiring hash may have expired, even all of them.
        let may_have_shrunk = kind == Kind::EXPIRING_HASH;
        let Some(at) = self.lookup(key) else {
            if !may_have_shrunk || expire_at_ms.is_some_and(|at_ms| at_ms < self.now_ms()) {
                return Err(PieceError::NoKey);
            }
            return self.set_fields(key, kind, piece, expire_at_ms).map_err(too_large);
        };
        let entry = self.entry(at);
        let fields = entry.fields(kind).map_err(|_| PieceError::Incomplete)?;
        if !may_have_shrunk && (fields.len() as u64) < fields_before {
            return Err(PieceError::Incomplete);
        }
        self.limits().ensure_fits(fields, kind, piece).map_err(too_large)?;
        let piece_cost: u64 = Unpack(piece)
            .map(|(name, value)| cost::of_field(kind.order(), name.len(), value.map_or(0, <[u8]>::len)))
            .sum();
        // Such a collection would evict every other key, and then itself.
        if Cost::Memory.of_entry(&entry) + piece_cost > max_entry_cost(self.cx.pool) {
            return Err(PieceError::OutOfMemory);
        }
        let grown = self.commit_edit(key, kind, piece);
        self.effects.record_work(grown.max(0) as usize);
        Ok(())
    }
}

impl Shard {
    /// Adds a piece to the collection of the same key, which must already have at least `fields_before` fields.
    ///
    /// # Errors
    /// See [`PieceError`]. The collection is then unchanged.
    pub fn append_piece(
        &mut self,
        cx: &Context<'_>,
        piece: &PageEntry,
        fields_before: u64,
        effects: &mut dyn Journal,
    ) -> Result<(), PieceError> {
        let Value::Collection(kind, fields) = &piece.value else { return Err(PieceError::Incomplete) };
        self.with_store(cx, effects, |store| {
            store.append_piece(store.key(&piece.key), *kind, fields, fields_before, piece.expire_at_ms)
        })
    }
}
