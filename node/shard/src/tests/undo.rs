//! Undoing changes, on the primary and on a replica that receives all effects.

use bytes::Bytes;
use predis_policy::PolicyKind;
use predis_resp::lookup;
use predis_types::packed::Unpack;
use predis_types::{Rng, SplitMix64};

use super::export::{random_write, write};
use super::rig::{Rig, TENANT, cx};
use crate::types::{Kind, field_expiry};
use crate::{Cost, Effect, Effects, Evicted, HashPosition, Journal, UndoLog, Value};

struct Tentative<'a>(&'a mut Effects, &'a mut UndoLog);

impl Journal for Tentative<'_> {
    fn record(&mut self, effect: &Effect<&[u8]>, owned: Option<&Bytes>) {
        self.0.record(effect, owned);
    }

    fn undo_log(&mut self) -> Option<&mut UndoLog> {
        Some(self.1)
    }
}

fn execute(rig: &mut Rig, log: &mut UndoLog, line: &str) {
    let args: Vec<&str> = line.split(' ').collect();
    rig.shard.execute(&cx!(rig), lookup(&args).unwrap(), &args, &mut Tentative(&mut rig.effects, log));
}

/// Returns all keys. The fields are sorted, because their order depends on how a collection is stored.
fn contents(rig: &Rig) -> Vec<(Bytes, Value, Option<u64>)> {
    let page = rig.shard.iterate(TENANT, HashPosition::START, usize::MAX, u64::MAX).unwrap();
    let sorted = |key: &[u8], value: Value| {
        let Value::Collection(mut kind, mut packed) = value else { return value };
        // These hashes have an index, and may stay converted.
        if key.starts_with(b"w") && kind == Kind::HASH {
            kind = Kind::EXPIRING_HASH;
            packed = field_expiry::convert(Unpack(&packed)).into();
        }
        let mut fields: Vec<_> = Unpack(&packed).collect();
        fields.sort_unstable();
        Value::Collection(kind, predis_types::packed::pack(fields).into())
    };
    page.entries
        .into_iter()
        .map(|entry| (entry.key.clone(), sorted(&entry.key, entry.value), entry.expire_at_ms))
        .collect()
}

fn assert_undone(rig: &mut Rig, replica: &mut Rig, lines: &[String]) {
    let before = contents(rig);
    let mut log = UndoLog::default();
    lines.iter().for_each(|line| execute(rig, &mut log, line));
    while !log.is_empty() {
        rig.shard.undo(&cx!(rig), &mut log, 1_000, &mut rig.effects);
    }
    for effect in rig.take_effects() {
        replica.shard.apply(&cx!(replica), &effect.borrowed(), None);
    }
    assert!(contents(rig) == before && contents(replica) == before, "{lines:?}");
}

/// Checks that the commands can be undone, and returns the size of their undo log.
fn undo_log_bytes(rig: &mut Rig, lines: &[String]) -> u64 {
    assert_undone(rig, &mut Rig::new(), lines);
    let mut log = UndoLog::default();
    lines.iter().for_each(|line| execute(rig, &mut log, line));
    log.size_bytes()
}

#[test]
fn any_writes_are_undone() {
    for seed in 0..8 {
        let mut rng = SplitMix64::new(seed);
        let mut rig = Rig::new();
        let mut replica = Rig::new();
        for _ in 0..25 {
            write(&mut rig, &mut rng, 20);
            rig.now_ms += rng.below(4) / 3 * 2_000_000;
            let lines: Vec<String> = (0..=rng.below(40)).map(|_| random_write(&mut rng)).collect();
            assert_undone(&mut rig, &mut replica, &lines);
        }
    }
}

#[test]
fn large_values_are_restored_and_a_small_change_saves_little() {
    let mut rig = Rig::new();
    let mut replica = Rig::new();
    for number in 0..1_500 {
        rig.call(&format!("HSET hash {number} {number:01000}"));
        rig.call(&format!("ZADD sorted {number} {number}"));
    }
    rig.script(&[("SETRANGE string 999999 x", ":1000000"), ("EXPIRE hash 100", ":1")]);
    for line in
        ["DEL hash string", "RENAME hash sorted", "SET sorted 1", "APPEND string y", "ZPOPMIN sorted 1500"]
    {
        assert_undone(&mut rig, &mut replica, &[line.to_owned()]);
    }
    let mut log = UndoLog::default();
    ["HSET hash 1 x", "APPEND string y", "PERSIST hash"]
        .iter()
        .for_each(|line| execute(&mut rig, &mut log, line));
    assert!(log.size_bytes() < 4_000);
    execute(&mut rig, &mut log, "DEL hash");
    assert!(log.size_bytes() > 1_500_000);
}

#[test]
fn renames_are_undone_without_a_copy() {
    let mut rng = SplitMix64::new(1);
    let mut rig = Rig::new();
    let mut replica = Rig::new();
    let long = "v".repeat(5_000);
    for _ in 0..100 {
        rig.call(&format!("HSET k{} {} {long}", rng.below(3), rng.below(9)));
        let line = |_| match rng.below(8) {
            0 => format!("DEL k{}", rng.below(3)),
            1 => format!("EXPIRE k{} {}", rng.below(3), 1 + rng.below(100)),
            2..5 => format!("HSET k{} {} {}{long}", rng.below(3), rng.below(9), rng.below(9)),
            _ => format!("RENAME k{} k{}", rng.below(3), rng.below(3)),
        };
        assert_undone(&mut rig, &mut replica, &(0..20).map(line).collect::<Vec<_>>());
    }
    let mut rig = Rig::new();
    rig.call(&format!("HSET a field {long}"));
    assert!(undo_log_bytes(&mut rig, &["RENAME a b".to_owned()]) < 100);
}

#[test]
fn rewriting_the_same_data_saves_it_only_once() {
    for command in ["SET key", "HSET key field", "SETRANGE key 5"] {
        let mut rig = Rig::new();
        let lines: Vec<String> = (0..100).map(|number| format!("{command} {number:010000}")).collect();
        rig.call(&lines[50]);
        assert!(undo_log_bytes(&mut rig, &lines) < 50_000, "{command}");
    }
}

#[test]
fn a_loop_of_appends_or_expiry_changes_keeps_the_log_small() {
    for command in ["APPEND key", "EXPIRE key"] {
        let mut rig = Rig::new();
        rig.call("SETRANGE key 99999 x");
        let lines: Vec<String> = (1..10_000).map(|number| format!("{command} {number}")).collect();
        assert!(undo_log_bytes(&mut rig, &lines) < 5_000, "{command}");
    }
}

#[test]
fn overlapping_writes_to_large_strings_are_undone() {
    let mut rng = SplitMix64::new(1);
    let mut rig = Rig::new();
    let mut replica = Rig::new();
    for _ in 0..100 {
        rig.call(&format!("SET key {:04090}", rng.below(u64::MAX)));
        let line = |_| match rng.below(12) {
            0 => "DEL key".to_owned(),
            1 => format!("EXPIRE key {}", 1 + rng.below(100)),
            2..6 => format!("APPEND key {}", rng.below(1_000)),
            _ => format!("SETRANGE key {} {}", 4_080 + rng.below(40), rng.below(1 << 40)),
        };
        assert_undone(&mut rig, &mut replica, &(0..20).map(line).collect::<Vec<_>>());
    }
}

#[test]
fn watch_ignores_a_change_that_was_undone_but_not_an_earlier_one() {
    let mut rig = Rig::new();
    let early = rig.shard.watch(&cx!(rig), &[b"key"], &mut rig.effects);
    rig.call("SET key 1");
    let late = rig.shard.watch(&cx!(rig), &[b"key"], &mut rig.effects);
    assert_undone(&mut rig, &mut Rig::new(), &["INCR key".to_owned(), "DEL key".to_owned()]);
    let is_unchanged =
        [early, late].map(|since| rig.shard.is_unchanged(&cx!(rig), b"key", since, &mut rig.effects));
    assert_eq!(is_unchanged, [false, true]);
}

#[test]
fn a_locked_key_is_neither_evicted_nor_expired() {
    let is_locked = |key: &[u8]| key == b"locked";
    for policy in PolicyKind::ALL.into_iter().filter(|policy| *policy != PolicyKind::Noeviction) {
        let mut rig = Rig::with_budget(Cost::Object, policy, 0);
        rig.script(&[("SET locked 1 PX 20", "OK"), ("SET free 1 PX 10", "OK")]);
        let mut was_chosen = false;
        for _ in 0..100 {
            rig.tick += 1;
            let (_, class) = rig.pool.victim().unwrap();
            was_chosen |=
                rig.shard.evict_unlocked(&cx!(rig), class, &is_locked, &mut rig.effects) == Evicted::Locked;
        }
        assert!(was_chosen && !rig.shard.contains_key(TENANT, b"free"), "{policy:?}");
        rig.now_ms += 30;
        assert_eq!(rig.shard.expire(&cx!(rig), 10, &is_locked, &mut rig.effects).len(), 0);
        assert_eq!(rig.evict(), 1, "{policy:?}");
    }
}
