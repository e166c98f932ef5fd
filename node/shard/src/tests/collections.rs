//! Collections, by way of hashes: against a model, replayed, and at their limits.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use predis_resp::Reply;
use predis_types::packed::{Unpack, pack};
use predis_types::{Rng, SplitMix64};

use super::rig::{Rig, cx, show};
use crate::collection::MAX_FIELDS;
use crate::{Effect, Tuning, Value};

type Hashes = BTreeMap<String, BTreeMap<String, String>>;

fn hashes(rig: &Rig) -> Hashes {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let fields =
        |packed: &Bytes| Unpack(packed).map(|(name, value)| (text(name), text(value.unwrap()))).collect();
    rig.state().iter().map(|(key, (packed, _))| (text(key), fields(packed))).collect()
}

/// One random command on both.
fn step(rig: &mut Rig, model: &mut Hashes, rng: &mut SplitMix64, names: u64) {
    let [key, other] = [(); 2].map(|()| format!("k{}", rng.below(3)));
    let named: Vec<String> = (0..=rng.below(6)).map(|_| format!("f{}", rng.below(names))).collect();
    let value =
        "v".repeat(if rng.below(300) == 0 { 3_000 + rng.below(1_000) } else { 1 + rng.below(9) } as usize);
    let hash = model.entry(key.clone()).or_default();
    let (line, count) = match rng.below(200) {
        0 if key != other && !hash.is_empty() => {
            let copy = hash.clone();
            model.insert(other.clone(), copy);
            (format!("COPY {key} {other} REPLACE"), 1)
        }
        1 => (format!("PEXPIRE {key} 1"), usize::from(!std::mem::take(hash).is_empty())),
        2..6 => (format!("EXPIRE {key} 9999"), usize::from(!hash.is_empty())),
        6..30 => (format!("HSTRLEN {key} {}", named[0]), hash.get(&named[0]).map_or(0, String::len)),
        30..90 => (
            format!("HDEL {key} {}", named.join(" ")),
            named.iter().filter_map(|name| hash.remove(name)).count(),
        ),
        _ => {
            let new =
                named.iter().filter(|name| hash.insert((*name).clone(), value.clone()).is_none()).count();
            (format!("HSET {key} {} {value}", named.join(&format!(" {value} "))), new)
        }
    };
    assert_eq!(rig.call(&line), Reply::Integer(count as i64), "{line}");
    model.retain(|_, hash| !hash.is_empty());
    rig.now_ms += 2;
}

#[test]
fn hashes_agree_with_a_model_and_with_their_replayed_effects() {
    for seed in 0..30 {
        let (mut rig, mut replica, mut model, mut rng) =
            (Rig::new(), Rig::new(), Hashes::new(), SplitMix64::new(seed));
        (0..3_000).for_each(|_| step(&mut rig, &mut model, &mut rng, [3, 190, 2_000][seed as usize % 3]));
        rig.expire(9);
        rig.take_effects()
            .iter()
            .for_each(|effect| replica.shard.apply(&cx!(replica), &effect.borrowed(), None));
        assert!(hashes(&rig) == model && hashes(&replica) == model, "seed {seed}");
        assert!(rig.state().values().map(|held| held.1).eq(replica.state().values().map(|held| held.1)));
        assert_eq!(rig.pool.used(), replica.pool.used());
        rig.call("DEL k0 k1 k2");
        assert_eq!(rig.pool.used(), 0);
    }
}

#[test]
fn types_keep_apart() {
    let mut rig = Rig::new();
    rig.script(&[("HSET h a 1", ":1"), ("SET s 1", "OK"), ("TYPE h", "hash"), ("MGET h s", "[nil \"1\"]")]);
    let on_strings = [
        "GET h",
        "GETDEL h",
        "GETEX h",
        "GETSET h v",
        "SET h v GET",
        "APPEND h v",
        "SETRANGE h 0 v",
        "INCR h",
        "STRLEN h",
    ];
    for line in
        on_strings.into_iter().chain(["HGET s a", "HSET s a 1", "HDEL s a", "HSCAN s 0", "HRANDFIELD s"])
    {
        assert!(show(&rig.call(line)).starts_with("-WRONGTYPE Operation"), "{line}");
    }
    rig.script(&[
        ("HINCRBY h a 2", ":3"),
        ("HSETNX h a 9", ":0"),
        ("HRANDFIELD h -2 WITHVALUES", "[[\"a\" \"3\"] [\"a\" \"3\"]]"),
        ("HSET h a 1 b", "-ERR wrong number of arguments for 'hset' command"),
        // As long as the packed hash, so that it is written over in place.
        ("SET h four", "OK"),
        ("GET h", "\"four\""),
    ]);
}

#[test]
fn one_field_of_the_largest_hash_travels_alone_and_no_other_fits() {
    let (mut rig, names) = (Rig::new(), (0..MAX_FIELDS).map(|name| name.to_string()).collect::<Vec<_>>());
    let fields = pack(names.iter().map(|name| (name.as_bytes(), Some(&b"v"[..]))));
    let set = Effect::Set { key: &b"h"[..], value: Value::new(1, &fields[..]).unwrap(), expire_at_ms: None };
    rig.shard.apply(&cx!(rig), &set, None);
    rig.script(&[
        ("HSET h 7 seven", ":0"),
        ("HDEL h none", ":0"),
        ("HSET h more v", "-ERR a collection may have 2097152 elements and take 512 MiB at most until all nodes are upgraded"),
        ("HRANDFIELD h -9223372036854775807", "-ERR value is out of range"),
    ]);
    assert!(matches!(&rig.take_effects()[..], [Effect::Edit { fields, .. }] if fields == "\x017\x06seven"));
    rig.call(&format!("HSET h 7 {}", "v".repeat(1 << 20)));
    rig.script(&[(&format!("HMGET h{}", " 7".repeat(513)), "-ERR the reply would have more than 512 MiB")]);
}

#[test]
fn a_full_stream_can_be_read_acknowledged_and_trimmed() {
    let mut rig = Rig::new();
    rig.script(&[("XGROUP CREATE q workers 0 MKSTREAM", "OK")]);
    let xadd = predis_resp::find(b"xadd").unwrap();
    for id in 1..=MAX_FIELDS {
        rig.shard.execute(&cx!(rig), xadd, &["XADD", "q", &id.to_string(), "f", "v"], &mut rig.effects);
        rig.effects.clear();
    }
    let full =
        "-ERR a collection may have 2097152 elements and take 512 MiB at most until all nodes are upgraded";
    rig.script(&[
        ("XADD q * f v", full),
        ("XADD q MAXLEN 3000000 * f v", full),
        ("XADD q MINID 1 * f v", full),
    ]);
    rig.script(&[("XGROUP CREATE q audit 0", "OK"), ("XGROUP CREATECONSUMER q workers w2", ":1")]);
    assert!(!rig.call("XREADGROUP GROUP workers w1 COUNT 1000 STREAMS q >").is_error());
    assert!(!rig.call("XAUTOCLAIM q workers w2 0 0 COUNT 10").is_error());
    rig.script(&[("XACK q workers 1-0 2-0 1000-0 1001-0", ":3")]);
    assert!(!rig.call(&format!("XADD q MAXLEN {MAX_FIELDS} * f v")).is_error());
    assert!(!rig.call("XADD q MINID 4 * f v").is_error());
    rig.script(&[("XLEN q", &format!(":{}", MAX_FIELDS - 1)), ("XTRIM q MINID 14", ":10")]);
}

#[test]
fn a_scan_meets_every_field_once_while_others_come() {
    let (mut rig, mut met, mut cursor) = (Rig::new(), BTreeSet::new(), "0".to_owned());
    (0..2_000).for_each(|name| drop(rig.call(&format!("HSET h old{name} v"))));
    for round in 0.. {
        let said = show(&rig.call(&format!("HSCAN h {cursor} MATCH old* COUNT 20")));
        assert!(
            said.split('"').filter(|word| word.starts_with("old")).all(|name| met.insert(name.to_owned()))
        );
        rig.call(&format!("HSET h a{round} v b{round} v c{round} v"));
        cursor = said.split('"').nth(1).unwrap().to_owned();
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(met.len(), 2_000);
}

#[test]
fn a_table_that_has_shrunk_is_packed_again() {
    let mut rig = Rig::new();
    (0..200).for_each(|name| drop(rig.call(&format!("HSET h {name} v"))));
    rig.script(&[("OBJECT ENCODING h", "\"hashtable\"")]);
    (1..200).for_each(|name| drop(rig.call(&format!("HDEL h {name}"))));
    rig.script(&[("OBJECT ENCODING h", "\"listpack\""), ("HKEYS h", "[\"0\"]")]);
}

#[test]
fn a_collection_from_outside_must_be_whole() {
    let is_sound = |bytes: &'static str| Value::new(1, Bytes::from(bytes)).unwrap().is_sound();
    assert_eq!(["\x01a\x01", "", "\x01a\x00", "\x01a\x01\x05"].map(is_sound), [true, false, false, false]);
    assert_eq!(Value::new(16, ""), None);
}

#[test]
fn a_large_value_is_replicated_as_a_rename_once_all_members_know_that() {
    let elements: String = (0..2000).map(|at| format!(" {at} {at}")).collect();
    let string = format!("SET a {}", "v".repeat(5000));
    for add in ["HSET", "ZADD", "RPUSH"].map(|add| format!("{add} a{elements}")).into_iter().chain([string]) {
        for (version, effect_count) in
            [(Tuning::RELATIVE_EFFECTS_VERSION, 1), (Tuning::RELATIVE_EFFECTS_VERSION - 1, 2)]
        {
            let mut rig = Rig::new();
            rig.shard.tuning.set_metadata_version(version);
            rig.call(&add);
            rig.script(&[("SET b old", "OK"), ("EXPIRE a 99", ":1")]);
            let value = rig.call("DUMP a");
            let mut effects = rig.take_effects();
            for line in ["RENAME a b", "COPY b b DB 1", "MOVE b 2"] {
                assert!(!rig.call(line).is_error());
                let added = rig.take_effects();
                assert!(line.starts_with("COPY") || added.len() == effect_count, "{line}");
                effects.extend(added);
                if line.starts_with("RENAME") {
                    assert_eq!(rig.call("DUMP b"), value);
                    rig.script(&[("TTL b", ":99"), ("EXISTS a", ":0")]);
                }
            }
            let mut replica = Rig::new();
            effects.iter().for_each(|effect| replica.shard.apply(&cx!(replica), &effect.borrowed(), None));
            assert!(rig.state().keys().eq(replica.state().keys()));
            assert!(version < Tuning::RELATIVE_EFFECTS_VERSION || rig.pool.used() == replica.pool.used());
        }
    }
}

#[test]
fn a_hash_with_expiring_fields_stays_compact_as_long_as_a_plain_one() {
    let mut rig = Rig::new();
    let mut costs = Vec::new();
    for number in 0..513 {
        rig.script(&[(&format!("HSETEX h PX {} FIELDS 1 f{number} v{number}", 1000 - number), ":1")]);
        costs.push(rig.pool.used());
    }
    assert!(costs[512] > 2 * costs[511], "{} and {}", costs[511], costs[512]);
    for number in 0..400 {
        rig.call(&format!("HSETEX compact PX {} FIELDS 1 f{number} v{number}", 1000 - number));
    }
    rig.now_ms += 701;
    rig.script(&[("HLEN compact", ":300"), ("HGET compact f299", "\"v299\""), ("HGET compact f300", "nil")]);
}

#[test]
fn a_set_of_text_is_scanned_in_pages_from_the_size_at_which_redis_does_so() {
    for (prefix, len, is_whole) in [("", 512, true), ("", 513, false), ("m", 128, true), ("m", 129, false)] {
        let members: Vec<String> = (0..len).map(|number| format!("{prefix}{number}")).collect();
        let mut rig = Rig::new();
        rig.call(&format!("SADD at-once {}", members.join(" ")));
        members.iter().for_each(|member| _ = rig.call(&format!("SADD one-by-one {member}")));
        for key in ["at-once", "one-by-one"] {
            let Reply::Array(reply) = rig.call(&format!("SSCAN {key} 0")) else { panic!("no page") };
            assert_eq!(reply[0] == Reply::bulk("0"), is_whole, "{key}, {len}");
        }
    }
}
