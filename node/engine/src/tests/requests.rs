//! What is asked of one partition, and in which order.

use super::*;
use predis_shard::{HashPosition, ScanOptions};

#[test]
fn each_command_sees_the_earlier_ones() {
    let rig = Rig::new(1);
    let lines = ["SET k 1", "INCR k", "GET k", "DEL k", "GET k", "INCR k", "APPEND k"];
    let mut answers = rig.ask(0, commands(&lines));
    let last = answers.pop().unwrap();
    assert_eq!(answers, [ok(), number(2), text("2"), number(1), nil(), number(1)]);
    assert!(matches!(last, Came::Reply(Reply::Error(text)) if text.contains("'append'")));
}

#[test]
fn writes_beyond_the_budget_evict_the_oldest_keys() {
    let rig = Rig::with_memory(4, 3_000_000);
    let value = "v".repeat(100_000);
    let lines: Vec<String> = (0..100).map(|i| format!("SET k{i} {i}{value}")).collect();
    let mut lines: Vec<&str> = lines.iter().map(String::as_str).collect();
    lines.extend(["STRLEN k99", "STRLEN k0"]);
    let answers = rig.ask(2, commands(&lines));
    assert_eq!(answers.len(), 102);
    assert!(answers[..100].iter().all(|answer| *answer == ok()));
    assert_eq!(answers[100..], [number(100_002), number(0)], "the newest stay, the oldest went");
    assert!(rig.used() <= 3_000_000);
}

#[test]
fn work_on_all_keys_of_a_partition() {
    let rig = Rig::new(1);
    assert_eq!(rig.ask(0, KeyspaceCommand::RandomKey), [Came::Answer(KeyspaceReply::Key(None))]);
    rig.call("SET k v");
    let key = || Bytes::from_static(b"k");
    let slot = key_slot(b"k");
    let options = ScanOptions::default();
    for (work, expected) in [
        (KeyspaceCommand::Len, Came::Answer(KeyspaceReply::Count(1))),
        (KeyspaceCommand::RandomKey, Came::Answer(KeyspaceReply::Key(Some(key())))),
        (
            KeyspaceCommand::Keys { pattern: Bytes::from_static(b"*") },
            Came::Answer(KeyspaceReply::Keys(vec![key()])),
        ),
        (
            KeyspaceCommand::Keys { pattern: Bytes::from_static(b"x*") },
            Came::Answer(KeyspaceReply::Keys(Vec::new())),
        ),
        (KeyspaceCommand::CountKeysInSlot(slot), Came::Answer(KeyspaceReply::Count(1))),
        (KeyspaceCommand::KeysInSlot { slot, limit: 5 }, Came::Answer(KeyspaceReply::Keys(vec![key()]))),
        (KeyspaceCommand::KeysInSlot { slot, limit: 0 }, Came::Answer(KeyspaceReply::Keys(Vec::new()))),
        (
            KeyspaceCommand::Scan { from: HashPosition::START, options },
            Came::Answer(KeyspaceReply::Page(predis_shard::ScanPage { keys: vec![key()], next: None })),
        ),
    ] {
        assert_eq!(rig.ask(0, work), [expected]);
    }
    rig.call("GET k");
    let stats = rig.engine.memory.stats(TENANT);
    assert_eq!((stats.keys, stats.counters.hits), (1, 1));
    rig.engine.memory.reset_counters(TENANT);
    assert_eq!(rig.engine.memory.stats(TENANT).counters.hits, 0);
    assert_eq!(rig.ask(0, KeyspaceCommand::Flush), [Came::Answer(KeyspaceReply::Done)]);
    assert_eq!(rig.ask(0, KeyspaceCommand::Len), [Came::Answer(KeyspaceReply::Count(0))]);
    assert_eq!(rig.used(), 0);
}

#[test]
fn random_keys_vary_between_calls() {
    let rig = Rig::new(1);
    for i in 0..50 {
        rig.call(&format!("SET k{i} v"));
    }
    let drawn: Vec<Vec<Came>> = (0..20).map(|_| rig.ask(0, KeyspaceCommand::RandomKey)).collect();
    assert!(drawn.iter().any(|answer| *answer != drawn[0]));
}

#[tokio::test]
async fn a_long_command_is_recognized_in_its_own_database() {
    let rig = Rig::new(1);
    let call = async |database, may_block, line: &str| {
        let database = predis_types::Database::new(database).unwrap();
        let caller = Caller { database, may_block, ..Caller::new(TENANT, Protocol::Resp3) };
        Came::from(rig.engine.executor.execute(caller, PartitionId(0), &command(line)).await)
    };
    call(1, true, &format!("RPUSH k{}", " a".repeat(predis_shard::LONG_WORK))).await;
    assert_eq!(call(1, false, "LRANGE k 0 -1").await, Came::Refused(Rejection::WouldBlock));
    assert_eq!(call(0, false, "LRANGE k 0 -1").await, Came::Reply(Reply::Array(Vec::new())));
}
