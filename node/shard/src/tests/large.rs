//! Collections that are larger than one change. The limits are scaled down: a change may hold 200 fields of a hash or set,
//! and 800 of a list or stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use predis_policy::PolicyKind;
use predis_rdb::{Consumer, Group, HashField, Object, Pending, PieceSize, Stream};
use predis_resp::Reply;
use predis_types::PartitionId;
use predis_types::packed::Unpack;

use super::rig::{HASH_KEY, Rig, START_MS, TENANT, cx, show};
use crate::{Cost, Effect, HashPosition, KeyHasher, Limit, Shard, Tuning, Value};

const BASE: Limit = Limit { fields: 200, bytes: 1 << 20 };
const LEN: usize = 2000;

fn rig_at(metadata_version: u32) -> Rig {
    let tuning = Tuning::with_base_limit(BASE);
    tuning.set_metadata_version(metadata_version);
    let shard = Shard::new(PartitionId(0), KeyHasher::new(HASH_KEY)).with_tuning(Arc::new(tuning));
    Rig { shard, ..Rig::new() }
}

fn new_rig() -> Rig {
    rig_at(Tuning::LARGE_COLLECTIONS_VERSION)
}

/// The commands that add element `number` to one collection of each type.
fn additions(number: usize) -> [String; 5] {
    [
        format!("RPUSH list {number}"),
        format!("SADD set {number}"),
        format!("HSET hash {number} v"),
        format!("ZADD zset {number} {number}"),
        format!("XADD stream {} f v", number + 1),
    ]
}

fn filled() -> Rig {
    let mut rig = new_rig();
    for line in (0..LEN).flat_map(additions) {
        assert!(!rig.call(&line).is_error(), "{line}");
    }
    rig
}

/// Asserts that a replica which applies the effects so far ends up with the same keys.
fn assert_replicates(rig: &Rig) {
    let mut replica = new_rig();
    for effect in rig.effects.as_slice() {
        replica.shard.apply(&cx!(replica), &effect.borrowed(), None);
    }
    assert_eq!(replica.state(), rig.state());
}

#[test]
fn collections_stop_at_the_old_limit_only_while_an_old_member_remains() {
    let mut rig = rig_at(Tuning::LARGE_COLLECTIONS_VERSION - 1);
    (0..BASE.fields).flat_map(additions).for_each(|line| assert!(!rig.call(&line).is_error(), "{line}"));
    for line in additions(BASE.fields) {
        assert!(show(&rig.call(&line)).ends_with("until all nodes are upgraded"), "{line}");
    }
    assert!(show(&rig.call("RESTORE k 0 x PIECE 0")).ends_with("until all nodes are upgraded"));
    rig.shard.tuning.set_metadata_version(Tuning::LARGE_COLLECTIONS_VERSION);
    additions(BASE.fields).iter().for_each(|line| assert!(!rig.call(line).is_error(), "{line}"));
    let long = format!("RPUSH list {}", "x".repeat(BASE.bytes as usize));
    rig.script(&[(&long, ":202"), (&long, ":203")]);
}

#[test]
fn a_command_that_exceeds_one_change_or_reply_is_rejected_and_changes_nothing() {
    let mut rig = filled();
    rig.script(&[("XGROUP CREATE stream group 0", "OK"), ("SET target kept", "OK")]);
    for _ in 0..5 {
        // Without COUNT, each read returns as many entries as one change may hold.
        let Reply::Map(streams) = rig.call("XREADGROUP GROUP group worker STREAMS stream >") else {
            panic!("no entries")
        };
        assert!(matches!(&streams[0].1, Reply::Array(entries) if entries.len() == BASE.fields));
    }
    for _ in 0..LEN {
        rig.call("RPUSH same x");
    }
    rig.take_effects();
    let whole = ["list", "set", "hash", "zset", "stream"].into_iter().flat_map(|key| {
        [
            format!("RENAME {key} target"),
            format!("COPY {key} target REPLACE"),
            format!("MOVE {key} 1"),
            format!("DUMP {key}"),
        ]
    });
    let parts = [
        "LRANGE list 0 -1",
        "LPOP list 801",
        "LMPOP 1 list RIGHT COUNT 801",
        "LTRIM list 1000 -1",
        "LREM same 0 x",
        "LPOS same x COUNT 0",
        "SORT list LIMIT 0 1 STORE target",
        "SPOP set 201",
        "SRANDMEMBER set 801",
        "SUNIONSTORE target set",
        "HGETALL hash",
        "HSCAN hash 0 COUNT 801",
        "HEXPIRE hash 100 FIELDS 1 7",
        "ZRANGE zset 0 -1",
        "ZRANGESTORE target zset 0 200",
        "ZUNIONSTORE target 1 zset",
        "ZPOPMIN zset 201",
        "ZREMRANGEBYSCORE zset 0 1000",
        "XRANGE stream - +",
        "XTRIM stream MAXLEN 1000",
        "XADD stream MAXLEN 1000 * f v",
        "XPENDING stream group - + 1000",
        "XINFO STREAM stream FULL COUNT 0",
        "XGROUP DESTROY stream group",
    ];
    for line in whole.chain(parts.map(String::from)) {
        assert!(show(&rig.call(&line)).starts_with("-ERR this command may process at most"), "{line}");
        assert_eq!(rig.take_effects(), [], "{line}");
    }
}

#[test]
fn a_collection_of_any_size_is_renamed_once_all_members_know_renames() {
    let mut rig = filled();
    rig.shard.tuning.set_metadata_version(Tuning::RELATIVE_EFFECTS_VERSION);
    rig.script(&[("RENAME list other", "OK"), ("LLEN other", &format!(":{LEN}")), ("MOVE zset 1", ":1")]);
}

#[test]
fn parts_of_a_large_collection_are_read_and_removed() {
    let mut rig = filled();
    for line in [
        "LRANGE list 0 799",
        "LPOP list 800",
        "SPOP set 200",
        "ZPOPMAX zset 200",
        "XRANGE stream - + COUNT 800",
    ] {
        let count: usize = line.rsplit(' ').next().unwrap().parse().unwrap();
        let (Reply::Array(items) | Reply::Set(items)) = rig.call(line) else { panic!("{line}") };
        assert_eq!(items.len(), count + usize::from(line.starts_with("LRANGE")), "{line}");
    }
    rig.script(&[
        ("SCARD set", ":1800"),
        ("LREM list 1 1999", ":1"),
        ("LTRIM list 300 -1", "OK"),
        ("LINDEX list 0", "\"1100\""),
        ("XTRIM stream MAXLEN 1200", ":800"),
        ("DEL list set hash zset stream", ":5"),
    ]);
    assert_replicates(&rig);
}

#[test]
fn trimming_most_of_a_collection_replicates_only_what_remains() {
    let mut rig = filled();
    rig.script(&[("EXPIRE list 100", ":1"), ("XGROUP CREATE stream group 1990", "OK")]);
    let before = rig.effects.len();
    rig.script(&[
        ("LTRIM list 1000 1002", "OK"),
        ("LRANGE list 0 -1", r#"["1000" "1001" "1002"]"#),
        ("TTL list", ":100"),
        ("ZREMRANGEBYRANK zset 1 -2", ":1998"),
        ("ZRANGE zset 0 -1", r#"["0" "1999"]"#),
        ("XADD stream MAXLEN 2 3000 f w", "\"3000-0\""),
        ("XRANGE stream - +", r#"[["2000-0" ["f" "v"]] ["3000-0" ["f" "w"]]]"#),
        ("XGROUP CREATECONSUMER stream group worker", ":1"),
    ]);
    let size_bytes = |effect: &Effect| match effect {
        Effect::Set { value, .. } => value.size_bytes(),
        Effect::Edit { fields, .. } => fields.len(),
        _ => 0,
    };
    assert!(rig.effects.as_slice()[before..].iter().map(size_bytes).sum::<usize>() < 300);
    assert_replicates(&rig);

    let mut rig = filled();
    rig.take_effects();
    rig.script(&[("LTRIM list 1 0", "OK"), ("EXISTS list", ":0")]);
    let (args, effects) = ([&b"LTRIM"[..], b"list", b"1", b"0"], rig.take_effects());
    let request = rig.shard.request(predis_resp::lookup(&args).unwrap(), &args);
    let events: Vec<&str> = crate::events(Some(&request), &effects).iter().map(|event| event.name).collect();
    assert_eq!(events, ["ltrim", "del"]);
}

#[test]
fn repeated_insertion_at_one_place_renames_only_its_neighbours() {
    let mut rig = filled();
    for number in 0..300 {
        assert_eq!(
            rig.call(&format!("LINSERT list AFTER 1000 new{number}")),
            Reply::Integer(LEN as i64 + number + 1)
        );
    }
    let inserted = (0..300).rev().map(|number| format!("new{number}"));
    let expected = ["1000".to_owned()].into_iter().chain(inserted).chain(["1001".to_owned()]);
    assert_eq!(rig.call("LRANGE list 1000 1301"), Reply::Array(expected.map(Reply::bulk).collect()));
    assert_replicates(&rig);
}

#[test]
fn a_hash_with_too_many_expired_fields_waits_for_background_expiry() {
    let mut rig = new_rig();
    for name in 0..=500 {
        rig.call(&format!("HSET hash {name} v"));
        rig.call(&format!("HPEXPIRE hash {} FIELDS 1 {name}", if name == 500 { 1000 } else { 10 }));
    }
    rig.now_ms += 20;
    assert!(show(&rig.call("HLEN hash")).starts_with("-TRYAGAIN"));
    assert!(show(&rig.call("HGETALL hash")).starts_with("-TRYAGAIN"));
    rig.expire(150);
    rig.expire(150);
    rig.script(&[("HKEYS hash", r#"["500"]"#)]);
}

#[test]
fn a_piece_of_a_full_sync_is_bounded_where_elements_are_far_above_the_average_size() {
    let mut rig = filled();
    let long = "x".repeat(10_000);
    for number in 0..40 {
        rig.call(&format!("RPUSH list {long}"));
        rig.call(&format!("HSET hash long{number} {long}"));
    }
    let page = rig.shard.iterate(TENANT, HashPosition::START, usize::MAX, 8000).unwrap();
    let mut unread = page.unread;
    assert!(unread.iter().all(crate::Unread::exceeds_one_value));
    let mut pieces: Vec<Bytes> = page.entries.iter().map(|entry| entry.value.parts().1.clone()).collect();
    while let Some(Effect::Edit { fields, .. }) = rig.shard.read_on(TENANT, &mut unread, 8000) {
        pieces.push(fields);
    }
    assert!(pieces.iter().all(|piece| piece.len() < 20_000));
    // A stream has two fields besides its entries.
    assert_eq!(pieces.iter().map(|piece| Unpack(piece).count()).sum::<usize>(), 5 * LEN + 80 + 2);
}

#[test]
fn a_large_collection_is_freed_by_the_reclaimer_however_it_is_removed() {
    static RECLAIMED: AtomicUsize = AtomicUsize::new(0);
    let removals: [fn(&mut Rig); 6] = [
        |rig| drop(rig.call("DEL list")),
        |rig| drop(rig.call("SET list string")),
        |rig| drop(rig.shard.flush(&cx!(rig), &mut rig.effects)),
        |rig| rig.shard.apply(&cx!(rig), &Effect::Flush, None),
        |rig| {
            rig.script(&[("PEXPIRE list 1", ":1"), ("SLEEP 5", "")]);
            assert_eq!(rig.expire(10), 1);
        },
        |rig| {
            rig.pool.set_budget(1 << 20);
            assert_eq!(rig.evict(), 1);
        },
    ];
    for (earlier, remove) in removals.into_iter().enumerate() {
        let mut rig = Rig::with_budget(Cost::Memory, PolicyKind::Lru, 1 << 30);
        rig.shard = rig.shard.with_reclaimer(|_| {
            RECLAIMED.fetch_add(1, Relaxed);
        });
        rig.call(&format!("RPUSH small{}", " x".repeat(500)));
        rig.call("DEL small");
        rig.call(&format!("RPUSH list{}", format!(" {}", "x".repeat(1 << 20)).repeat(5)));
        remove(&mut rig);
        assert_eq!(RECLAIMED.load(Relaxed), earlier + 1);
        assert!(rig.shard.stats(TENANT).cost < 10_000);
    }
}

/// The RESTORE commands with which an import writes an object.
fn restore_commands(object: &Object) -> Vec<Vec<Bytes>> {
    let mut commands = Vec::new();
    let size = PieceSize { elements: 100, bytes: 1 << 20 };
    predis_rdb::undump_pieces(&predis_rdb::dump(object), size, |object, piece| {
        let piece = piece.unwrap();
        let mut args: Vec<Bytes> =
            vec!["RESTORE".into(), "key".into(), "5000".into(), predis_rdb::dump(&object).into()];
        args.extend(["REPLACE".into(), "PIECE".into(), piece.offset.to_string().into()]);
        args.extend(piece.has_field_expiry.then(|| "FIELDTTL".into()));
        commands.push(args);
    })
    .unwrap();
    commands
}

fn large_objects() -> Vec<Object> {
    let names = || (0..1000).map(|number: u64| number.to_string().into_bytes());
    let hash = |expire_at_ms: Option<u64>| {
        let field = |name: Vec<u8>| HashField {
            expire_at_ms: expire_at_ms.filter(|_| name == b"900"),
            name,
            value: "v".into(),
        };
        Object::Hash(names().map(field).collect())
    };
    let pending = (1..=700).map(|id| Pending { id, delivered_ms: 5, deliveries: 2 }).collect();
    let consumer = Consumer { name: "worker".into(), seen_ms: 5, active_ms: None, pending };
    let stream = Stream {
        entries: (100..).zip(names()).map(|(id, value)| (id, vec!["f".into(), value])).collect(),
        last_id: 5000,
        max_deleted_id: 99,
        entries_added: 1099,
        groups: vec![Group {
            name: "group".into(),
            last_id: 700,
            entries_read: Some(700),
            consumers: vec![consumer],
        }],
    };
    vec![
        Object::List(names().collect()),
        Object::Set(names().collect()),
        Object::SortedSet(names().map(|name| (name, 1.5)).collect()),
        hash(None),
        hash(Some(START_MS + 1000)),
        Object::Stream(stream),
    ]
}

/// The type, the expiry time and the sorted fields of the only key.
fn only_key(rig: &Rig) -> (u64, Option<u64>, Vec<[Vec<u8>; 2]>) {
    let entry = rig.shard.iterate(TENANT, HashPosition::START, 1, u64::MAX).unwrap().entries.remove(0);
    let Value::Collection(kind, packed) = &entry.value else { panic!("a string") };
    let mut fields: Vec<_> =
        Unpack(packed).map(|(name, value)| [name.to_vec(), value.unwrap().to_vec()]).collect();
    fields.sort();
    (kind.number(), entry.expire_at_ms, fields)
}

#[test]
fn restoring_in_pieces_gives_the_same_key_as_restoring_at_once_even_if_pieces_are_repeated() {
    for object in large_objects() {
        let mut whole = Rig::new();
        assert_eq!(
            whole.run(&["RESTORE".into(), "key".into(), "5000".into(), predis_rdb::dump(&object).into()]),
            Reply::ok()
        );
        let mut rig = new_rig();
        rig.call("SET key replaced");
        for command in restore_commands(&object) {
            assert_eq!([rig.run(&command), rig.run(&command)], [Reply::ok(), Reply::ok()]);
        }
        assert_eq!(only_key(&rig), only_key(&whole));
        assert_replicates(&rig);
    }
}

#[test]
fn a_piece_is_rejected_if_an_earlier_one_is_missing_or_memory_is_short() {
    let commands = restore_commands(&large_objects()[0]);
    let mut rig = new_rig();
    assert_eq!(show(&rig.run(&commands[1])), "-ERR the key that this piece continues no longer exists");
    assert_eq!(rig.run(&commands[0]), Reply::ok());
    assert_eq!(
        show(&rig.run(&commands[2])),
        "-ERR the key does not hold the pieces that came before this one"
    );
    rig.pool.set_budget(rig.shard.stats(TENANT).cost + 100);
    assert!(show(&rig.run(&commands[1])).starts_with("-OOM"));
    rig.script(&[
        ("LLEN key", ":100"),
        ("RESTORE key 0 x PIECE -1", "-ERR Invalid PIECE value, must be >= 0"),
    ]);
}
