//! Cuts an encoded message into segments, and reassembles them.
//!
//! The replica keeps a partial message apart from the stream that carried it, so a transfer survives a broken connection.

use super::wire;
use bytes::Bytes;
use predis_link::Buffers;
use predis_proto::replica::{ReplicateRequest, Segment};
use predis_types::{Replica, limits::MAX_MESSAGE_BYTES, lock};
use prost::Message;
use std::{collections::BTreeMap, mem::take, sync::Mutex, time::Duration};
use tokio::time::Instant;
use tonic::Status;

/// How long a replica keeps a partial message without receiving a segment of it.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// The newest metadata version of the first release that accepts segments.
pub(super) const SEGMENTS_VERSION: u32 = 8;

/// An encoded message that is sent in segments.
pub(super) struct Transfer {
    id: u64,
    /// The encoded fields that accompany every segment.
    envelope: Bytes,
    buffers: Vec<Bytes>,
}

impl Transfer {
    pub(super) fn new(id: u64, envelope: &ReplicateRequest, message: Buffers) -> Transfer {
        Transfer { id, envelope: envelope.encode_to_vec().into(), buffers: message.into_pieces().collect() }
    }

    pub(super) fn total_bytes(&self) -> usize {
        self.buffers.iter().map(Bytes::len).sum()
    }

    /// Returns an encoded request with `size_bytes` of the message from `offset` on, or with all that are left. It shares them.
    pub(super) fn segment(&self, offset: usize, size_bytes: usize) -> Buffers {
        let mut data = Buffers::default();
        let mut start = 0;
        for buffer in &self.buffers {
            let within = |position: usize| position.saturating_sub(start).min(buffer.len());
            data.push(buffer.slice(within(offset)..within(offset + size_bytes)));
            start += buffer.len();
        }
        let head = Segment {
            transfer: self.id,
            offset: offset as u64,
            total_bytes: start as u64,
            data: Bytes::new(),
        };
        let mut request = wire::encode_segment(&head, data);
        request.push(self.envelope.clone());
        request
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

    /// Frees the partial messages whose primaries have stopped sending, or for which `is_live` is false.
    pub(crate) fn drop_abandoned(&self, is_live: impl Fn(Replica) -> bool) {
        lock(&self.0)
            .retain(|from, partial| partial.extended_at.elapsed() < ABANDONED_AFTER && is_live(*from));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::{Incarnation, NodeId};
    use tonic::Code;

    const FROM: Replica = Replica { node: NodeId(1), incarnation: Incarnation(1) };

    fn transfer(id: u64) -> Transfer {
        let parts = vec!["first".into(), vec![7; 5000].into()];
        let encoded = Bytes::from(ReplicateRequest { parts, ..Default::default() }.encode_to_vec());
        let envelope = ReplicateRequest { cluster: "ours".into(), ..Default::default() };
        Transfer::new(id, &envelope, [encoded.slice(..9), encoded.slice(9..)].into_iter().collect())
    }

    fn segment(id: u64, offset: usize, size_bytes: usize) -> Segment {
        let request = ReplicateRequest::decode(transfer(id).segment(offset, size_bytes)).unwrap();
        assert_eq!(request.cluster, "ours");
        request.segment.unwrap()
    }

    #[test]
    fn repeated_and_outdated_segments_do_no_harm() {
        let incoming = IncomingTransfers::default();
        assert_eq!(incoming.add(FROM, segment(2, 0, 10)).unwrap(), None);
        incoming.add(FROM, segment(1, 0, 4)).unwrap_err();
        assert_eq!(incoming.add(FROM, segment(2, 3, 2)).unwrap(), None);
        let message = incoming.add(FROM, segment(2, 5, 9000)).unwrap().unwrap();
        assert_eq!(message.parts, [&b"first"[..], &[7; 5000]]);
    }

    #[tokio::test(start_paused = true)]
    async fn gaps_wrong_lengths_and_abandoned_transfers_are_rejected() {
        let incoming = IncomingTransfers::default();
        incoming.add(FROM, segment(1, 0, 4)).unwrap();
        let second = segment(1, 4, 4);
        let code = |segment| incoming.add(FROM, segment).unwrap_err().code();
        assert_eq!(code(segment(1, 8, 4)), Code::NotFound);
        for total_bytes in [7, u64::MAX] {
            assert_eq!(code(Segment { total_bytes, ..second.clone() }), Code::InvalidArgument);
        }
        tokio::time::advance(ABANDONED_AFTER).await;
        incoming.drop_abandoned(|_| true);
        assert_eq!(code(second.clone()), Code::NotFound);
        incoming.add(FROM, segment(1, 0, 4)).unwrap();
        incoming.drop_abandoned(|from| from != FROM);
        assert_eq!(code(second), Code::NotFound);
    }
}
