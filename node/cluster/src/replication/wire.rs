//! Converts replication messages between their protobuf form and the engine's types.

use bytes::{Buf, Bytes};
use predis_changes::Changes;
use predis_engine::{Page, PartitionUpdate, ReplicaReply};
use predis_link::Buffers;
use predis_proto::replica as wire;
use predis_replica::{Ack, Cursor, Entries, EntryStore, EpochEnd, PageHead, Part, Run};
use predis_types::{Epoch, Incarnation, NodeId, PartitionId, Replica, Sequence, TenantId};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len},
};

/// The protobuf field numbers of `ReplicateRequest.parts`, `ReplicateRequest.segment` and `Segment.data`.
const PARTS_FIELD: u32 = 5;
const SEGMENT_FIELD: u32 = 10;
const SEGMENT_DATA_FIELD: u32 = 4;

pub(super) fn encode_replica(replica: Replica) -> wire::Life {
    wire::Life { node_id: replica.node.0, incarnation: replica.incarnation.0 }
}

pub(super) fn decode_replica(replica: &wire::Life) -> Replica {
    Replica { node: NodeId(replica.node_id), incarnation: Incarnation(replica.incarnation) }
}

/// Encodes the field `parts` of a request, with one [`wire::Part`] for each update. Only small changes are copied.
pub(super) fn encode_parts(updates: Vec<PartitionUpdate>) -> Buffers {
    let mut parts = Buffers::default();
    for (head, changes) in updates.into_iter().map(split_update) {
        begin_field(PARTS_FIELD, head.encoded_len() + changes.size_bytes(), &mut parts);
        parts.push_message(&head);
        parts.extend(changes.into_pieces());
    }
    parts
}

/// Encodes the field `segment` of a request, without copying `data`.
pub(super) fn encode_segment(head: &wire::Segment, data: Buffers) -> Buffers {
    let data_bytes = data.remaining();
    let data_field_bytes = key_len(SEGMENT_DATA_FIELD) + encoded_len_varint(data_bytes as u64) + data_bytes;
    let mut segment = Buffers::default();
    begin_field(SEGMENT_FIELD, head.encoded_len() + data_field_bytes, &mut segment);
    segment.push_message(head);
    begin_field(SEGMENT_DATA_FIELD, data_bytes, &mut segment);
    segment.extend(data.into_pieces());
    segment
}

/// Appends what precedes the `size_bytes` of a length-delimited field.
fn begin_field(number: u32, size_bytes: usize, output: &mut Buffers) {
    encode_key(number, WireType::LengthDelimited, output.tail());
    encode_varint(size_bytes as u64, output.tail());
}

/// Splits an update into a protobuf part without entries, and the entries, which are already encoded.
fn split_update(update: PartitionUpdate) -> (wire::Part, Changes) {
    let PartitionUpdate { partition, part, page, primary_was_serving, is_heartbeat: _, bytes_by_tenant } =
        update;
    let runs = part.entries.runs().iter().map(|run| wire::Run { epoch: run.epoch.0, count: run.count });
    let page = part.page.zip(page).map(|(head, page)| wire::Page {
        copy: head.sync_id,
        index: head.index,
        at: head.at.0,
        tenant: head.from.tenant.0,
        position: head.from.position,
        change: page.change,
        next: page.next.map(|next| wire::Place { tenant: next.tenant.0, position: next.position }),
    });
    let head = wire::Part {
        partition: u32::from(partition.0),
        epoch: part.epoch.0,
        first: part.first.0,
        runs: runs.collect(),
        entries: Vec::new(),
        committed: part.committed.0,
        last: part.last.0,
        page,
        session: part.session,
        vouched: primary_was_serving,
        history: part
            .history
            .iter()
            .map(|end| wire::EpochEnd { epoch: end.epoch.0, last: end.last.0 })
            .collect(),
        sizes: bytes_by_tenant
            .into_iter()
            .map(|(tenant, bytes)| wire::TenantSize { tenant: tenant.0, bytes })
            .collect(),
    };
    (head, part.entries.into_payloads())
}

/// Decodes one partition's update. Returns `None` if it is malformed, its partition id is out of range, or its run-length encoded
/// epochs do not match its entries.
pub(super) fn decode_part(part: &Bytes) -> Option<PartitionUpdate> {
    let (changes, rest) = Changes::extract(part)?;
    let part = wire::Part::decode(rest).ok()?;
    let partition = PartitionId(u16::try_from(part.partition).ok()?);
    let primary_was_serving = part.vouched;
    let bytes_by_tenant = part.sizes.iter().map(|size| (TenantId(size.tenant), size.bytes)).collect();
    let runs = part.runs.iter().map(|run| Run { epoch: Epoch(run.epoch), count: run.count });
    let entries = Entries::new(runs, changes)?;
    let cursor = |tenant, position| Cursor { tenant: TenantId(tenant), position };
    let (head, page) = match part.page {
        None => (None, None),
        Some(page) => {
            let from = cursor(page.tenant, page.position);
            let head = PageHead { sync_id: page.copy, index: page.index, at: Sequence(page.at), from };
            let next = page.next.map(|next| cursor(next.tenant, next.position));
            (Some(head), Some(Page { change: page.change, next }))
        }
    };
    let part = Part {
        epoch: Epoch(part.epoch),
        session: part.session,
        first: Sequence(part.first),
        entries,
        committed: Sequence(part.committed),
        last: Sequence(part.last),
        page: head,
        history: part
            .history
            .iter()
            .map(|end| EpochEnd { epoch: Epoch(end.epoch), last: Sequence(end.last) })
            .collect(),
    };
    Some(PartitionUpdate { partition, part, page, primary_was_serving, is_heartbeat: false, bytes_by_tenant })
}

pub(super) fn encode_ack(partition: PartitionId, reply: ReplicaReply) -> wire::Ack {
    let partition = u32::from(partition.0);
    match reply {
        ReplicaReply::OtherEpoch(epoch) => {
            wire::Ack { partition, other_epoch: Some(epoch.0), ..wire::Ack::default() }
        }
        ReplicaReply::DiskBusy => {
            wire::Ack { partition, other_epoch: Some(0), disk_busy: true, ..wire::Ack::default() }
        }
        ReplicaReply::OutOfMemory => wire::Ack { partition, no_room: true, ..wire::Ack::default() },
        ReplicaReply::Ack(Ack { session, matched, full_sync: copying }) => {
            let (copy, pages) = copying.unwrap_or_default();
            wire::Ack { partition, matched: matched.0, copy, pages, session, ..wire::Ack::default() }
        }
    }
}

pub(super) fn decode_ack(ack: &wire::Ack) -> ReplicaReply {
    match ack.other_epoch {
        Some(_) if ack.disk_busy => ReplicaReply::DiskBusy,
        Some(epoch) => ReplicaReply::OtherEpoch(Epoch(epoch)),
        None if ack.no_room => ReplicaReply::OutOfMemory,
        None => {
            let copying = (ack.copy != 0).then_some((ack.copy, ack.pages));
            ReplicaReply::Ack(Ack {
                session: ack.session,
                matched: Sequence(ack.matched),
                full_sync: copying,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(epoch: u64, count: u64) -> Run {
        Run { epoch: Epoch(epoch), count }
    }

    /// Builds a part with the generated protobuf type, as a member of any release may send it.
    fn generated_part(entries: &[&'static [u8]]) -> wire::Part {
        let entries = entries.iter().map(|entry| Bytes::from_static(entry)).collect();
        let runs = vec![wire::Run { epoch: 5, count: 2 }, wire::Run { epoch: 7, count: 1 }];
        wire::Part {
            partition: 2,
            epoch: 7,
            first: 5,
            runs,
            entries,
            committed: 6,
            last: 8,
            ..Default::default()
        }
    }

    #[test]
    fn parts_survive_a_round_trip() {
        let from = Cursor { tenant: TenantId(3), position: 9 };
        let head = PageHead { sync_id: 4, index: 2, at: Sequence(8), from };
        let page = || Page { change: Bytes::from_static(b"page"), next: Some(from) };
        let received = || decode_part(&generated_part(&[b"a", b"", b"c"]).encode_to_vec().into()).unwrap();
        let decoded = received();
        assert_eq!(decoded.part.entries.runs(), [run(5, 2), run(7, 1)]);
        let changes: Vec<Vec<u8>> =
            decoded.part.entries.payloads().iter().map(|change| change.to_bytes().to_vec()).collect();
        assert_eq!(changes, [&b"a"[..], b"", b"c"]);
        let sent = Part {
            session: 3,
            page: Some(head),
            history: vec![EpochEnd { epoch: Epoch(5), last: Sequence(6) }],
            ..decoded.part
        };
        let update = PartitionUpdate {
            part: sent.clone(),
            page: Some(page()),
            primary_was_serving: true,
            is_heartbeat: false,
            ..decoded
        };
        let encoded = wire::ReplicateRequest::decode(encode_parts(vec![update, received()])).unwrap().parts;
        let generated: Vec<_> =
            encoded.iter().map(|part| wire::Part::decode(part.clone()).unwrap()).collect();
        assert_eq!(generated[0].entries, generated_part(&[b"a", b"", b"c"]).entries);
        assert_eq!(generated[1..], [generated_part(&[b"a", b"", b"c"])]);
        let decoded = decode_part(&encoded[0]).unwrap();
        assert_eq!(
            (decoded.partition, decoded.part, decoded.primary_was_serving),
            (PartitionId(2), sent, true)
        );
        let decoded = decoded.page.unwrap();
        assert_eq!((decoded.change, decoded.next), (page().change, page().next));
    }

    #[test]
    fn malformed_parts_are_rejected() {
        for entries in [&[&b"a"[..], b"b"][..], &[b"a", b"b", b"c", b"d"]] {
            assert!(decode_part(&generated_part(entries).encode_to_vec().into()).is_none(), "runs say three");
        }
        let whole = generated_part(&[b"a", b"b", b"c"]).encode_to_vec();
        assert!(decode_part(&Bytes::from(whole).slice(..20)).is_none());
    }

    #[test]
    fn acks_survive_a_round_trip() {
        for reply in [
            ReplicaReply::OtherEpoch(Epoch(3)),
            ReplicaReply::OutOfMemory,
            ReplicaReply::DiskBusy,
            ReplicaReply::Ack(Ack { session: 2, matched: Sequence(4), full_sync: None }),
            ReplicaReply::Ack(Ack { session: 1, matched: Sequence(0), full_sync: Some((1, 0)) }),
        ] {
            assert_eq!(decode_ack(&encode_ack(PartitionId(5), reply)), reply);
        }
    }
}
