//! JSON documents as keys: their chunks, expiry, budgets and restores.

use bytes::Bytes;
use predis_policy::PolicyKind;
use predis_resp::Reply;
use predis_types::packed::{Unpack, pack};
use predis_types::{Rng, SplitMix64};

use super::rig::{Rig, cx, show};
use crate::types::json::chunks;
use crate::{Cost, Effect, Kind, Value};

fn string(len: usize) -> String {
    format!("\"{}\"", "x".repeat(len))
}

/// Returns the size of the fields that were written since the last call.
fn written_bytes(rig: &mut Rig) -> usize {
    let size = |effect| match effect {
        Effect::Set { value, .. } => Value::size_bytes(&value),
        Effect::Edit { fields, .. } => Bytes::len(&fields),
        _ => 0,
    };
    rig.take_effects().into_iter().map(size).sum()
}

/// Returns the effects with which a backup restores a large document in two pieces.
pub(super) fn restore_in_pieces(key: &'static str) -> [Effect; 2] {
    let fields = chunks::pack(string(30_000).as_bytes());
    let value = Value::Collection(Kind::JSON, pack(Unpack(&fields).take(1)).into());
    [
        Effect::Set { key: key.into(), value, expire_at_ms: Some(1 << 50) },
        Effect::Edit { key: key.into(), kind: Kind::JSON, fields: pack(Unpack(&fields).skip(1)).into() },
    ]
}

#[test]
fn a_document_is_a_key_like_any_other() {
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value";
    Rig::new().script(&[
        ("JSON.SET a $ {}", "OK"),
        ("TYPE a", "ReJSON-RL"),
        ("GET a", wrong_type),
        ("PEXPIRE a 100", ":1"),
        ("JSON.SET a $ [1]", "OK"),
        ("JSON.ARRAPPEND a $ 2", "[:2]"),
        ("COPY a b", ":1"),
        ("RENAME b c", "OK"),
        ("PTTL c", ":100"),
        ("SET s 1", "OK"),
        ("JSON.SET s $ 1", wrong_type),
        ("JSON.MGET a b c s [1]", r#"["2" nil "2" nil]"#),
        ("JSON.MSET a $ 0 s $ 0", wrong_type),
        ("JSON.MSET a $ 0 b $", "-ERR wrong number of arguments for 'json.mset' command"),
        ("JSON.MSET a $[0] [0] b $ 7 a $[0][0] 5", "OK"),
        ("JSON.MGET a b .", r#"["[[5],2]" "7"]"#),
        ("SLEEP 101", ""),
        ("JSON.GET a", "nil"),
    ]);
}

#[test]
fn edits_of_chunks_agree_with_a_vector() {
    for seed in 0..8 {
        let mut rng = SplitMix64::new(seed);
        let mut below = |bound: usize| rng.below(bound as u64) as usize;
        let mut rig = Rig::new();
        let mut model: Vec<String> = Vec::new();
        rig.call("JSON.SET k $ [[]]");
        for step in 0..300 {
            let max_len = [10, 3000, 30_000][below(3)];
            let element = format!("[{step},{}]", string(below(max_len)));
            let at = below(model.len() + 1);
            let stride = 1 + below(9);
            let line = match below(20) {
                0 => {
                    (at..model.len()).step_by(stride).rev().for_each(|index| drop(model.remove(index)));
                    format!("JSON.DEL k $[0][{at}::{stride}]")
                }
                1..5 => {
                    model.iter_mut().skip(at).step_by(stride).for_each(|old| old.clone_from(&element));
                    format!("JSON.SET k $[0][{at}::{stride}] {element} XX")
                }
                _ => {
                    model.insert(at, element.clone());
                    format!("JSON.ARRINSERT k $[0] {at} {element}")
                }
            };
            assert!(!rig.call(&line).is_error());
            rig.take_effects();
            assert!(
                rig.call("JSON.GET k") == Reply::bulk(format!("[[{}]]", model.join(","))),
                "seed {seed}, step {step}"
            );
        }
    }
}

#[test]
fn a_small_edit_of_a_large_document_is_a_small_change() {
    let mut rig = Rig::new();
    rig.call(&format!("JSON.SET k $ [1,{0},[],{0},9]", string(1 << 19)));
    assert!(written_bytes(&mut rig) > 1 << 20);
    rig.script(&[("JSON.NUMINCRBY k $[0,4] 1", "[:2 :10]")]);
    assert!(written_bytes(&mut rig) < 17 << 10);
    // Insertions at one place use up the gaps between positions again and again.
    for _ in 0..400 {
        rig.call(&format!("JSON.ARRINSERT k $[2] 0 {}", string(5000)));
    }
    assert!(written_bytes(&mut rig) / 400 < 64 << 10);
    rig.script(&[("JSON.ARRLEN k [2]", ":400")]);
    assert!(
        rig.runs_long("JSON.GET k $[4]")
            && !rig.runs_long("JSON.SET k $ 1")
            && !rig.runs_long("JSON.GET other")
    );
}

#[test]
fn a_document_cannot_outgrow_the_budget_but_can_be_replaced() {
    let mut rig = Rig::with_budget(Cost::Memory, PolicyKind::Lru, 1 << 20);
    let set = format!("JSON.SET k $ [{},0,0,0,0,0]", string(600_000));
    rig.script(&[(&set, "OK"), (&set, "OK")]);
    assert!(show(&rig.call(&format!("JSON.SET k $[1:] {}", string(100_000)))).starts_with("-OOM"));
    rig.script(&[("JSON.GET k [1]", "\"0\"")]);
}

#[test]
fn a_document_cannot_be_read_before_its_last_piece() {
    let mut rig = Rig::new();
    let [first, last] = restore_in_pieces("k");
    rig.shard.load(&cx!(rig), &[first.into()], &mut rig.effects);
    for line in ["JSON.GET k", "JSON.MGET k $", "JSON.CLEAR k", "DUMP k"] {
        assert!(show(&rig.call(line)).contains("incomplete"), "{line}");
    }
    rig.shard.load(&cx!(rig), &[last.into()], &mut rig.effects);
    rig.script(&[("JSON.STRLEN k", ":30000")]);
}

#[test]
fn restore_waits_until_all_members_know_the_type() {
    let mut rig = Rig::new();
    rig.call("JSON.SET k $ 1");
    let Reply::Bulk(payload) = rig.call("DUMP k") else { panic!("no payload") };
    let restore = ["RESTORE".into(), "copy".into(), "0".into(), payload];
    rig.shard.tuning.set_metadata_version(7);
    assert!(show(&rig.run(&restore)).contains("until all nodes are upgraded"));
    rig.shard.tuning.set_metadata_version(8);
    assert_eq!(rig.run(&restore), Reply::ok());
}
