//! Collections among members of two versions, and within a budget.

use super::*;
use predis_shard::Value;
use predis_types::Rng;
use predis_types::packed::{Unpack, pack};

#[test]
fn a_type_is_written_once_all_members_know_it() {
    let rig = Rig::with_memory(1, 1 << 20);
    rig.engine.executor.set_metadata_version(4);
    assert!(
        matches!(rig.call("HSET h a 1"), Came::Reply(Reply::Error(words)) if words.contains("all nodes are upgraded"))
    );
    assert!(matches!(rig.call("COPY h h DB 1"), Came::Reply(Reply::Error(_))));
    assert_eq!(rig.call("HGET h a"), Came::Reply(Reply::Null));
    rig.engine.executor.set_metadata_version(5);
    assert_eq!(rig.call("HSET h a 1"), Came::Reply(Reply::Integer(1)));
}

#[test]
fn json_is_written_from_metadata_version_8_on() {
    let rig = Rig::with_memory(1, 1 << 20);
    for version in 4..=predis_meta::VERSION {
        rig.engine.executor.set_metadata_version(version);
        for line in ["JSON.SET d $ 1", "JSON.MSET d $ 1", "JSON.MERGE d $ 1"] {
            assert_eq!(
                rig.call(line) == Came::Reply(Reply::ok()),
                version >= 8,
                "{line} at version {version}"
            );
        }
    }
}

#[test]
fn a_collection_stops_growing_before_it_would_evict_itself() {
    let rig = Rig::with_memory(1, 50_000);
    rig.engine.executor.set_metadata_version(5);
    let added = (0..5_000)
        .filter(|name| rig.call(&format!("HSET h f{name} value")) == Came::Reply(Reply::Integer(1)));
    let added = added.count() as i64;
    assert!((1_000..2_000).contains(&added) && rig.used() <= 50_000, "{added}");
    assert_eq!(rig.call("HLEN h"), Came::Reply(Reply::Integer(added)));
}

#[test]
fn a_turn_that_went_over_a_large_collection_is_over() {
    let rig = Rig::with_memory(1, 1 << 30);
    rig.engine.executor.set_metadata_version(5);
    rig.call(&(0..20_000).fold("SADD s".to_owned(), |line, member| line + " " + &member.to_string()));
    for (line, is_over) in
        [("SSCAN s 0", false), ("SINTER s none", false), ("SMEMBERS s", true), ("COPY s t", true)]
    {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let mut turn = rig.engine.executor.batch(Caller::new(TENANT, Protocol::Resp2), 0);
        let request = Request {
            command: predis_resp::lookup(&args).unwrap(),
            args: &args,
            owned: &[],
            hash: turn.hash(b"s"),
        };
        let asked =
            KeyCommand { partition: PartitionId(0), request, tracked_reader: None, may_use_replica: false };
        turn.execute(&asked, &mut Default::default()).unwrap();
        assert_eq!(turn.must_end(), is_over, "{line}");
    }
}

/// Fills collections of each order that are many pages long.
pub(super) fn fill_large(rig: &Rig) {
    (0..1500).for_each(|number| (0..4).for_each(|kind| churn(rig, kind, number)));
}

/// Changes them in one of 100 ways.
pub(super) fn churn(rig: &Rig, way: u64, number: u64) {
    let long = format!("{number:0200}");
    rig.ask(
        0,
        commands(&[&match (way, way % 12) {
            (96, _) => "LTRIM list 700 703".to_owned(),
            (97, _) => "ZREMRANGEBYRANK zset 3 -1".to_owned(),
            (98, _) => "DEL hash".to_owned(),
            (99, _) => "COPY list hash REPLACE".to_owned(),
            (_, 0) => format!("RPUSH list {long}"),
            (_, 1) => format!("HSET hash {number} {way}{long}"),
            (_, 2) => format!("ZADD zset {way} {long}"),
            (_, 3) => format!("XADD stream * f {long}"),
            (_, 4) => format!("LPUSH list {long}"),
            (_, 5) => format!("RPOP list {}", number / 4),
            (_, 6) => format!("LSET list {number} other"),
            (_, 7) => format!("HDEL hash {number}"),
            (_, 8) => format!("ZREM zset {long}"),
            (_, 9) => format!("XTRIM stream MAXLEN {}", 1000 + number),
            _ => format!("EXPIRE list {}", 1 + number),
        }]),
    );
}

/// The number of keys among which [`swap`] renames.
const SWAPPED_KEYS: u64 = 24;

/// Fills the keys that [`swap`] uses with collections of several pages, and with long strings.
pub(super) fn fill_swapped(rig: &Rig) {
    (0..SWAPPED_KEYS).for_each(|key| rebuild(rig, key, key));
}

fn rebuild(rig: &Rig, key: u64, number: u64) {
    let elements = |count| (0..count).map(|at| format!(" {at} {:0900}", number + at)).collect::<String>();
    let line = match number % 4 {
        0 => format!("HSET s{key}{}", elements(150)),
        1 => format!("RPUSH s{key}{}", elements(150)),
        2 => format!("ZADD s{key}{}", elements(10)),
        _ => format!("SET s{key} {number:05000}"),
    };
    rig.ask(0, commands(&[&format!("DEL s{key}"), &line]));
}

/// Renames one of those keys to another, or changes one.
pub(super) fn swap(rig: &Rig, rng: &mut SplitMix64) {
    let [key, other] = [(); 2].map(|()| rng.below(SWAPPED_KEYS));
    let number = rng.below(150);
    let lines = match rng.below(11) {
        0 | 1 => return rebuild(rig, key, number),
        2 => [format!("HSET s{key} {number} new"), format!("RPOP s{key}"), format!("APPEND s{key} x")],
        3 => [format!("HDEL s{key} {number}"), format!("LPUSH s{key} x"), format!("EXPIRE s{key} 1{number}")],
        4 => [key, other, number % SWAPPED_KEYS]
            .map(|key| format!("HEXPIRE s{key} 1{number} FIELDS 1 {number}")),
        _ => [
            format!("RENAME s{key} spare"),
            format!("RENAME s{other} s{key}"),
            format!("RENAME spare s{other}"),
        ],
    };
    rig.ask(0, commands(&lines.each_ref().map(String::as_str)));
}

/// Like [`swap`], but also moves keys between databases and swaps those, several times within one change.
pub(super) fn swap_with_databases(rig: &Rig, rng: &mut SplitMix64) {
    swap(rig, rng);
    let line = |_| match rng.below(7) {
        0 | 1 => format!("SWAPDB {} {}", rng.below(3), rng.below(3)),
        2 => format!("SELECT {}", rng.below(3)),
        3 => format!("RENAME s{} s{}", rng.below(SWAPPED_KEYS), rng.below(2 * SWAPPED_KEYS)),
        _ => format!("MOVE s{} {}", rng.below(SWAPPED_KEYS), rng.below(3)),
    };
    let lines: Vec<String> = (0..6).map(line).collect();
    let caller = Caller { is_colocated: true, ..Caller::new(TENANT, Protocol::Resp3) };
    transaction::transact_as(rig, caller, &[], &lines.iter().map(String::as_str).collect::<Vec<_>>());
}

/// Returns a shard's keys with their expiry times and values. The fields of collections are sorted.
pub(super) fn sorted(shard: &predis_shard::Shard) -> Vec<(bytes::Bytes, Option<u64>, Vec<u8>)> {
    let entries = shard.iterate(TENANT, Default::default(), usize::MAX, u64::MAX).unwrap().entries;
    let fields = |packed: &[u8]| pack(Unpack(packed).collect::<std::collections::BTreeSet<_>>());
    let value = |value: &Value| match value {
        Value::String(string) => string.to_vec(),
        Value::Collection(_, packed) => fields(packed),
    };
    entries.into_iter().map(|entry| (entry.key, entry.expire_at_ms, value(&entry.value))).collect()
}

impl Rig {
    pub(super) fn sorted(&self) -> Vec<(bytes::Bytes, Option<u64>, Vec<u8>)> {
        sorted(&self.engine.partitions.all()[0].lock().replica.as_ref().unwrap().shard)
    }
}

/// Backs up a hash of `len` fields, where one value may have 1000. Returns the number of fields on each page.
fn fields_by_page(len: u32) -> Vec<usize> {
    use predis_shard::{Context, Effect, KeyHasher, Limit, Shard, Tuning};
    let tuning = Tuning::with_base_limit(Limit { fields: 1000, bytes: 1 << 20 });
    let mut shard =
        Shard::new(PartitionId(0), KeyHasher::new([1, 2])).with_tuning(std::sync::Arc::new(tuning));
    let pool = predis_policy::Pool::new(predis_policy::PolicyKind::Lru, 1, u64::MAX);
    let cx = Context {
        tenant: TENANT,
        now_ms: 0,
        wall_ahead_ms: 0,
        tick: 0,
        rng: 0,
        pool: &pool,
        source: predis_shard::Source::ANONYMOUS,
    };
    let names: Vec<[u8; 4]> = (0..len).map(u32::to_le_bytes).collect();
    let fields = pack(names.iter().map(|name| (&name[..], Some(&b"v"[..]))));
    let value = Value::new(1, &fields[..]).unwrap();
    shard.apply(&cx, &Effect::Set { key: &b"hash"[..], value, expire_at_ms: None }, None);

    let mut assembler = predis_changes::PageAssembler::default();
    let mut pager = predis_changes::Pager::default();
    let mut counts = Vec::new();
    while pager.cursor().is_some() {
        let (_, effects) = pager.read(&shard, 4096, |_| None).unwrap();
        for effect in assembler.add(effects, pager.unread()) {
            match effect {
                Effect::Set { value, .. } if counts.is_empty() => {
                    counts.push(Unpack(value.parts().1).count())
                }
                Effect::Edit { fields, .. } if !counts.is_empty() => counts.push(Unpack(&fields).count()),
                other => panic!("unexpected {other:?}"),
            }
        }
    }
    counts
}

#[test]
fn a_backup_joins_a_collection_only_if_it_can_be_restored_as_one_value() {
    assert_eq!(fields_by_page(1000), [1000]);
    let counts = fields_by_page(1001);
    assert!(counts.iter().all(|count| *count < 200), "{counts:?}");
    assert_eq!(counts.iter().sum::<usize>(), 1001);
}
