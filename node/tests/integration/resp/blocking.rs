//! Commands that wait, and numbered databases.

use super::routing::partition_of;
use super::*;

/// A client that waits with a command.
async fn waiting(rig: &Rig, line: &str) -> Client {
    let blocked = || rig.server.sessions().iter().filter(|session| session.is_blocked()).count();
    let (mut client, before) = (rig.client(), blocked());
    client.send(line).await;
    while blocked() == before {
        tokio::task::yield_now().await;
    }
    client
}

#[tokio::test]
async fn those_who_wait_are_served_in_order_within_the_step_that_brings_something() {
    let rig = Rig::new().await;
    let (mut mover, mut second) =
        (waiting(&rig, "BLMOVE {k}a {k}b LEFT LEFT 0").await, waiting(&rig, "BLPOP {k}a 0").await);
    let (mut behind, mut client) = (waiting(&rig, "BLPOP {k}b 0").await, rig.client());
    client.raw(b"RPUSH {k}a 1 2 3\r\nLRANGE {k}a 0 -1\r\n").await;
    assert_eq!((client.reply().await, items(client.reply().await)), (Reply::Integer(3), vec![bulk("3")]));
    assert_eq!(mover.reply().await, bulk("1"));
    assert_eq!(items(second.reply().await), [bulk("{k}a"), bulk("2")]);
    assert_eq!(items(behind.reply().await), [bulk("{k}b"), bulk("1")]);
}

#[tokio::test]
async fn waiting_ends_with_its_time_its_client_an_operators_word_or_its_partition() {
    let rig = Rig::new().await;
    let mut unblocked = waiting(&rig, "BLPOP k 0").await;
    drop(waiting(&rig, "BLPOP k 0").await);
    let mut client = rig.client();
    assert_eq!(client.call("BLPOP k 0.02").await, Reply::NullArray);
    assert_eq!(client.call("CLIENT UNBLOCK 1 ERROR").await, Reply::Integer(1));
    assert!(text_of(&unblocked.reply().await).starts_with("UNBLOCKED"));
    client.call("RPUSH k kept").await;
    assert_eq!(client.call("LPOP k").await, bulk("kept"));
    let mut moved = waiting(&rig, "XREAD BLOCK 0 STREAMS k $").await;
    rig.give_away(&[partition_of("k")]).await;
    assert!(text_of(&moved.reply().await).starts_with("MOVED"));
}

#[tokio::test]
async fn a_blocked_group_reader_fails_when_its_stream_expires_and_a_plain_reader_keeps_waiting() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    for line in ["XGROUP CREATE k group $ MKSTREAM", "PEXPIRE k 5"] {
        client.call(line).await;
    }
    let mut plain = waiting(&rig, "XREAD BLOCK 0 STREAMS k $").await;
    let mut member = waiting(&rig, "XREADGROUP GROUP group member BLOCK 0 STREAMS k >").await;
    rig.clock.advance_ms(9);
    assert_eq!(rig.serving.engine.memory.expire(9).removed, 1);
    assert!(text_of(&member.reply().await).starts_with("NOGROUP"));
    client.call("XADD k 1 field value").await;
    assert_eq!(items(plain.reply().await).len(), 1);
}

#[tokio::test]
async fn a_blocked_group_reader_fails_when_its_stream_is_evicted() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    assert_eq!(client.call("CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru").await, Reply::ok());
    agent::apply(&rig.serving, &rig.serving.meta.published());
    client.call("XGROUP CREATE k group $ MKSTREAM").await;
    let mut member = waiting(&rig, "XREADGROUP GROUP group member BLOCK 0 STREAMS k >").await;
    for number in 0..200 {
        rig.clock.advance_ms(200);
        client.call(&format!("SETRANGE {{k}}{number} 20000 x")).await;
    }
    assert_eq!(client.call("EXISTS k").await, Reply::Integer(0));
    assert!(text_of(&member.reply().await).starts_with("NOGROUP"));
}

#[tokio::test]
async fn info_counts_each_key_that_clients_are_blocked_on_once() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    client.call("XGROUP CREATE s group $ MKSTREAM").await;
    let mut blocked = Vec::new();
    for line in [
        "BLPOP {k}a {k}b {k}a 0",
        "BLPOP {k}a 0",
        "XREAD BLOCK 0 STREAMS s $",
        "XREADGROUP GROUP group member BLOCK 0 STREAMS s >",
    ] {
        blocked.push(waiting(&rig, line).await);
    }
    for (line, total, on_no_key) in
        [("PING", 3, 1), ("RPUSH {k}b 1", 2, 1), ("DEL s", 2, 0), ("XADD s 1 f v", 1, 0)]
    {
        client.call(line).await;
        let expected = format!("total_blocking_keys:{total}\r\ntotal_blocking_keys_on_nokey:{on_no_key}\r\n");
        assert!(text_of(&client.call("INFO clients").await).contains(&expected), "after {line}");
    }
}

#[tokio::test]
async fn databases_keep_apart() {
    let rig = Rig::new().await;
    let (mut first, mut ninth) = (waiting(&rig, "BLPOP k 0").await, rig.client());
    for line in ["SELECT 9", "RPUSH k a b", "SET other 1"] {
        ninth.call(line).await;
    }
    assert_eq!(items(ninth.call("KEYS k*").await), [bulk("k")]);
    assert_eq!(ninth.call("MOVE k 0").await, Reply::Integer(1));
    assert_eq!(items(first.reply().await), [bulk("k"), bulk("a")]);
    ninth.call("FLUSHDB").await;
    assert_eq!([first.call("DBSIZE").await, ninth.call("DBSIZE").await], [1, 0].map(Reply::Integer));
}

#[tokio::test]
async fn a_pipeline_of_pops_takes_what_is_there_and_then_blocks() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    client.raw(b"RPUSH k a b\r\nBLPOP k 0\r\nBRPOP k 0\r\nBLPOP k 0\r\nLLEN k\r\n").await;
    assert_eq!(client.reply().await, Reply::Integer(2));
    for element in ["a", "b"] {
        assert_eq!(items(client.reply().await), [bulk("k"), bulk(element)]);
    }
    rig.client().call("RPUSH k c d").await;
    assert_eq!(items(client.reply().await), [bulk("k"), bulk("c")]);
    assert_eq!(client.reply().await, Reply::Integer(1));
    assert!(text_of(&client.call("BZPOPMIN k 0").await).starts_with("WRONGTYPE"));
    assert!(text_of(&client.call("INFO commandstats").await).contains("cmdstat_blpop:calls=2,"));
}

#[tokio::test]
async fn a_rename_of_a_large_list_serves_the_clients_that_wait_for_its_new_name() {
    let rig = Rig::new().await;
    let mut waiter = waiting(&rig, "BLPOP {k}new 0").await;
    let mut client = rig.client();
    client.call(&format!("RPUSH {{k}}old{}", " x".repeat(1000))).await;
    client.call("RENAME {k}old {k}new").await;
    assert_eq!(items(waiter.reply().await), [bulk("{k}new"), bulk("x")]);
}
