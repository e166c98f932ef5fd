//! How much memory a connection's buffers take. The connection's task records it; CLIENT LIST and the limits on clients read it.

use super::Session;
use crate::clients::pushes::{CHUNK_BYTES, PushMemory};
use predis_shard::LargeString;
use predis_types::lock;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The sizes of a connection's buffers, as of its last read or write.
#[derive(Debug, Default)]
pub struct BufferUsage {
    /// The bytes that were read but not yet executed, without `arguments`.
    pub query: AtomicU64,
    /// The unused capacity of the read buffer, in bytes.
    pub(crate) query_free: AtomicU64,
    /// The bytes of the current request's arguments that were moved out of the read buffer.
    pub(crate) arguments: AtomicU64,
    /// The bytes of the commands that are queued for EXEC.
    pub(crate) transaction: AtomicU64,
    /// The bytes of replies that the socket has not accepted yet.
    pub output: AtomicU64,
    /// The strings within `output` that other connections may be writing too.
    shared_strings: Mutex<Vec<SharedString>>,
}

/// Identifies a value or a payload that is written without a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SharedString {
    address: usize,
    pub(crate) size_bytes: u64,
}

impl BufferUsage {
    /// Records which strings the output refers to. Small ones are left out, and so count for every client that refers to them.
    pub(crate) fn set_shared_strings(&self, strings: &[LargeString]) {
        let identify = |LargeString { bytes, .. }: &LargeString| {
            let string = SharedString { address: bytes.as_ptr().addr(), size_bytes: bytes.len() as u64 };
            (bytes.len() >= CHUNK_BYTES).then_some(string)
        };
        *lock(&self.shared_strings) = strings.iter().filter_map(identify).collect();
    }

    /// Returns the strings that [`BufferUsage::set_shared_strings`] has recorded.
    pub(crate) fn shared_strings(&self) -> Vec<SharedString> {
        lock(&self.shared_strings).clone()
    }
}

/// The memory that a client holds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientMemory {
    /// Its requests, replies and own pushes, including the [`SharedString`]s of its replies.
    pub(crate) buffer_bytes: u64,
    /// Its queued messages, which other clients may share.
    pub(crate) message_bytes: u64,
}

impl ClientMemory {
    /// Returns what the client would take if it shared nothing.
    pub(crate) fn total_bytes(self) -> u64 {
        self.buffer_bytes + self.message_bytes
    }
}

impl Session {
    /// Returns the memory that the client holds.
    pub(crate) fn memory(&self) -> ClientMemory {
        let BufferUsage { query, arguments, transaction, output, .. } = &self.buffered;
        let buffers: u64 =
            [query, arguments, transaction, output].iter().map(|bytes| bytes.load(Relaxed)).sum();
        let pushes = if self.has_ever_pushed.load(Relaxed) {
            lock(&self.pushes).memory()
        } else {
            PushMemory::default()
        };
        ClientMemory { buffer_bytes: buffers + pushes.own_bytes, message_bytes: pushes.shared_bytes }
    }
}
