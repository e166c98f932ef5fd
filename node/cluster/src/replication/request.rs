//! A message to a replica. Its changes are already in their wire format, and stay in the buffers that they have.

use super::wire;
use bytes::{Buf, Bytes};
use predis_engine::PartitionUpdate;
use predis_link::Buffers;
use predis_proto::replica::ReplicateRequest;
use predis_replica::EntryStore;
use prost::Message;

/// A [`ReplicateRequest`] that is ready to be sent.
#[derive(Default)]
pub(super) struct Request {
    /// The fields that have not been encoded yet.
    pub(super) head: ReplicateRequest,
    /// The encoded field `parts`.
    pub(super) parts: Buffers,
    /// Empty, or one more part as consecutive buffers. It has a large value, and may be sent ahead of the message.
    pub(super) long_part: Vec<Bytes>,
}

impl From<ReplicateRequest> for Request {
    fn from(head: ReplicateRequest) -> Request {
        Request { head, ..Request::default() }
    }
}

impl Request {
    /// Creates a message with one part for each update.
    pub(super) fn new(head: ReplicateRequest, mut updates: Vec<PartitionUpdate>) -> Request {
        // A large value fills its message, so only the last partition's update can contain one.
        let long_part = updates.pop_if(|last| last.part.entries.payloads().largest_bytes() > 0);
        let long_part = long_part.map(wire::encode_long_part).unwrap_or_default();
        Request { head, parts: wire::encode_parts(updates), long_part }
    }

    /// Returns the size of the parts.
    pub(super) fn size_bytes(&self) -> usize {
        self.parts.remaining() + self.long_part.iter().map(Bytes::len).sum::<usize>()
    }

    /// Returns the protobuf encoding of the whole message.
    pub(super) fn encode(self) -> Buffers {
        let Request { head, parts: mut buffers, long_part } = self;
        buffers.push_message(&head);
        if !long_part.is_empty() {
            wire::begin_part(long_part.iter().map(Bytes::len).sum(), &mut buffers);
            buffers.extend(long_part);
        }
        buffers
    }

    /// Returns the whole message for gRPC, which copies its parts.
    pub(super) fn into_message(self) -> ReplicateRequest {
        if self.size_bytes() == 0 {
            return self.head;
        }
        ReplicateRequest::decode(self.encode()).expect("a request decodes as it was encoded")
    }
}
