//! What replicas are told and answer, between protocol buffers and the domain's types.

use bytes::Bytes;
use predis_changes::Changes;
use predis_engine::{Page, PartitionUpdate, ReplicaReply};
use predis_proto::replica as wire;
use predis_replica::{Ack, Cursor, Entries, EpochEnd, PageHead, Part, Row, Run};
use predis_types::{Epoch, Incarnation, NodeId, PartitionId, Replica, Sequence, TenantId};
use prost::Message;

pub(super) fn life(life: Replica) -> wire::Life {
    wire::Life { node_id: life.node.0, incarnation: life.incarnation.0 }
}

pub(super) fn life_of(life: &wire::Life) -> Replica {
    Replica { node: NodeId(life.node_id), incarnation: Incarnation(life.incarnation) }
}

/// Each an encoded [`wire::Part`], all in one piece of memory: most of them are small.
pub(super) fn parts(told: Vec<PartitionUpdate>) -> Vec<Bytes> {
    let parts: Vec<(wire::Part, Changes)> = told.into_iter().map(part).collect();
    let lens: Vec<usize> =
        parts.iter().map(|(head, changes)| head.encoded_len() + changes.size_bytes()).collect();
    let mut all = Vec::with_capacity(lens.iter().sum());
    for (head, changes) in parts {
        // There is room for all of it.
        let _ = head.encode(&mut all);
        changes.put_into(&mut all);
    }
    let mut all = Bytes::from(all);
    lens.into_iter().map(|len| all.split_to(len)).collect()
}

/// One encoded part in pieces: its long values are not copied.
pub(super) fn long_part(told: PartitionUpdate) -> Vec<Bytes> {
    let (head, changes) = part(told);
    [head.encode_to_vec().into()].into_iter().chain(changes.into_pieces()).collect()
}

/// A part without its entries, and these.
fn part(told: PartitionUpdate) -> (wire::Part, Changes) {
    let PartitionUpdate {
        partition,
        part,
        page,
        primary_was_serving: vouched,
        is_heartbeat: _,
        bytes_by_tenant: sizes,
    } = told;
    let runs = part.entries.runs().iter().map(|run| wire::Run { epoch: run.epoch.0, count: run.count });
    let page = part.page.zip(page).map(|(head, page)| wire::Page {
        copy: head.copy,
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
        vouched,
        history: part
            .history
            .iter()
            .map(|end| wire::EpochEnd { epoch: end.epoch.0, last: end.last.0 })
            .collect(),
        sizes: sizes
            .into_iter()
            .map(|(tenant, bytes)| wire::TenantSize { tenant: tenant.0, bytes })
            .collect(),
    };
    (head, part.entries.into_row())
}

/// `None` when it is no part: damaged, of a partition that cannot be, or with entries of which it is not said where they are
/// from.
pub(super) fn part_of(part: &Bytes) -> Option<PartitionUpdate> {
    let (changes, rest) = Changes::take_out(part)?;
    let part = wire::Part::decode(rest).ok()?;
    let partition = PartitionId(u16::try_from(part.partition).ok()?);
    let vouched = part.vouched;
    let sizes = part.sizes.iter().map(|size| (TenantId(size.tenant), size.bytes)).collect();
    let runs = part.runs.iter().map(|run| Run { epoch: Epoch(run.epoch), count: run.count });
    let entries = Entries::new(runs, changes)?;
    let cursor = |tenant, position| Cursor { tenant: TenantId(tenant), position };
    let (head, page) = match part.page {
        None => (None, None),
        Some(page) => {
            let (copy, index, at) = (page.copy, page.index, Sequence(page.at));
            let head = PageHead { copy, index, at, from: cursor(page.tenant, page.position) };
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
    Some(PartitionUpdate {
        partition,
        part,
        page,
        primary_was_serving: vouched,
        is_heartbeat: false,
        bytes_by_tenant: sizes,
    })
}

pub(super) fn ack(partition: PartitionId, heard: ReplicaReply) -> wire::Ack {
    let partition = u32::from(partition.0);
    match heard {
        ReplicaReply::OtherEpoch(epoch) => {
            wire::Ack { partition, other_epoch: Some(epoch.0), ..wire::Ack::default() }
        }
        ReplicaReply::DiskBusy => {
            wire::Ack { partition, other_epoch: Some(0), disk_busy: true, ..wire::Ack::default() }
        }
        ReplicaReply::OutOfMemory => wire::Ack { partition, no_room: true, ..wire::Ack::default() },
        ReplicaReply::Ack(Ack { session, matched, copying }) => {
            let (copy, pages) = copying.unwrap_or_default();
            wire::Ack { partition, matched: matched.0, copy, pages, session, ..wire::Ack::default() }
        }
    }
}

pub(super) fn heard(ack: &wire::Ack) -> ReplicaReply {
    match ack.other_epoch {
        Some(_) if ack.disk_busy => ReplicaReply::DiskBusy,
        Some(epoch) => ReplicaReply::OtherEpoch(Epoch(epoch)),
        None if ack.no_room => ReplicaReply::OutOfMemory,
        None => {
            let copying = (ack.copy != 0).then_some((ack.copy, ack.pages));
            ReplicaReply::Ack(Ack { session: ack.session, matched: Sequence(ack.matched), copying })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(epoch: u64, count: u64) -> Run {
        Run { epoch: Epoch(epoch), count }
    }

    /// As a member of any version may have encoded it.
    fn plain(entries: &[&'static [u8]]) -> wire::Part {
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
    fn what_is_sent_is_what_is_received() {
        let from = Cursor { tenant: TenantId(3), position: 9 };
        let head = PageHead { copy: 4, index: 2, at: Sequence(8), from };
        let page = || Page { change: Bytes::from_static(b"page"), next: Some(from) };
        let received = || part_of(&plain(&[b"a", b"", b"c"]).encode_to_vec().into()).unwrap();
        let got = received();
        assert_eq!(got.part.entries.runs(), [run(5, 2), run(7, 1)]);
        let changes: Vec<Vec<u8>> = got.part.entries.row().iter().map(|change| change.to_vec()).collect();
        assert_eq!(changes, [&b"a"[..], b"", b"c"]);
        let sent = Part {
            session: 3,
            page: Some(head),
            history: vec![EpochEnd { epoch: Epoch(5), last: Sequence(6) }],
            ..got.part
        };
        let told = PartitionUpdate {
            part: sent.clone(),
            page: Some(page()),
            primary_was_serving: true,
            is_heartbeat: false,
            ..got
        };
        let encoded = parts(vec![told, received()]);
        let generated: Vec<_> =
            encoded.iter().map(|part| wire::Part::decode(part.clone()).unwrap()).collect();
        assert_eq!(generated[0].entries, plain(&[b"a", b"", b"c"]).entries);
        assert_eq!(generated[1..], [plain(&[b"a", b"", b"c"])]);
        let got = part_of(&encoded[0]).unwrap();
        assert_eq!((got.partition, got.part, got.primary_was_serving), (PartitionId(2), sent, true));
        let got = got.page.unwrap();
        assert_eq!((got.change, got.next), (page().change, page().next));
    }

    #[test]
    fn what_is_no_part_is_refused() {
        for entries in [&[&b"a"[..], b"b"][..], &[b"a", b"b", b"c", b"d"]] {
            assert!(part_of(&plain(entries).encode_to_vec().into()).is_none(), "runs say three");
        }
        let whole = plain(&[b"a", b"b", b"c"]).encode_to_vec();
        assert!(part_of(&Bytes::from(whole).slice(..20)).is_none());
    }

    #[test]
    fn answers_come_back() {
        for heard_before in [
            ReplicaReply::OtherEpoch(Epoch(3)),
            ReplicaReply::OutOfMemory,
            ReplicaReply::DiskBusy,
            ReplicaReply::Ack(Ack { session: 2, matched: Sequence(4), copying: None }),
            ReplicaReply::Ack(Ack { session: 1, matched: Sequence(0), copying: Some((1, 0)) }),
        ] {
            assert_eq!(heard(&ack(PartitionId(5), heard_before)), heard_before);
        }
    }
}
