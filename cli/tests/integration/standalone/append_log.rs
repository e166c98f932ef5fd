//! A standalone process with `appendonly yes` that is killed and restarted.

use super::instance::{Instance, failure};
use std::fs;

#[test]
fn under_always_a_killed_node_recovers_every_write_once() {
    let args = ["--appendonly", "yes", "--appendfsync", "always", "--save", ""];
    let mut redis = Instance::started(&args);
    assert_eq!(
        redis.send(&["SET session s PXAT 99999999999999", "SELECT 3", "RPUSH jobs a b"]),
        "+OK +OK :2"
    );
    for round in 1..=3 {
        assert_eq!(redis.send(&["INCR rounds"]), format!(":{round}"));
        redis.kill();
        redis.start(&args);
        assert!(redis.log().contains("loaded the append-only log"), "{}", redis.log());
    }
    let replies = redis.send(&["GET rounds", "PEXPIRETIME session", "SELECT 3", "LRANGE jobs 0 -1"]);
    assert_eq!(replies, "3 :99999999999999 +OK a b");
    assert!(redis.path("dump.predis/append-log/manifest").exists() && !redis.path("appendonlydir").exists());
}

#[test]
fn only_an_explicit_directive_turns_the_log_off_and_the_keys_are_kept() {
    let mut redis = Instance::new();
    let file = redis.path("redis.conf");
    let text = "appendonly yes\nappendfsync no\nauto-aof-rewrite-min-size 1mb\nauto-aof-rewrite-percentage 0";
    fs::write(&file, text).unwrap();
    let values = |redis: &Instance| {
        let pairs = redis.send(&["CONFIG GET append* auto-aof-*"]);
        pairs.split(' ').skip(1).step_by(2).collect::<Vec<_>>().join(" ")
    };
    redis.start(&[file.to_str().unwrap()]);
    assert_eq!(values(&redis), "no yes 1048576 0");
    assert_eq!(redis.send(&["SET a 1", "WAITAOF 1 0 20000"]), "+OK :1 :0");
    redis.kill();
    redis.start(&[]);
    assert_eq!(values(&redis), "no yes 1048576 0");
    redis.kill();
    redis.start(&["--appendonly", "no"]);
    assert_eq!(values(&redis), "everysec no 67108864 100");
    assert_eq!(redis.send(&["GET a"]), "1");
}

#[test]
fn a_log_in_its_own_directory_is_not_left_behind() {
    let args = ["--appendonly", "yes", "--append-log-dir", "fast-disk"];
    let mut redis = Instance::started(&args);
    assert_eq!(redis.send(&["SET a 1", "WAITAOF 1 0 20000"]), "+OK :1 :0");
    redis.kill();
    assert!(redis.path("fast-disk/manifest").exists());
    let (status, error) = failure(redis.command_line(&args[..2]));
    assert!(status == 1 && error.contains("fast-disk"), "{error}");
    redis.start(&args);
    assert_eq!(redis.send(&["GET a"]), "1");
}
