//! Replies, errors, keyspace notifications and admission of HGETDEL, HGETEX, HSETEX, MSETEX and SET IFEQ. The error texts are
//! those of Redis 8.8.

use predis_policy::PolicyKind;
use predis_resp::lookup;

use super::rig::{Rig, cx};
use crate::{Cost, Kind, events};

const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";
const SYNTAX: &str = "-ERR syntax error";

fn args_of(line: &str) -> Vec<&[u8]> {
    line.split(' ').map(str::as_bytes).collect()
}

#[test]
fn set_ifeq_writes_only_over_the_expected_string() {
    Rig::new().script(&[
        ("SET k new IFEQ \"\"", "nil"),
        ("SET k 10 EX 9", "OK"),
        ("SET k new IFEQ 010", "nil"),
        ("SET k new IFEQ other GET", "\"10\""),
        ("SET k NX GET IFEQ 10 KEEPTTL", "\"10\""),
        ("TTL k", ":9"),
        ("SET k last IFEQ NX", "OK"),
        ("TTL k", ":-1"),
        ("SET k v IFEQ", SYNTAX),
        ("SET k v XX IFEQ last", SYNTAX),
        ("SET k v IFEQ last NX", SYNTAX),
        ("HSET h f v", ":1"),
        ("SET h v IFEQ v", WRONG_TYPE),
    ]);
}

#[test]
fn keepttl_does_not_delete_a_key_in_its_last_millisecond() {
    Rig::new().script(&[
        ("MSETEX 2 a 1 b 1 PX 5", ":1"),
        ("SLEEP 5", ""),
        ("SET a 2 KEEPTTL", "OK"),
        ("MSETEX 1 b 2 KEEPTTL", ":1"),
        ("MGET a b", "[\"2\" \"2\"]"),
        ("SLEEP 1", ""),
        ("EXISTS a b", ":0"),
    ]);
}

#[test]
fn msetex_sets_all_keys_or_none() {
    Rig::new().script(&[
        ("MSETEX 2 a 1 b 2 EX 9 NX", ":1"),
        ("MSETEX 2 c 3 a 3 NX", ":0"),
        ("MSETEX 2 a 3 c 3 XX", ":0"),
        ("MGET a b c", "[\"1\" \"2\" nil]"),
        ("MSETEX 2 a 4 c 4 KEEPTTL", ":1"),
        ("TTL a", ":9"),
        ("TTL c", ":-1"),
        ("MSETEX 1 b 5 XX", ":1"),
        ("TTL b", ":-1"),
        ("MSETEX 0 a 1", "-ERR invalid numkeys value"),
        ("MSETEX 2147483648 a 1", "-ERR invalid numkeys value"),
        ("MSETEX 2 a 1 b", "-ERR wrong number of key-value pairs"),
        ("MSETEX 1 a 1 NX EX 0", "-ERR invalid expire time in 'msetex' command"),
        ("MSETEX 1 a 1 GET", SYNTAX),
        ("MSETEX 1 a 1 IFEQ 4", SYNTAX),
        ("MSETEX 1 a 1 b 2", SYNTAX),
    ]);
}

#[test]
fn hash_commands_reject_bad_arguments_without_a_change() {
    let one_of = |last| format!("-ERR Only one of EX, PX, EXAT, PXAT or {last} arguments can be specified");
    let mut rig = Rig::new();
    rig.script(&[("HSET h a 1", ":1"), ("SET s v", "OK")]);
    rig.take_effects();
    rig.script(&[
        ("HGETDEL s FIELDX 1 a", WRONG_TYPE),
        ("HGETDEL h FIELDX 1 a", "-ERR Mandatory argument FIELDS is missing or not at the right position"),
        ("HGETDEL h FIELDS 0 a", "-ERR Number of fields must be a positive integer"),
        ("HGETDEL h FIELDS 2 a", "-ERR The `numfields` parameter must match the number of arguments"),
        ("HGETEX s FIELDX 1 a", WRONG_TYPE),
        ("HGETEX h KEEPTTL FIELDS 1 a", "-ERR unknown argument: KEEPTTL"),
        ("HGETEX h FIELDS 1 a b\r\nc", "-ERR unknown argument: b  c"),
        ("HGETEX h EX 5 PERSIST", &one_of("PERSIST")),
        ("HGETEX h EX 5 FIELDS", "-ERR wrong number of arguments for 'hgetex' command"),
        ("HGETEX h FIELDS 2 a", "-ERR wrong number of arguments"),
        ("HGETEX h FIELDS 2147483648 a", "-ERR invalid number of fields"),
        ("HGETEX h FIELDS 1 a EX", "-ERR missing expire time"),
        ("HGETEX h FIELDS 1 a FIELDS 1 a", "-ERR FIELDS keyword specified multiple times"),
        ("HGETEX h EX -1 FIELDS 1 a", "-ERR invalid expire time, must be >= 0"),
        ("HSETEX s FIELDS 1 a 1", WRONG_TYPE),
        ("HSETEX s PERSIST FIELDS 1 a 1", "-ERR unknown argument: PERSIST"),
        ("HSETEX h FNX FNX FIELDS 1 a 1", "-ERR Only one of FXX or FNX arguments can be specified"),
        ("HSETEX h KEEPTTL PX 1 FIELDS 1 a 1", &one_of("KEEPTTL")),
        ("HSETEX h FIELDS 2 a 1 b", "-ERR wrong number of arguments"),
        ("HSETEX h EX 9223372036854775807 FIELDS 1 a 1", "-ERR invalid expire time in 'hsetex' command"),
    ]);
    assert_eq!(rig.take_effects(), []);
}

#[test]
fn field_options_may_follow_the_fields_and_leave_the_keys_expiry_alone() {
    Rig::new().script(&[
        ("HSETEX h FIELDS 2 a 1 b 2 KEEPTTL", ":1"),
        ("OBJECT ENCODING h", "\"listpack\""),
        ("EXPIRE h 100", ":1"),
        ("HSETEX h FIELDS 1 a 3 EX 5 FXX", ":1"),
        ("HGETEX h FIELDS 2 b missing EX 7", "[\"2\" nil]"),
        ("HTTL h FIELDS 3 a b missing", "[:5 :7 :-2]"),
        ("TTL h", ":100"),
        ("HGETDEL h FIELDS 3 a a b", "[\"3\" nil \"2\"]"),
        ("EXISTS h", ":0"),
    ]);
}

/// Executes a command as the engine does when notifications are on, and returns the names of its events.
fn notified(rig: &mut Rig, line: &str) -> String {
    let args = args_of(line);
    let request = rig.shard.request(lookup(&args).unwrap(), &args);
    rig.shard.expire_fields_for(&cx!(rig), &request, &mut rig.effects);
    let expired = rig.take_effects();
    rig.call(line);
    let effects = rig.take_effects();
    let all = events(None, &expired).into_iter().chain(events(Some(&request), &effects));
    all.map(|event| event.name).collect::<Vec<_>>().join(" ")
}

#[test]
fn notifications_name_what_the_options_did() {
    let mut rig = Rig::new();
    for (line, names) in [
        ("MSETEX 2 a KEEPTTL b 2 EX 9", "set expire set expire"),
        ("MSETEX 2 a 1 b 2 NX", ""),
        ("SET a 1 IFEQ KEEPTTL EX 9", "set expire"),
        ("MSETEX 1 a 1 KEEPTTL", "set"),
        ("SETEX a 9 KEEPTTL", "set expire"),
        ("HSETEX h FIELDS 3 a 1 b 2 c 3", "hset"),
        ("HGETEX h PERSIST FIELDS 1 a", ""),
        ("HSETEX h EX 9 FIELDS 1 a 1", "hset hexpire"),
        ("HSETEX h KEEPTTL FIELDS 1 a 2", "hset"),
        ("HSETEX h FNX FIELDS 1 a 2", ""),
        ("HGETEX h PERSIST FIELDS 1 a", "hpersist"),
        ("HGETEX h EX 9 FIELDS 1 missing", ""),
        ("HGETEX h EX 9 FIELDS 2 a b", "hexpire"),
        ("HGETEX h EX 0 FIELDS 1 a", "hdel"),
        ("HSETEX h EXAT 1 FIELDS 1 b 1", "hset hdel"),
        ("HGETDEL h FIELDS 1 c", "hdel del"),
        ("HSETEX h PX 5 FIELDS 1 a 1", "hset hexpire"),
    ] {
        assert_eq!(notified(&mut rig, line), names, "{line}");
    }
    rig.now_ms += 6;
    assert_eq!(notified(&mut rig, "HGETEX h EX 9 FIELDS 1 a"), "hexpired del");
}

#[test]
fn values_that_exceed_the_budget_together_are_not_admitted() {
    let mut rig = Rig::with_budget(Cost::Memory, PolicyKind::Lru, 10_000);
    let mut admits = |lines: &[&str]| {
        let lines: Vec<String> = lines.iter().map(|line| line.replace("big", &"v".repeat(6_000))).collect();
        let args: Vec<Vec<&[u8]>> = lines.iter().map(|line| args_of(line)).collect();
        let requests: Vec<_> =
            args.iter().map(|args| rig.shard.request(lookup(args).unwrap(), args)).collect();
        requests.iter().all(|request| rig.shard.admits(&cx!(rig), request, &mut rig.effects))
            && rig.shard.admits_together(&cx!(rig), &requests, &mut rig.effects)
    };
    assert!(admits(&["MSETEX 2 a big b small EX 9"]));
    assert!(!admits(&["MSETEX 2 a big b big EX 9"]));
    assert!(admits(&["MSETEX 1 a big", "MSETEX 1 a big"]));
    assert!(!admits(&["MSETEX 1 a big", "MSETEX 1 b big"]));
    assert!(admits(&["SET a big IFEQ big"]));
    assert!(admits(&["HSETEX h EX 9 FIELDS 1 a big"]));
    assert!(!admits(&["HSETEX h EX 9 FIELDS 2 a big b big"]));
}

#[test]
fn field_expiry_is_held_back_until_all_nodes_know_it() {
    let rig = Rig::new();
    for line in ["HSETEX h EX 9 FIELDS 1 a 1", "HGETEX h EX 9 FIELDS 1 a"] {
        let args = args_of(line);
        let request = rig.shard.request(lookup(&args).unwrap(), &args);
        assert!(Kind::ensure_writable(&request, 5).is_err(), "{line}");
        assert_eq!(Kind::ensure_writable(&request, 6), Ok(()), "{line}");
    }
}
