//! Bytes to send, gathered without copying the large pieces.

use bytes::{Buf, Bytes, BytesMut};
use prost::Message;
use std::{collections::VecDeque, io::IoSlice};

/// A piece below this size is copied, because another slice in a vectored write would cost more.
const MIN_SHARED_BYTES: usize = 2 << 10;

/// A sequence of bytes in several buffers.
#[derive(Default)]
pub struct Buffers {
    /// All buffers but the last. None of them is empty.
    sealed: VecDeque<Bytes>,
    sealed_bytes: usize,
    tail: BytesMut,
}

impl Buffers {
    /// Encodes a protobuf message.
    pub fn of_message(message: &impl Message) -> Buffers {
        let mut buffers = Buffers::default();
        buffers.push_message(message);
        buffers
    }

    /// Returns the last buffer, for appending a few bytes.
    pub fn tail(&mut self) -> &mut BytesMut {
        &mut self.tail
    }

    /// Appends the fields of a protobuf message.
    pub fn push_message(&mut self, message: &impl Message) {
        self.tail.reserve(message.encoded_len());
        // The buffer grows as needed, so encoding cannot fail.
        let _ = message.encode(&mut self.tail);
    }

    /// Appends a piece, and copies it only if it is small.
    pub fn push(&mut self, piece: Bytes) {
        if piece.len() < MIN_SHARED_BYTES {
            return self.tail.extend_from_slice(&piece);
        }
        self.sealed_bytes += self.tail.len() + piece.len();
        if !self.tail.is_empty() {
            self.sealed.push_back(self.tail.split().freeze());
        }
        self.sealed.push_back(piece);
    }

    /// Returns the buffers in order.
    pub fn into_pieces(self) -> impl Iterator<Item = Bytes> {
        self.sealed.into_iter().chain([self.tail.freeze()])
    }
}

impl Extend<Bytes> for Buffers {
    fn extend<I: IntoIterator<Item = Bytes>>(&mut self, pieces: I) {
        pieces.into_iter().for_each(|piece| self.push(piece));
    }
}

impl FromIterator<Bytes> for Buffers {
    fn from_iter<I: IntoIterator<Item = Bytes>>(pieces: I) -> Buffers {
        let mut buffers = Buffers::default();
        buffers.extend(pieces);
        buffers
    }
}

impl Buf for Buffers {
    fn remaining(&self) -> usize {
        self.sealed_bytes + self.tail.len()
    }

    fn chunk(&self) -> &[u8] {
        self.sealed.front().map_or(&self.tail[..], |first| &first[..])
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let tail = Some(&self.tail[..]).filter(|tail| !tail.is_empty());
        let chunks = self.sealed.iter().map(|buffer| &buffer[..]).chain(tail);
        let mut count = 0;
        for (slice, chunk) in slices.iter_mut().zip(chunks) {
            *slice = IoSlice::new(chunk);
            count += 1;
        }
        count
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(first) = self.sealed.front_mut() {
            let step = count.min(first.len());
            self.sealed_bytes -= step;
            count -= step;
            if step < first.len() {
                return first.advance(step);
            }
            self.sealed.pop_front();
        }
        self.tail.advance(count);
    }
}
