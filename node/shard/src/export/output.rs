//! A buffer of RDB records, in which long strings are shared with the shard instead of copied.

use std::mem::take;

use bytes::Bytes;
use predis_rdb::{Encoder, Shape};
use predis_resp::LONG_BYTES;
use predis_types::Database;

#[derive(Default)]
pub(super) struct Output {
    chunks: Vec<Bytes>,
    chunk_bytes: usize,
    /// The bytes that follow `chunks`.
    pub(super) encoder: Encoder,
    /// The selected database. It is unknown at first, because other records may be written before this buffer.
    database: Option<Database>,
}

impl Output {
    pub(super) fn size_bytes(&self) -> usize {
        self.chunk_bytes + self.encoder.size_bytes()
    }

    /// Begins the record of a stored key. `expire_at_ms` is a time of the wall clock.
    pub(super) fn key(&mut self, stored_key: &[u8], expire_at_ms: Option<u64>, shape: Shape) {
        let (database, key) = Database::split(stored_key);
        if self.database.replace(database) != Some(database) {
            self.encoder.select(database.number());
        }
        self.encoder.key(key, expire_at_ms, shape);
    }

    /// Appends a string. `share` returns the same bytes without copying them.
    pub(super) fn string(&mut self, string: &[u8], share: impl FnOnce() -> Bytes) {
        if string.len() < LONG_BYTES {
            return self.encoder.string(string);
        }
        self.encoder.string_length(string.len());
        self.end_chunk();
        self.chunk_bytes += string.len();
        self.chunks.push(share());
    }

    /// Moves the contents of `other` to the end of this buffer.
    pub(super) fn append(&mut self, other: &mut Output) {
        self.end_chunk();
        self.chunk_bytes += other.size_bytes();
        self.chunks.extend(take(other).into_chunks());
        self.database = None;
    }

    pub(super) fn into_chunks(mut self) -> Vec<Bytes> {
        self.end_chunk();
        self.chunks
    }

    fn end_chunk(&mut self) {
        if self.encoder.size_bytes() > 0 {
            self.chunk_bytes += self.encoder.size_bytes();
            self.chunks.push(take(&mut self.encoder).into_bytes().into());
        }
    }
}
