//! Snapshots show the keys as they were at one moment, and the feed's commands reproduce all later changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use predis_rdb::{Checksum, Dialect, Object, PieceSize, Reader, Record, aof::Commands};
use predis_resp::{Reply, parse_integer};
use predis_types::{Database, Rng, SplitMix64, lock};

use super::databases::swap;
use super::rig::{Rig, START_MS, TENANT, cx};
use crate::{CommandSink, RdbConverter, Snapshot, SnapshotError, SnapshotOptions};

const OPTIONS: SnapshotOptions = SnapshotOptions {
    dialect: Dialect::Redis,
    piece_bytes: 600,
    max_backlog_bytes: usize::MAX,
    delays_writers: false,
};

/// The value and expiry time of each key, by database and name.
type Contents = BTreeMap<(u64, Vec<u8>), (Object, Option<u64>)>;

#[derive(Default)]
struct Sink(Mutex<Vec<u8>>);

impl CommandSink for Sink {
    fn send(&self, parts: &[&[u8]]) {
        lock(&self.0).extend(parts.concat());
    }

    fn close(&self, reason: &'static str) {
        lock(&self.0).extend(reason.bytes());
    }
}

fn begin_feed(rig: &mut Rig) -> Arc<Sink> {
    let sink = Arc::new(Sink::default());
    rig.shard.begin_feed(&cx!(rig), Arc::downgrade(&sink) as Weak<dyn CommandSink>);
    sink
}

fn commands(sink: &Sink) -> Vec<Vec<Bytes>> {
    Commands::new(&std::mem::take(&mut *lock(&sink.0))[..], 0).map(Result::unwrap).collect()
}

/// Completes a snapshot in small steps, and calls `between` after each.
fn finish(rig: &mut Rig, snapshot: &Snapshot, mut between: impl FnMut(&mut Rig)) -> Vec<u8> {
    let mut file = snapshot.header().into_bytes();
    loop {
        let step = rig.shard.continue_snapshot(snapshot, 300).unwrap();
        file.extend(step.chunks.concat());
        if step.is_last {
            let mut checksum = Checksum::default();
            checksum.update(&file);
            file.extend(checksum.into_trailer());
            return file;
        }
        between(rig);
    }
}

/// Sorts what has no order, and clears the times that replication does not carry.
fn normalize(object: &mut Object) {
    match object {
        Object::Set(members) => members.sort(),
        Object::SortedSet(members) => members.sort_by(|left, right| left.0.cmp(&right.0)),
        Object::Hash(fields) => fields.sort_by(|left, right| left.name.cmp(&right.name)),
        Object::Stream(stream) => {
            for consumer in stream.groups.iter_mut().flat_map(|group| &mut group.consumers) {
                consumer.seen_ms = 0;
                consumer.active_ms = None;
            }
        }
        Object::String(_) | Object::List(_) | Object::Json(_) => {}
    }
}

fn parse(file: &[u8]) -> Contents {
    let mut contents = Contents::new();
    for record in Reader::open(file).unwrap() {
        let Record::Entry(entry) = record.unwrap() else { continue };
        let mut object = entry.object.unwrap();
        normalize(&mut object);
        assert!(contents.insert((entry.database, entry.key), (object, entry.expire_at_ms)).is_none());
    }
    contents
}

/// Reads the keys with DUMP, which shares no code with snapshots.
fn dumped(rig: &mut Rig) -> Contents {
    let mut contents = Contents::new();
    for (stored, (_, expire_at_ms)) in rig.state() {
        let Reply::Bulk(payload) = rig.run(&["DUMP".into(), stored.clone()]) else { panic!("{stored:?}") };
        let mut object = predis_rdb::undump(&payload).unwrap();
        normalize(&mut object);
        let (database, key) = Database::split(&stored);
        contents.insert((database.number().into(), key.to_vec()), (object, expire_at_ms));
    }
    contents
}

fn load(rig: &mut Rig, file: &[u8]) {
    let mut converter = RdbConverter::default();
    for record in Reader::open(file).unwrap().in_pieces(PieceSize { elements: 7, bytes: 200 }) {
        let Record::Entry(entry) = record.unwrap() else { continue };
        let database = Database::new(entry.database as i64).unwrap();
        let effect =
            converter.convert(database, entry.key, entry.object.unwrap(), entry.piece, entry.expire_at_ms);
        rig.shard.load(&cx!(rig), &[effect.unwrap().into()], &mut rig.effects);
    }
}

fn replay(rig: &mut Rig, commands: Vec<Vec<Bytes>>) {
    let mut database = None;
    for args in commands {
        match &args[0][..] {
            b"MULTI" | b"EXEC" => {}
            b"SWAPDB" => rig.shard.replay(&cx!(rig), Database::FIRST, &args, &mut rig.effects).unwrap(),
            b"SELECT" => database = parse_integer(&args[1]).and_then(Database::new),
            _ => {
                let replayed = rig.shard.replay(&cx!(rig), database.unwrap(), &args, &mut rig.effects);
                assert_eq!(replayed, Ok(()), "{args:?}");
            }
        }
    }
}

/// In these commands, `#` stands for a number below 3, `%` for one below 200, `@` for 150 of those, and `&` for a long JSON string.
const WRITES: &[&str] = &[
    "SET s% v%",
    "SET s# % EX 1000",
    "APPEND s# %",
    "SETRANGE s# % x",
    "SETBIT s# % 0",
    "PFADD p# %",
    "DEL s%",
    "RPUSH l# @",
    "LPUSH l# % %",
    "LPOP l# #",
    "RPOP l#",
    "LSET l# % %",
    "LREM l# # %",
    "LREM l# -# %",
    "LINSERT l# BEFORE % %",
    "LTRIM l# # -%",
    "LMOVE l# l# LEFT RIGHT",
    "SORT l# STORE l#",
    "SADD t# @",
    "SREM t# @",
    "SPOP t# #",
    "SINTERSTORE t# t# t#",
    "ZADD z# @",
    "ZINCRBY z# 0.% %",
    "ZADD z# -inf %",
    "ZREMRANGEBYRANK z# # %",
    "HSET h# @",
    "HDEL h# @",
    "HEXPIRE h# 10% FIELDS 2 % %",
    "HPERSIST h# FIELDS 1 %",
    "HSET w# % & @",
    "HSET w# % %",
    "HDEL w# @",
    "HEXPIRE w# 10% FIELDS 2 % %",
    "RENAME w# w#",
    "DEL w#",
    "XADD x# * f %",
    "XADD x# * f % g @ %",
    "XADD x# MAXLEN % * f %",
    "XADD x# MAXLEN 0 * f %",
    "XDEL x# 1000000-#",
    "XDEL x# 1000000-%",
    "XTRIM x# MINID 1000000-%",
    "XGROUP CREATE x# g# 0 MKSTREAM",
    "XGROUP SETID x# g# 1000000-%",
    "XGROUP DESTROY x# g%",
    "XGROUP CREATECONSUMER x# g# c#",
    "XGROUP DELCONSUMER x# g# c%",
    "XREADGROUP GROUP g# c# COUNT # STREAMS x# >",
    "XREADGROUP GROUP g# c# STREAMS x# 0",
    "XACK x# g# 1000000-%",
    "XAUTOCLAIM x# g# c# 0 0 COUNT 3",
    "JSON.SET j# $ [%,[],&,&]",
    "JSON.ARRINSERT j# $ # & % &",
    "JSON.NUMINCRBY j# $.* %",
    "JSON.ARRPOP j# $ #",
    "JSON.DEL j# $[#::2]",
    "EXPIRE j# 10%",
    "RENAME j# j#",
    "EXPIRE l# 10%",
    "EXPIRE h# 10%",
    "EXPIRE x# 10%",
    "PERSIST l#",
    "RENAME l# l%",
    "RENAME t# t#",
    "COPY x# x# REPLACE",
    "COPY h# h# DB # REPLACE",
    "MOVE l# #",
    "RPUSH b# @",
    "LPOP b# %",
    "RENAME b# b#",
    "MOVE b# #",
    "SETRANGE c# 4% x",
    "SETRANGE c# 5000 %",
    "RENAME c# c#",
];

pub(super) fn random_write(rng: &mut SplitMix64) -> String {
    let template = WRITES[rng.below(WRITES.len() as u64) as usize];
    let expand = |character| match character {
        '#' => rng.below(3).to_string(),
        '%' => rng.below(200).to_string(),
        '@' => (0..150).map(|_| rng.below(200).to_string()).collect::<Vec<_>>().join(" "),
        '&' => format!("\"{}\"", rng.below(10).to_string().repeat(rng.below(9000) as usize)),
        other => String::from(other),
    };
    template.chars().map(expand).collect()
}

pub(super) fn write(rig: &mut Rig, rng: &mut SplitMix64, count: u64) {
    for _ in 0..count {
        rig.call(&random_write(rng));
        rig.shard.end_change(TENANT);
    }
}

#[test]
fn a_snapshot_and_its_feed_give_the_keys_under_any_writes() {
    for seed in 0..30 {
        let mut rng = SplitMix64::new(seed);
        let write = |rig: &mut Rig, rng: &mut SplitMix64, count| {
            write(rig, rng, count);
            if seed >= 24 && (count > 100 || rng.below(8) == 0) {
                swap(rig, [rng.below(3), rng.below(3)]);
                rig.shard.end_change(TENANT);
            }
        };
        let mut rig = Rig::new();
        write(&mut rig, &mut rng, 1200);
        let at_start = dumped(&mut rig);
        let dialect = [Dialect::Redis, Dialect::Valkey][seed as usize % 2];
        let snapshot = rig.shard.begin_snapshot(&cx!(rig), SnapshotOptions { dialect, ..OPTIONS });
        let sink = begin_feed(&mut rig);
        let file = finish(&mut rig, &snapshot, |rig| write(rig, &mut rng, 1 + seed % 12));
        assert!(parse(&file) == at_start, "seed {seed}");

        write(&mut rig, &mut rng, 300);
        let mut replica = Rig::new();
        load(&mut replica, &file);
        replay(&mut replica, commands(&sink));
        let replicated = dumped(&mut replica);
        let expected = dumped(&mut rig);
        assert!(expected.keys().eq(replicated.keys()), "seed {seed}");
        for (key, value) in &expected {
            assert_eq!(replicated[key], *value, "seed {seed}, {}", key.1.escape_ascii());
        }
    }
}

#[test]
fn a_large_hash_is_renamed_and_converted_without_being_written_at_once() {
    let mut rig = Rig::new();
    rig.call(&(0..2_000).fold("HSET a".to_owned(), |line, name| line + &format!(" {name} v")));
    let at_start = dumped(&mut rig);
    let snapshot = rig.shard.begin_snapshot(&cx!(rig), SnapshotOptions { delays_writers: true, ..OPTIONS });
    rig.script(&[("RENAME a b", "OK"), ("HEXPIRE b 9 FIELDS 1 7", "[:1]"), ("MOVE b 3", ":1")]);
    assert!(rig.shard.snapshot_backlog_bytes() < 100);
    let mut steps = 0;
    assert!(parse(&finish(&mut rig, &snapshot, |_| steps += 1)) == at_start);
    assert!(steps > 20, "{steps}");
}

#[test]
fn insertions_at_one_place_of_a_list_are_fed_through_its_renumbering() {
    let mut rig = Rig::new();
    let sink = begin_feed(&mut rig);
    let insertions = (0..300).map(|number| format!("LINSERT l BEFORE z {number}"));
    for line in ["RPUSH l a b z".to_owned(), "EXPIRE l 100".to_owned()].into_iter().chain(insertions) {
        rig.call(&line);
        rig.shard.end_change(TENANT);
    }
    let mut replica = Rig::new();
    replay(&mut replica, commands(&sink));
    assert_eq!(dumped(&mut replica), dumped(&mut rig));
}

#[test]
fn the_writes_of_a_queue_are_single_commands() {
    let mut rig = Rig::new();
    rig.call("RPUSH l a b");
    let sink = begin_feed(&mut rig);
    for line in ["LPUSH l c d", "RPOP l", "XADD x 5-1 f v", "MSET a 1 b 2"] {
        rig.call(line);
        rig.shard.end_change(TENANT);
    }
    let lines: Vec<String> =
        commands(&sink).iter().map(|args| args.join(&b' ').escape_ascii().to_string()).collect();
    assert_eq!(
        lines,
        ["SELECT 0", "LPUSH l c d", "RPOP l", "XADD x 5-1 f v", "MULTI", "SET a 1", "SET b 2", "EXEC"]
    );
    drop(sink);
    rig.call("DEL a");
    rig.shard.end_change(TENANT);
    assert!(!rig.shard.has_exports());
}

#[test]
fn a_snapshot_fails_after_a_flush_or_beyond_its_limit() {
    let mut rig = Rig::new();
    let fill =
        |rig: &mut Rig| (0..100).for_each(|number| drop(rig.call(&format!("SET k{number} {number:0100}"))));
    fill(&mut rig);
    let limited = rig.shard.begin_snapshot(&cx!(rig), SnapshotOptions { max_backlog_bytes: 5000, ..OPTIONS });
    let unlimited = rig.shard.begin_snapshot(&cx!(rig), SnapshotOptions { delays_writers: true, ..OPTIONS });
    fill(&mut rig);
    assert_eq!(rig.shard.continue_snapshot(&limited, 1).unwrap_err(), SnapshotError::TooSlow);
    assert!(rig.shard.snapshot_backlog_bytes() > 10_000);
    drop(rig.shard.flush(&cx!(rig), &mut rig.effects));
    assert_eq!(rig.shard.continue_snapshot(&unlimited, 1).unwrap_err(), SnapshotError::Flushed);
    assert_eq!(Rig::new().shard.continue_snapshot(&unlimited, 1).unwrap_err(), SnapshotError::Replaced);
}

#[test]
fn replayed_commands_see_keys_whose_time_has_passed() {
    let mut rig = Rig::new();
    let lines = [
        "SELECT 0",
        "SET a 1 PXAT 5",
        "INCR a",
        "PERSIST a",
        "HSET h f 1",
        "HPEXPIREAT h 5 FIELDS 1 f",
        "HPERSIST h FIELDS 1 f",
        "SET gone 1 PXAT 5",
        "SETEX b 10 v",
        "SET c v NX PX 20",
    ];
    replay(&mut rig, lines.iter().map(|line| line.split(' ').map(Bytes::from).collect()).collect());
    assert_eq!(rig.call("GET a"), Reply::bulk("2"));
    assert_eq!(rig.call("HGET h f"), Reply::bulk("1"));
    assert_eq!(rig.call("GET gone"), Reply::Null);
    let state = rig.state();
    assert_eq!([state[&b"b"[..]].1, state[&b"c"[..]].1], [Some(START_MS + 10_000), Some(START_MS + 20)]);
}

#[test]
fn a_json_document_is_exported_only_once_its_restore_is_complete() {
    let mut rig = Rig::new();
    let sink = begin_feed(&mut rig);
    let mut fed = Vec::new();
    for (expected_keys, piece) in super::json::restore_in_pieces("k").into_iter().enumerate() {
        rig.shard.load(&cx!(rig), &[piece.into()], &mut rig.effects);
        rig.shard.end_change(TENANT);
        let snapshot = rig.shard.begin_snapshot(&cx!(rig), OPTIONS);
        let saved = parse(&finish(&mut rig, &snapshot, |_| {}));
        let mut replica = Rig::new();
        fed.extend(commands(&sink));
        replay(&mut replica, fed.clone());
        assert_eq!(saved.len(), expected_keys);
        assert!(saved == dumped(&mut replica));
    }
}
