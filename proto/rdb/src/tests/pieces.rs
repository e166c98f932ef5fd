//! Reading in pieces gives the same data as reading at once.

use super::{body, records, samples::*};
use crate::{format::mark, payload::seal, split::element_count, *};
use predis_types::{Rng, SplitMix64};

/// Appends a piece to the pieces before it.
fn join(whole: &mut Object, piece: Object) {
    match (whole, piece) {
        (Object::List(all), Object::List(more)) | (Object::Set(all), Object::Set(more)) => all.extend(more),
        (Object::SortedSet(all), Object::SortedSet(more)) => all.extend(more),
        (Object::Hash(all), Object::Hash(more)) => all.extend(more),
        (Object::Stream(all), Object::Stream(more)) => {
            (all.last_id, all.max_deleted_id, all.entries_added) =
                (more.last_id, more.max_deleted_id, more.entries_added);
            all.entries.extend(more.entries);
            for group in more.groups {
                let Some(known) = all.groups.last_mut().filter(|known| known.name == group.name) else {
                    all.groups.push(group);
                    continue;
                };
                for consumer in group.consumers {
                    match known.consumers.last_mut().filter(|known| known.name == consumer.name) {
                        Some(known) => known.pending.extend(consumer.pending),
                        None => known.consumers.push(consumer),
                    }
                }
            }
        }
        other => panic!("pieces of different types: {other:?}"),
    }
}

/// Reads a payload in pieces, checks each of them, and returns the joined object with the number of pieces.
fn joined(payload: &[u8], size: PieceSize) -> Result<(Object, usize), Error> {
    let mut pieces = Vec::new();
    undump_pieces(payload, size, |object, piece| pieces.push((object, piece)))?;
    let count = pieces.len();
    let mut whole: Option<Object> = None;
    for (object, piece) in pieces {
        assert_eq!(undump(&dump(&object)).as_ref(), Ok(&object));
        let offset = whole.as_ref().map_or(0, element_count) as u64;
        assert!(piece.map_or(count == 1, |piece| piece.offset == offset));
        match &mut whole {
            Some(whole) => join(whole, object),
            None => whole = Some(object),
        }
    }
    Ok((whole.unwrap(), count))
}

const SINGLE: PieceSize = PieceSize { elements: 1, bytes: usize::MAX };

fn numbers(count: usize) -> impl Iterator<Item = Vec<u8>> {
    (0..count).map(|number| format!("{number:010}").into_bytes())
}

#[test]
fn every_encoding_is_read_in_pieces() {
    for payload in [LISTS, SETS, SORTED, HASHES, EXPIRING, STREAMS, NEWER, PLAIN].concat() {
        assert_eq!(joined(payload, SINGLE).map(|(object, _)| object), undump(payload));
    }
}

#[test]
fn a_piece_ends_at_its_count_or_its_size() {
    let list = Object::List(numbers(100).collect());
    for (size, count) in
        [(PieceSize { elements: 30, bytes: 1000 }, 4), (PieceSize { elements: 30, bytes: 100 }, 10)]
    {
        assert_eq!(joined(&dump(&list), size), Ok((list.clone(), count)));
    }
    assert_eq!(joined(&dump(&list), PieceSize { elements: 100, bytes: 1000 }), Ok((list, 1)));
}

#[test]
fn a_stream_of_an_old_encoding_keeps_its_counters_and_pending_entries() {
    let consumer = |name: &str, ids: std::ops::Range<u128>| Consumer {
        name: name.into(),
        seen_ms: 7,
        active_ms: Some(7),
        pending: ids.map(|id| Pending { id, delivered_ms: 7, deliveries: 1 }).collect(),
    };
    let group = |name: &str, last_id, entries_read, consumers| Group {
        name: name.into(),
        last_id,
        entries_read,
        consumers,
    };
    let stream = Object::Stream(Stream {
        entries: (1..).zip(numbers(1000)).map(|(id, value)| (id, vec!["f".into(), value])).collect(),
        last_id: 1000,
        max_deleted_id: 0,
        entries_added: 1000,
        groups: vec![
            group(
                "done",
                1000,
                Some(1000),
                vec![consumer("a", 1..451), consumer("idle", 0..0), consumer("b", 451..700)],
            ),
            group("first", 1, Some(1), Vec::new()),
            group("middle", 950, None, vec![consumer("a", 1..2)]),
        ],
    });
    assert_eq!(dump(&stream)[0], crate::format::kind::STREAM);
    assert_eq!(joined(&dump(&stream), PieceSize { elements: 150, bytes: usize::MAX }), Ok((stream, 11)));
}

#[test]
fn a_hash_announces_field_expiry_with_its_first_piece() {
    let field = |name, expire_at_ms| HashField { name, value: Vec::new(), expire_at_ms };
    for expire_at_ms in [None, Some(5)] {
        let fields = numbers(9).map(|name| field(name, None)).chain([field("last".into(), expire_at_ms)]);
        undump_pieces(&dump(&Object::Hash(fields.collect())), SINGLE, |_, piece| {
            assert_eq!(piece.unwrap().has_field_expiry, expire_at_ms.is_some());
        })
        .unwrap();
    }
}

#[test]
fn a_file_repeats_the_key_with_each_piece_and_then_goes_on() {
    let list = dump(&Object::List(numbers(3).collect()));
    let expiry = [&[mark::EXPIRY_MS][..], &9_u64.to_le_bytes()].concat();
    let file =
        [b"REDIS0009", &expiry[..], &list[..1], b"\x01q", &body(&list)[1..], b"\x00\x01k\x01v\xff", &[0; 8]]
            .concat();
    let found: Vec<_> = Reader::open(&file[..]).unwrap().in_pieces(SINGLE).collect::<Result<_, _>>().unwrap();
    let summary = found.iter().map(|record| match record {
        Record::Entry(entry) => (entry.key[0], entry.expire_at_ms, entry.piece.map(|piece| piece.offset)),
        other => panic!("{other:?}"),
    });
    assert!(summary.eq([
        (b'q', Some(9), Some(0)),
        (b'q', Some(9), Some(1)),
        (b'q', Some(9), Some(2)),
        (b'k', None, None)
    ]));
    for length in 9..file.len() {
        assert!(
            Reader::open(&file[..length]).unwrap().in_pieces(SINGLE).any(|record| record.is_err()),
            "{length}"
        );
    }
    for file in FILES {
        assert_eq!(
            Reader::open(*file).unwrap().in_pieces(SINGLE).collect::<Result<Vec<_>, _>>(),
            records(file)
        );
    }
}

#[test]
fn a_changed_payload_that_is_valid_gives_the_same_object_in_pieces() {
    let mut rng = SplitMix64::new(2);
    for payload in [LISTS, SETS, SORTED, HASHES, EXPIRING, STREAMS, NEWER, PLAIN].concat() {
        for _ in 0..200 {
            let mut changed = body(payload).to_vec();
            let at = rng.below(changed.len() as u64) as usize;
            changed[at] = rng.next_u64() as u8 >> rng.below(4);
            let changed = seal(changed, payload[payload.len() - 10].into());
            let in_pieces = joined(&changed, SINGLE).map(|(object, _)| object);
            if let Ok(object) = undump(&changed) {
                assert_eq!(in_pieces, Ok(object));
            }
        }
    }
}
