//! Cuts an encoded message into segments, and reassembles them.
//!
//! The replica keeps a partial message apart from the stream that carried it, so a transfer survives a broken connection.

use crate::replication::request::Request;
use bytes::Bytes;
use predis_proto::replica::{ReplicateRequest, Segment};
use predis_types::{Replica, limits::MAX_MESSAGE_BYTES, lock};
use prost::Message;
use std::{collections::BTreeMap, mem::take, sync::Mutex, time::Duration};
use tokio::time::Instant;
use tonic::Status;

/// How long a replica keeps a partial message without receiving a segment of it.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// An encoded message on its way to a replica.
pub(super) struct Transfer {
    id: u64,
    /// The fields that accompany every segment.
    envelope: ReplicateRequest,
    buffers: Vec<Bytes>,
    pub(super) total_bytes: usize,
    pub(super) sent_bytes: usize,
    pub(super) acknowledged_bytes: usize,
}

impl Transfer {
    /// Encodes `request` without copying its parts.
    pub(super) fn new(id: u64, request: Request) -> Transfer {
        let ReplicateRequest { cluster, from, .. } = &request.head;
        let envelope = ReplicateRequest { cluster: cluster.clone(), from: *from, ..Default::default() };
        let buffers: Vec<Bytes> = request.encode().into_pieces().collect();
        let total_bytes = buffers.iter().map(Bytes::len).sum();
        Transfer { id, envelope, buffers, total_bytes, sent_bytes: 0, acknowledged_bytes: 0 }
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.total_bytes - self.sent_bytes
    }

    /// Returns a request with the next `size_bytes` of the message, or with all that are left.
    pub(super) fn next_segment(&mut self, size_bytes: usize) -> ReplicateRequest {
        let offset = self.sent_bytes as u64;
        let mut data: Vec<u8> = Vec::with_capacity(size_bytes);
        let mut skipped = self.sent_bytes;
        for buffer in &self.buffers {
            let rest = &buffer[skipped.min(buffer.len())..];
            skipped = skipped.saturating_sub(buffer.len());
            let len = rest.len().min(size_bytes - data.len());
            data.extend_from_slice(&rest[..len]);
        }
        self.sent_bytes += data.len();
        let segment =
            Segment { transfer: self.id, offset, total_bytes: self.total_bytes as u64, data: data.into() };
        ReplicateRequest { segment: Some(segment), ..self.envelope.clone() }
    }
}

struct PartialMessage {
    transfer: u64,
    bytes: Vec<u8>,
    extended_at: Instant,
}

/// The partial message of each primary.
#[derive(Default)]
pub(crate) struct IncomingTransfers(Mutex<BTreeMap<Replica, PartialMessage>>);

impl IncomingTransfers {
    /// Adds a segment, which may repeat bytes that have arrived before. Returns the message if it is now complete.
    pub(crate) fn add(&self, from: Replica, segment: Segment) -> Result<Option<ReplicateRequest>, Status> {
        let Segment { transfer, offset, total_bytes, data } = segment;
        let end = offset.saturating_add(data.len() as u64);
        if !(end..=MAX_MESSAGE_BYTES as u64).contains(&total_bytes) {
            return Err(Status::invalid_argument(format!(
                "segment.total_bytes: must be {end} to {MAX_MESSAGE_BYTES}, got {total_bytes}"
            )));
        }
        let mut partials = lock(&self.0);
        // A broken stream may still deliver old segments, which must not displace a newer transfer.
        if offset == 0 && partials.get(&from).is_none_or(|partial| partial.transfer < transfer) {
            let mut bytes: Vec<u8> = Vec::new();
            bytes
                .try_reserve_exact(total_bytes as usize)
                .map_err(|error| Status::resource_exhausted(error.to_string()))?;
            partials.insert(from, PartialMessage { transfer, bytes, extended_at: Instant::now() });
        }
        let partial = partials
            .get_mut(&from)
            .filter(|partial| partial.transfer == transfer && offset <= partial.bytes.len() as u64)
            .ok_or_else(|| Status::not_found("this node lacks the earlier segments of the message"))?;
        let repeated = (partial.bytes.len() - offset as usize).min(data.len());
        partial.bytes.extend_from_slice(&data[repeated..]);
        partial.extended_at = Instant::now();
        if end < total_bytes {
            return Ok(None);
        }
        let encoded = Bytes::from(take(&mut partial.bytes));
        partials.remove(&from);
        drop(partials);
        ReplicateRequest::decode(encoded)
            .map(Some)
            .map_err(|error| Status::invalid_argument(format!("segment.data: {error}")))
    }

    /// Frees the partial messages whose primaries have stopped sending.
    pub(crate) fn drop_abandoned(&self) {
        lock(&self.0).retain(|_, partial| partial.extended_at.elapsed() < ABANDONED_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Incarnation, NodeId};
    use tonic::Code;

    const FROM: Replica = Replica { node: NodeId(1), incarnation: Incarnation(1) };

    fn transfer(id: u64) -> Transfer {
        let request = ReplicateRequest { parts: vec!["first".into()], ..Default::default() };
        Transfer::new(id, Request { long_part: vec!["a long ".into(), "part".into()], ..request.into() })
    }

    fn next(transfer: &mut Transfer, size_bytes: usize) -> Segment {
        transfer.next_segment(size_bytes).segment.unwrap()
    }

    #[test]
    fn repeated_and_outdated_segments_do_no_harm() {
        let incoming = IncomingTransfers::default();
        let mut current = transfer(2);
        assert_eq!(incoming.add(FROM, next(&mut current, 10)).unwrap(), None);
        incoming.add(FROM, next(&mut transfer(1), 4)).unwrap_err();
        current.sent_bytes = 3;
        assert_eq!(incoming.add(FROM, next(&mut current, 2)).unwrap(), None);
        let message = incoming.add(FROM, next(&mut current, 100)).unwrap().unwrap();
        assert_eq!(message.parts, ["first", "a long part"]);
    }

    #[tokio::test(start_paused = true)]
    async fn gaps_wrong_lengths_and_abandoned_transfers_are_rejected() {
        let incoming = IncomingTransfers::default();
        let mut current = transfer(1);
        incoming.add(FROM, next(&mut current, 4)).unwrap();
        let second = next(&mut current, 4);
        let code = |segment| incoming.add(FROM, segment).unwrap_err().code();
        assert_eq!(code(next(&mut current, 4)), Code::NotFound);
        for total_bytes in [7, u64::MAX] {
            assert_eq!(code(Segment { total_bytes, ..second.clone() }), Code::InvalidArgument);
        }
        tokio::time::advance(ABANDONED_AFTER).await;
        incoming.drop_abandoned();
        assert_eq!(code(second), Code::NotFound);
    }
}
