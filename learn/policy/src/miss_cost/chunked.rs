//! A fixed table that is allocated in chunks, so that a tenant with little traffic pays for little of it.

use std::sync::OnceLock;

const CHUNKS: usize = 16;

/// A table of `LEN` cells. An index is taken modulo that length.
#[derive(Debug)]
pub(super) struct Chunked<T, const LEN: usize>([OnceLock<Box<[T]>>; CHUNKS]);

impl<T, const LEN: usize> Default for Chunked<T, LEN> {
    fn default() -> Self {
        Chunked(Default::default())
    }
}

impl<T: Default, const LEN: usize> Chunked<T, LEN> {
    const CHUNK_LEN: usize = LEN / CHUNKS;

    /// Returns a cell if its chunk has been allocated.
    #[inline]
    pub(super) fn get(&self, index: usize) -> Option<&T> {
        Some(&self.0[index / Self::CHUNK_LEN % CHUNKS].get()?[index % Self::CHUNK_LEN])
    }

    /// Returns a cell, and allocates its chunk if necessary.
    #[inline]
    pub(super) fn get_or_init(&self, index: usize) -> &T {
        let chunk = &self.0[index / Self::CHUNK_LEN % CHUNKS];
        &chunk.get_or_init(|| (0..Self::CHUNK_LEN).map(|_| T::default()).collect())[index % Self::CHUNK_LEN]
    }
}
