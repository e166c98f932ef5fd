//! The memory of push messages. A message is encoded once, and every client that receives it refers to that copy.
//!
//! ```text
//! log of a channel    [ m1 m2 m3 ]  [ m4 m5      chunks, each freed when no client needs it any more
//! a slow subscriber      '------'     '---'      one span for each chunk, however many messages it has
//! a fast subscriber                      ''
//! ```

use bytes::{Bytes, BytesMut};
use predis_resp::LONG_BYTES;
use predis_types::lock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

/// A log begins a new chunk once its last one has reached this size.
pub(crate) const CHUNK_BYTES: usize = 16 * 1024;

/// Counts the bytes of the messages that a node's clients share. Each message counts once.
#[derive(Clone, Default)]
pub(crate) struct SharedMemory(Arc<AtomicU64>);

impl SharedMemory {
    /// Returns the size of the shared messages that some client has not received yet.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.0.load(Relaxed)
    }

    fn charge(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Relaxed);
    }
}

/// A piece of memory to which spans refer.
struct Chunk {
    contents: Contents,
    /// Where the chunk is counted, or `None` if it belongs to one client, which counts it.
    memory: Option<SharedMemory>,
}

enum Contents {
    /// Consecutive encoded messages. More may be appended while clients read the earlier ones.
    Messages(Mutex<BytesMut>),
    /// The payload of one message.
    Payload(Bytes),
}

impl Drop for Chunk {
    fn drop(&mut self) {
        let len = match &self.contents {
            Contents::Messages(messages) => lock(messages).len(),
            Contents::Payload(payload) => payload.len(),
        };
        if let Some(SharedMemory(used_bytes)) = &self.memory {
            used_bytes.fetch_sub(len as u64, Relaxed);
        }
    }
}

/// Encoded messages for one audience, such as the RESP3 subscribers of one channel.
///
/// A log does not keep its chunks alive, so it takes no memory once its messages are delivered.
#[derive(Default)]
pub(crate) struct Log {
    last: Weak<Chunk>,
}

impl Log {
    /// Returns false if the log is equivalent to a new one.
    pub(crate) fn has_open_chunk(&self) -> bool {
        self.last.strong_count() > 0
    }

    /// Appends what `encode` writes, and returns the span of it. `memory` is `None` for the log of a single client, and must be
    /// the same in every call.
    pub(crate) fn append(
        &mut self,
        memory: Option<&SharedMemory>,
        encode: impl FnOnce(&mut BytesMut),
    ) -> Span {
        let chunk = self.last.upgrade().unwrap_or_else(|| {
            let chunk =
                Arc::new(Chunk { contents: Contents::Messages(Mutex::default()), memory: memory.cloned() });
            self.last = Arc::downgrade(&chunk);
            chunk
        });
        let Contents::Messages(messages) = &chunk.contents else {
            unreachable!("a log has no payload chunks")
        };
        let mut messages = lock(messages);
        let start = messages.len();
        encode(&mut messages);
        let end = messages.len();
        if end >= CHUNK_BYTES {
            self.last = Weak::new();
            // The chunk is complete. Growing by doubling may have left half of its allocation unused.
            if messages.capacity() > end + end / 8 {
                *messages = BytesMut::from(&messages[..]);
            }
        }
        drop(messages);
        if let Some(memory) = &chunk.memory {
            memory.charge(end - start);
        }
        Span { chunk, start, end }
    }
}

/// A reference to encoded bytes that a client has yet to receive.
#[derive(Clone)]
pub(crate) struct Span {
    chunk: Arc<Chunk>,
    start: usize,
    end: usize,
}

impl Span {
    /// Returns a span of a message's payload, which messages with different headers can share.
    pub(crate) fn of_payload(payload: &Bytes, memory: &SharedMemory) -> Span {
        // A smaller payload may be a slice of a large receive buffer, which it must not keep alive.
        let payload =
            if payload.len() < LONG_BYTES { Bytes::copy_from_slice(payload) } else { payload.clone() };
        let end = payload.len();
        memory.charge(end);
        let chunk = Chunk { contents: Contents::Payload(payload), memory: Some(memory.clone()) };
        Span { chunk: Arc::new(chunk), start: 0, end }
    }

    pub(super) fn len(&self) -> usize {
        self.end - self.start
    }

    /// Returns true if the bytes are counted in a [`SharedMemory`].
    pub(super) fn is_shared(&self) -> bool {
        self.chunk.memory.is_some()
    }

    /// Extends this span by `next` and returns true, if `next` directly follows it in the same chunk.
    pub(super) fn try_extend(&mut self, next: &Span) -> bool {
        let is_adjacent = Arc::ptr_eq(&self.chunk, &next.chunk) && self.end == next.start;
        if is_adjacent {
            self.end = next.end;
        }
        is_adjacent
    }

    /// Returns the bytes if they are a payload that is large enough to be written without a copy.
    pub(super) fn large_payload(&self) -> Option<Bytes> {
        match &self.chunk.contents {
            Contents::Payload(payload) if self.len() >= CHUNK_BYTES => {
                Some(payload.slice(self.start..self.end))
            }
            _ => None,
        }
    }

    /// Moves the first `len` bytes of the span to the end of `out`.
    pub(super) fn copy_front(&mut self, len: usize, out: &mut BytesMut) {
        let range = self.start..self.start + len;
        self.start = range.end;
        match &self.chunk.contents {
            Contents::Messages(messages) => out.extend_from_slice(&lock(messages)[range]),
            Contents::Payload(payload) => out.extend_from_slice(&payload[range]),
        }
    }
}
