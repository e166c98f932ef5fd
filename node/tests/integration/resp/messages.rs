//! Channels and keyspace notifications.

use super::tenants::{shared, user};
use super::*;

async fn heard(client: &mut Client) -> String {
    items(client.reply().await).iter().map(text_of).collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn a_subscriber_gets_what_matches_and_nothing_after_it_has_left() {
    let rig = Rig::new().await;
    let (mut listener, mut client) = (rig.client(), rig.client());
    for line in ["SUBSCRIBE news", "PSUBSCRIBE n*", "SSUBSCRIBE news"] {
        listener.call(line).await;
    }
    assert!(listener.error("GET k").await.starts_with("ERR Can't execute 'get'"));
    assert_eq!(
        [client.call("PUBLISH news a").await, client.call("SPUBLISH news b").await],
        [2, 1].map(Reply::Integer)
    );
    for message in ["message news a", "pmessage n* news a", "smessage news b"] {
        assert_eq!(heard(&mut listener).await, message);
    }
    listener.call("RESET").await;
    assert_eq!(client.call("PUBLISH news c").await, Reply::Integer(0));
}

#[tokio::test]
async fn tenants_share_no_channels_and_no_scripts() {
    let rig = shared().await;
    let (mut one, mut other) = (user(&rig, 1).await, user(&rig, 2).await);
    let sha = one.text("SCRIPT LOAD return(1)").await;
    one.call("SUBSCRIBE news").await;
    assert_eq!(other.call("PUBLISH news a").await, Reply::Integer(0));
    assert!(other.error(&format!("EVALSHA {sha} 0")).await.starts_with("NOSCRIPT"));
}

#[tokio::test]
async fn a_subscriber_that_does_not_read_is_ended() {
    let rig = Rig::new().await;
    let (mut deaf, mut client, line) =
        (rig.client(), rig.client(), format!("PUBLISH news {}", "x".repeat(1 << 20)));
    deaf.call("SUBSCRIBE news").await;
    for _ in 0..40 {
        client.call(&line).await;
    }
    assert_eq!(client.call(&line).await, Reply::Integer(0));
}

#[tokio::test]
async fn what_happens_to_a_key_is_told_by_its_name() {
    let rig = Rig::new().await;
    let (mut listener, mut client) = (rig.client(), rig.client());
    client.call("CONFIG SET notify-keyspace-events KA").await;
    agent::apply(&rig.serving, &rig.serving.meta.published());
    listener.call("SUBSCRIBE __keyspace@3__:k").await;
    for line in ["SELECT 3", "RPUSH k a", "BLPOP k 0", "SET k v PX 5"] {
        client.call(line).await;
    }
    rig.clock.advance_ms(9);
    rig.serving.engine.memory.expire(9);
    for event in ["rpush", "lpop", "del", "set", "expire", "expired"] {
        assert_eq!(heard(&mut listener).await, format!("message __keyspace@3__:k {event}"));
    }
}

#[tokio::test]
async fn the_destination_of_a_rename_or_a_move_is_notified_as_new() {
    let rig = Rig::new().await;
    let (mut listener, mut client) = (rig.client(), rig.client());
    for line in ["MSET {k}a 1 {k}b 2", "CONFIG SET notify-keyspace-events En"] {
        client.call(line).await;
    }
    agent::apply(&rig.serving, &rig.serving.meta.published());
    for channel in ["__keyevent@0__:new", "__keyevent@1__:new"] {
        listener.call(&format!("SUBSCRIBE {channel}")).await;
    }
    for (line, database, key) in
        [("RENAME {k}a {k}b", 0, "b"), ("RENAME {k}b {k}c", 0, "c"), ("MOVE {k}c 1", 1, "c")]
    {
        client.call(line).await;
        assert_eq!(heard(&mut listener).await, format!("message __keyevent@{database}__:new {{k}}{key}"));
    }
}

#[tokio::test]
async fn an_expired_field_is_notified_as_expired_by_the_command_that_finds_it() {
    let rig = Rig::new().await;
    let (mut listener, mut client) = (rig.client(), rig.client());
    client.call("CONFIG SET notify-keyspace-events KA").await;
    agent::apply(&rig.serving, &rig.serving.meta.published());
    listener.call("SUBSCRIBE __keyspace@3__:k").await;
    for line in ["SELECT 3", "HSETEX k PX 5 FIELDS 1 short 1", "HSETEX k FIELDS 1 long 2"] {
        client.call(line).await;
    }
    rig.clock.advance_ms(9);
    assert_eq!(
        client.call("HGETDEL k FIELDS 2 short long").await,
        Reply::Array(vec![Reply::Null, bulk("2")])
    );
    client.call("MSETEX 1 k v EX 9").await;
    for event in ["hset", "hexpire", "hset", "hexpired", "hdel", "del", "set", "expire"] {
        assert_eq!(heard(&mut listener).await, format!("message __keyspace@3__:k {event}"));
    }
}

#[tokio::test]
async fn a_client_that_blocks_gets_its_messages_meanwhile() {
    let rig = Rig::new().await;
    let (mut listener, mut client) = (rig.client(), rig.client());
    listener.call("HELLO 3").await;
    listener.call("SUBSCRIBE news").await;
    listener.send("BLPOP k 0").await;
    while !client.text("INFO clients").await.contains("blocked_clients:1") {}
    client.call("PUBLISH news a").await;
    assert_eq!(listener.reply().await, Reply::Push(["message", "news", "a"].map(bulk).into()));
}
