//! Long strings are handed over and not copied, whichever way they go.

use bytes::{Bytes, BytesMut};
use predis_resp::{LONG_BYTES, Protocol, lookup};

use super::rig::{Rig, cx};
use crate::{KeyHasher, LargeString, ReplyWriter, Request};

/// Runs a command whose arguments have memory of their own; its reply's bytes, and what belongs between them.
fn run(rig: &mut Rig, args: &[Bytes]) -> (BytesMut, Vec<LargeString>) {
    let (mut bytes, mut long) = (BytesMut::new(), Vec::new());
    let borrowed: Vec<&[u8]> = args.iter().map(|arg| &arg[..]).collect();
    let hash = KeyHasher::new(super::rig::HASH_KEY).hash(&args[1]);
    let request = Request { command: lookup(args).unwrap(), args: &borrowed, hash, owned: args };
    let out = &mut ReplyWriter {
        protocol: Protocol::Resp2,
        bytes: &mut bytes,
        long: &mut long,
        gaps: &mut Vec::new(),
    };
    rig.shard.execute_into(&cx!(rig), &request, &mut rig.effects, out);
    (bytes, long)
}

fn words(line: &str) -> Vec<Bytes> {
    line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect()
}

#[test]
fn a_long_string_is_the_same_memory_from_its_request_to_its_replies() {
    let mut rig = Rig::new();
    let value = Bytes::from(vec![b'v'; LONG_BYTES]);
    let mut set = words("SET a");
    set.push(value.clone());
    assert_eq!(run(&mut rig, &set).0, "+OK\r\n");
    run(&mut rig, &words("SET b short"));
    for (line, expected) in [
        ("GET a", format!("${LONG_BYTES}\r\n|\r\n")),
        ("MGET a b a c", format!("*4\r\n${LONG_BYTES}\r\n|\r\n$5\r\nshort\r\n${LONG_BYTES}\r\n|\r\n$-1\r\n")),
        ("GETDEL a", format!("${LONG_BYTES}\r\n|\r\n")),
    ] {
        let (bytes, long) = run(&mut rig, &words(line));
        let places: Vec<usize> = long.iter().map(|long| long.at).collect();
        let marked = expected.split('|').scan(0, |end, part| {
            *end += part.len();
            Some(*end)
        });
        assert_eq!(bytes, expected.replace('|', ""), "{line}");
        assert_eq!(places, marked.take(places.len()).collect::<Vec<_>>(), "{line}");
        assert_eq!(places.len(), expected.matches('|').count(), "{line}");
        assert!(long.iter().all(|long| long.bytes.as_ptr() == value.as_ptr()), "{line} copied it");
    }
}

#[test]
fn a_shorter_string_does_not_hold_on_to_the_memory_of_its_request() {
    let mut rig = Rig::new();
    let mut set = words("SET a");
    set.push(Bytes::from(vec![b'v'; LONG_BYTES - 1]));
    run(&mut rig, &set);
    assert!(set.pop().unwrap().is_unique());
    let (bytes, long) = run(&mut rig, &words("GET a"));
    assert!(long.is_empty() && bytes.len() > LONG_BYTES);
}
