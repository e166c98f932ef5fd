//! The queue of push messages that one client has yet to receive: Pub/Sub messages, invalidations and MONITOR lines.
//!
//! Any task may add to the queue, and the connection's task empties it. The queue holds references into [logs](log) that
//! clients share. The connection copies only a small piece at a time to its output, so a client that stops reading does not get
//! its own copy of what is queued for it.

mod log;
#[cfg(test)]
mod tests;

pub(crate) use log::{CHUNK_BYTES, Log, SharedMemory, Span};

use crate::connection::buffers;
use predis_engine::ReplyBuffer;
use predis_resp::{LONG_BYTES, Protocol, Reply};
use predis_shard::LargeString;
use std::collections::VecDeque;

/// The size up to which the output buffer is filled with pushes before it is written.
const PIECE_BYTES: usize = 64 * 1024;

/// The capacity that an empty queue keeps, in spans.
const RETAINED_SPANS: usize = 8;

/// The push messages that are queued for one client.
#[derive(Default)]
pub(crate) struct PushQueue {
    spans: VecDeque<Span>,
    /// The messages that only this client receives.
    own_log: Log,
    size_bytes: usize,
    /// The part of `size_bytes` that is in shared chunks.
    shared_bytes: usize,
    /// The bytes at the front that remain of the current delivery. It ends at the end of a message, so no reply may be written
    /// before it is complete.
    delivering_bytes: usize,
}

/// The memory that one client's queued pushes take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PushMemory {
    /// What the client has to itself.
    pub(crate) own_bytes: u64,
    /// The messages that other clients may refer to as well.
    pub(crate) shared_bytes: u64,
}

impl PushQueue {
    /// Queues a message that only this client receives.
    pub(crate) fn push_reply(&mut self, message: &Reply, protocol: Protocol) {
        let span = self.own_log.append(None, |out| message.encode(protocol, out));
        self.push_spans(&[span]);
    }

    /// Queues an encoded message, which consists of `spans`.
    pub(crate) fn push_spans(&mut self, spans: &[Span]) {
        for span in spans {
            self.size_bytes += span.len();
            self.shared_bytes += if span.is_shared() { span.len() } else { 0 };
            if !self.spans.back_mut().is_some_and(|last| last.try_extend(span)) {
                self.spans.push_back(span.clone());
            }
        }
    }

    /// Returns the encoded size of all queued messages.
    pub(crate) fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    /// Returns the encoded size of the messages that the connection has not begun to deliver.
    pub(crate) fn waiting_bytes(&self) -> usize {
        self.size_bytes - self.delivering_bytes
    }

    pub(crate) fn memory(&self) -> PushMemory {
        let own_bytes = self.size_bytes - self.shared_bytes + self.spans.len() * size_of::<Span>();
        PushMemory { own_bytes: own_bytes as u64, shared_bytes: self.shared_bytes as u64 }
    }

    /// Returns true if the client may have received only a part of a message so far.
    pub(crate) fn is_delivering(&self) -> bool {
        self.delivering_bytes > 0
    }

    /// Moves the next piece of the current delivery to `output`. If there is none, begins the delivery of all that is queued.
    /// Returns true if the delivery is incomplete: the caller must then write `output` and call this again.
    pub(crate) fn take_piece(&mut self, output: &mut ReplyBuffer) -> bool {
        if !self.is_delivering() {
            self.delivering_bytes = self.size_bytes;
        }
        if self.is_delivering() && output.bytes.capacity() == 0 {
            output.bytes = buffers::acquire();
        }
        let mut referenced_bytes = 0;
        while self.delivering_bytes > 0
            && output.bytes.len() < PIECE_BYTES
            && let Some(span) = self.spans.front_mut()
        {
            let span_bytes = span.len();
            let len = match span.large_payload() {
                Some(_) if referenced_bytes >= LONG_BYTES => break,
                Some(bytes) => {
                    output.long.push(LargeString { at: output.bytes.len(), bytes });
                    referenced_bytes += span_bytes;
                    span_bytes
                }
                None => {
                    let len = span_bytes.min(self.delivering_bytes).min(PIECE_BYTES - output.bytes.len());
                    span.copy_front(len, &mut output.bytes);
                    len
                }
            };
            self.size_bytes -= len;
            self.delivering_bytes -= len;
            self.shared_bytes -= if span.is_shared() { len } else { 0 };
            if len == span_bytes {
                self.spans.pop_front();
            }
        }
        if self.spans.is_empty() {
            self.spans.shrink_to(RETAINED_SPANS);
        }
        self.is_delivering()
    }
}
