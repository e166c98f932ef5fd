//! Real servers' bytes, round trips, and bytes that were tampered with.

mod indexes;
mod json;
mod pieces;
mod samples;

use crate::{payload::seal, *};
use predis_types::{Rng, SplitMix64};
use samples::*;

const LATER: u64 = 4_000_000_000_000;

fn words(text: &str) -> Vec<Vec<u8>> {
    text.split(' ').map(Vec::from).collect()
}

fn hash(expire_at_ms: Option<u64>) -> Object {
    Object::Hash(vec![
        HashField { name: "a".into(), value: "1".into(), expire_at_ms },
        HashField { name: "b".into(), value: "x".into(), expire_at_ms: None },
    ])
}

fn stream(payload: &[u8]) -> Stream {
    let Object::Stream(stream) = undump(payload).unwrap() else { panic!("no stream") };
    stream
}

fn body(payload: &[u8]) -> &[u8] {
    &payload[..payload.len() - 10]
}

fn records(file: &[u8]) -> Result<Vec<Record>, Error> {
    Reader::open(file)?.collect()
}

#[test]
fn every_encoding_gives_the_same_object() {
    let list = words(&format!("a 7 -100 -5000 70000 -9000000 5000000000 {}", "x".repeat(70)));
    let sorted = words("a b c").into_iter().zip([f64::NEG_INFINITY, 1.5, 3.0]).collect();
    for (payloads, wanted) in [
        (LISTS, Object::List(list)),
        (SETS, Object::Set(words("-3 70000"))),
        (SORTED, Object::SortedSet(sorted)),
        (HASHES, hash(None)),
        (EXPIRING, hash(Some(LATER))),
    ] {
        for payload in payloads {
            let mut found = undump(payload).unwrap();
            if let Object::Hash(fields) = &mut found {
                fields.sort_by(|a, b| a.name.cmp(&b.name));
            }
            assert_eq!(found, wanted);
        }
        assert_eq!(undump(&dump(&wanted)), Ok(wanted));
    }
    let zipmap = b"\x09\x0d\x02\x01a\x01\x011?\x01b\x01\0x\xff";
    assert_eq!(undump(&seal(zipmap.to_vec(), 6)), Ok(hash(None)));
}

#[test]
fn streams_of_every_version_are_read() {
    for payload in STREAMS {
        let found = stream(payload);
        assert_eq!(found.entries, [((1 << 64) + 5, words("a b")), ((2 << 64) + 1, words("c 300"))]);
        assert_eq!((found.last_id, found.groups[0].consumers[0].pending[0].id), (3 << 64, (1 << 64) + 5));
    }
    let nameless = stream(NEWER[0]).groups.remove(0).consumers.remove(0);
    assert_eq!((nameless.name.len(), nameless.pending[0].id), (0, (2 << 64) + 1));
    assert_eq!(undump_noting(NEWER[1]).unwrap().1, None);
    let with_producer =
        [body(NEWER[1]).strip_suffix(b"\0\x02\0").unwrap(), b"\x01\x01p\x01\x01i\x01\0\x02\0"].concat();
    assert!(undump_noting(&seal(with_producer, 14)).unwrap().1.is_some());
}

#[test]
fn other_types_are_named() {
    for (payload, name) in NEWER[2..].iter().zip(["array", "array", "vectorset"]) {
        assert_eq!(undump(payload), Err(Error::Foreign { name: name.to_owned() }));
    }
}

#[test]
fn what_is_written_is_what_redis_writes() {
    for payload in PLAIN {
        assert_eq!(body(&dump(&undump(payload).unwrap())), body(payload));
    }
}

#[test]
fn lengths_and_integers_of_every_width_come_back() {
    let integers = (0..63).flat_map(|bit| [1_i64 << bit, (1 << bit) - 1, -(1 << bit), -(1 << bit) - 1]);
    let mut texts: Vec<Vec<u8>> = integers.map(|integer| integer.to_string().into_bytes()).collect();
    texts.extend([0, 63, 64, 125, 126, 4095, 4096, 16377, 16378, 16384].map(|length| vec![b'x'; length]));
    texts.extend(words("-0 +1 01 9223372036854775808"));
    let entries = (1_u128..).zip(&texts).map(|(n, text)| ((n << 119) - n, vec![text.clone(); 2])).collect();
    let long = Stream { entries, last_id: u128::MAX, entries_added: 1000, ..Stream::default() };
    for object in [Object::Stream(long), Object::Stream(Stream::default()), Object::List(texts)] {
        assert_eq!(undump(&dump(&object)), Ok(object));
    }
    assert_eq!(undump_functions(&dump_functions(&[b"one", b"other"])), Ok(words("one other")));
}

#[test]
fn what_no_server_holds_is_refused() {
    let mut shared = stream(STREAMS[1]);
    let second = Consumer { name: "d".into(), ..shared.groups[0].consumers[0].clone() };
    shared.groups[0].consumers.push(second);
    for (payload, rule) in [
        (dump(&Object::List(Vec::new())), "must not be empty"),
        (dump(&Object::Set(words("a b a"))), "must be unique"),
        (dump(&Object::SortedSet(vec![("a".into(), f64::NAN)])), "must be a number"),
        (dump(&Object::Stream(Stream { last_id: 1, ..stream(PLAIN[0]) })), "last id"),
        (dump(&Object::Stream(shared)), "must be unique"),
        (seal(b"\x01\x80\x00\x40\x00\x01".to_vec(), 6), "4194304 elements"),
        (seal(b"\x00\x80\x20\x00\x00\x01".to_vec(), 6), "536870912 bytes"),
        (seal(b"\x00\x00".to_vec(), 15), "version or checksum"),
        (LISTS[0][1..].to_vec(), "version or checksum"),
    ] {
        let refused = undump(&payload).unwrap_err().to_string();
        assert!(refused.contains(rule), "{refused}");
    }
}

#[test]
fn a_file_is_read_whole_or_refused() {
    for file in FILES {
        let found = records(file).unwrap();
        let [.., Record::Library(_), Record::Entry(entry)] = &found[..] else { panic!("{found:?}") };
        assert_eq!((entry.database, entry.expire_at_ms), (3, Some(LATER)));
        assert_eq!(entry.object, Ok(Object::String("v".into())));
        for at in 0..file.len() {
            let mut changed = file.to_vec();
            changed[at] ^= 0x10;
            assert!(records(&file[..at]).is_err() && records(&changed).is_err(), "{at}");
        }
    }
}

#[test]
fn a_changed_payload_is_refused_or_comes_back() {
    let mut rng = SplitMix64::new(1);
    for payload in [LISTS, SETS, SORTED, HASHES, EXPIRING, STREAMS, NEWER, PLAIN].concat() {
        for _ in 0..1000 {
            let mut changed = body(payload).to_vec();
            for _ in 0..=rng.next_u64() % 3 {
                let at = rng.next_u64() as usize % changed.len();
                changed[at] = rng.next_u64() as u8 >> (rng.next_u64() % 4);
            }
            if let Ok(object) = undump(&seal(changed, payload[payload.len() - 10].into())) {
                assert_eq!(undump(&dump(&object)), Ok(object));
            }
        }
    }
}
