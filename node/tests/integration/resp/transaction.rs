//! MULTI, EXEC, DISCARD, WATCH, UNWATCH, in Redis's words.

use super::routing::partition_of;
use super::tenants::{shared, user};
use super::users::token;
use super::*;
use predis_meta::UserRole;
use predis_router::CrossSlot;
use predis_server::{QUEUED_ARGS, WATCHED_KEYS};
use predis_types::key_slot;

const ABORTED: &str = "EXECABORT Transaction discarded because of previous errors.";

fn array(replies: impl IntoIterator<Item = Reply>) -> Reply {
    Reply::Array(replies.into_iter().collect())
}

fn queued() -> Reply {
    Reply::simple("QUEUED")
}

/// Sends each line and compares what is answered, errors as their words.
async fn script(client: &mut Client, lines: &[(&str, Reply)]) {
    for (line, expected) in lines {
        assert_eq!(client.call(line).await, *expected, "{line}");
    }
}

#[tokio::test]
async fn what_is_queued_is_carried_out_as_one_and_answered_in_order() {
    let rig = Rig::new().await;
    let (mut client, mut other) = (rig.client(), rig.client());
    script(&mut client, &[("MULTI", Reply::ok()), ("SET {a}1 x", queued()), ("PING", queued())]).await;
    assert_eq!(other.call("GET {a}1").await, Reply::Null, "nothing is done yet");
    let list = other.text("CLIENT LIST").await;
    assert!(list.contains(" flags=x ") && list.contains(" multi=2 "), "{list}");
    script(&mut client, &[("INCR {a}1", queued()), ("GET {a}1", queued()), ("ECHO y", queued())]).await;
    let error = Reply::error("ERR value is not an integer or out of range");
    let replies = [Reply::ok(), Reply::simple("PONG"), error, bulk("x"), bulk("y")];
    assert_eq!(client.call("EXEC").await, array(replies));
    assert_eq!(client.error("EXEC").await, "ERR EXEC without MULTI");
    client
        .raw(b"MULTI\r\nINCR n\r\nINCR n\r\nEXEC\r\nMULTI\r\nEXEC\r\nMULTI\r\nPING\r\nEXEC\r\nGET n\r\n")
        .await;
    let replies = [
        Reply::ok(),
        queued(),
        queued(),
        array([1, 2].map(Reply::Integer)),
        Reply::ok(),
        array([]),
        Reply::ok(),
        queued(),
        array([Reply::simple("PONG")]),
        bulk("2"),
    ];
    for reply in replies {
        assert_eq!(client.reply().await, reply);
    }
}

#[tokio::test]
async fn what_is_wrong_is_said_at_once_and_nothing_is_carried_out() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    for (line, error) in [
        ("NONSENSE a", "ERR unknown command 'NONSENSE', with args beginning with: 'a' "),
        ("GET", "ERR wrong number of arguments for 'get' command"),
        ("MSET a 1 b 2", &CrossSlot.to_string()),
        ("FLUSHALL", "ERR Command not allowed inside a transaction"),
        ("WAIT 0 0", "ERR Command not allowed inside a transaction"),
        ("DISCARD x", "ERR wrong number of arguments for 'discard' command"),
    ] {
        script(&mut client, &[("MULTI", Reply::ok()), ("SET a 1", queued())]).await;
        assert_eq!(client.error(line).await, error);
        assert_eq!(client.call("SET a 2").await, queued());
        assert_eq!(client.error("EXEC").await, ABORTED, "{line}");
        assert_eq!(client.call("GET a").await, Reply::Null);
    }
    // These are refused alone.
    script(&mut client, &[("MULTI", Reply::ok()), ("SET a 1", queued())]).await;
    assert_eq!(client.error("MULTI").await, "ERR MULTI calls can not be nested");
    assert_eq!(client.error("WATCH a").await, "ERR WATCH inside MULTI is not allowed");
    assert_eq!(client.call("EXEC").await, array([Reply::ok()]));
    let arity = "EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command";
    client.call("MULTI").await;
    assert_eq!(client.error("EXEC x").await, arity);
    assert_eq!(client.error("DISCARD").await, "ERR DISCARD without MULTI");
    // Keys that do not lie together.
    script(&mut client, &[("MULTI", Reply::ok()), ("SET a 2", queued()), ("SET b 2", queued())]).await;
    assert_eq!(client.error("EXEC").await, CrossSlot.to_string());
    assert_eq!(client.call("GET a").await, bulk("1"));
}

#[tokio::test]
async fn discard_reset_and_quit_drop_it() {
    let rig = Rig::new().await;
    for (end, said) in [("DISCARD", Reply::ok()), ("RESET", Reply::simple("RESET")), ("QUIT", Reply::ok())] {
        let (mut client, mut other) = (rig.client(), rig.client());
        script(&mut client, &[("WATCH a", Reply::ok()), ("MULTI", Reply::ok()), ("SET a 1", queued())]).await;
        assert_eq!(client.call(end).await, said);
        assert_eq!(other.call("GET a").await, Reply::Null);
        if end != "QUIT" {
            // What was watched is forgotten, too.
            other.call("SET a 0").await;
            script(&mut client, &[("MULTI", Reply::ok()), ("PING", queued())]).await;
            assert_eq!(client.call("EXEC").await, array([Reply::simple("PONG")]), "{end}");
            other.call("DEL a").await;
        }
    }
}

#[tokio::test]
async fn a_watched_key_that_changed_stops_it() {
    let rig = Rig::new().await;
    let (mut client, mut other) = (rig.client(), rig.client());
    for (line, is_carried_out) in
        [("SET b 1", true), ("GET a", true), ("SET a 1", false), ("FLUSHALL", false), ("FLUSHALL", true)]
    {
        script(&mut client, &[("WATCH a", Reply::ok()), ("MULTI", Reply::ok()), ("GET a", queued())]).await;
        other.call(line).await;
        let reply = client.call("EXEC").await;
        assert_eq!(reply != Reply::NullArray, is_carried_out, "{line}: {reply:?}");
    }
    script(&mut client, &[("WATCH a", Reply::ok()), ("SET a 1", Reply::ok()), ("UNWATCH", Reply::ok())])
        .await;
    script(&mut client, &[("MULTI", Reply::ok()), ("UNWATCH", queued())]).await;
    assert_eq!(client.call("EXEC").await, array([Reply::ok()]));
    // What is watched elsewhere than it is carried out cannot be looked at in the same moment.
    script(&mut client, &[("WATCH b", Reply::ok()), ("MULTI", Reply::ok()), ("GET a", queued())]).await;
    assert_eq!(client.error("EXEC").await, CrossSlot.to_string());
}

#[tokio::test]
async fn it_goes_with_its_partition() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let moved = format!("MOVED {} 10.0.0.2:7002", key_slot(b"foo"));
    script(&mut client, &[("WATCH foo", Reply::ok()), ("MULTI", Reply::ok()), ("GET foo", queued())]).await;
    rig.give_away(&[partition_of("foo")]).await;
    assert_eq!(client.error("SET foo 1").await, moved);
    assert_eq!(client.error("EXEC").await, ABORTED);
    assert_eq!(client.error("WATCH foo").await, moved);
}

#[tokio::test]
async fn a_colocated_tenant_has_any_keys_in_it() {
    let rig = shared().await;
    let mut beta = user(&rig, 2).await;
    script(&mut beta, &[("WATCH a b", Reply::ok()), ("MULTI", Reply::ok())]).await;
    script(&mut beta, &[("MSET a 1 b 2 c 3", queued()), ("MGET a b c", queued())]).await;
    assert_eq!(beta.call("EXEC").await, array([Reply::ok(), array(["1", "2", "3"].map(bulk))]));
}

#[tokio::test]
async fn one_request_has_all_of_it_for_those_who_share_a_connection() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let partition = partition_of("a");
    let watch = format!("PARTITION WATCH {partition} a");
    let exec = |watched: &str, commands: &str| format!("PARTITION EXEC {partition} {watched} {commands}");
    let version = client.text(&watch).await;
    let carried_out = client.call(&exec(&format!("1 a {version}"), "3 SET a 1 2 GET a")).await;
    assert_eq!(carried_out, array([Reply::ok(), bulk("1")]));
    assert_eq!(client.call(&exec(&format!("1 a {version}"), "3 SET a 2")).await, Reply::NullArray);
    let elsewhere = format!("ERR a key is not in partition {partition}");
    for (line, error) in [
        (exec("0", "3 SET b 1"), &elsewhere[..]),
        (exec("1 a x", "2 GET a"), "ERR syntax error"),
        (exec("0", "9 GET a"), "ERR syntax error"),
        (exec("0", "1 PING"), "ERR Command not allowed inside a transaction"),
        (exec("0", "1 GET"), "ERR wrong number of arguments for 'get' command"),
        (exec("x", ""), "ERR value is not an integer or out of range"),
        (format!("PARTITION WATCH {partition} b"), &elsewhere[..]),
        ("PARTITION EXEC 99999 0".to_owned(), "ERR Invalid partition: must be a number below 16"),
    ] {
        assert_eq!(client.error(line.trim_end()).await, error, "{line}");
    }
    assert_eq!(client.call("GET a").await, bulk("1"));
}

#[tokio::test]
async fn who_changed_since_has_nothing_of_before() {
    let rig = shared().await;
    let (mut client, mut other) = (user(&rig, 1).await, user(&rig, 1).await);
    client.call("WATCH a").await;
    other.call("SET a 1").await;
    // As a user of another tenant, whose key of this name has not changed.
    assert_eq!(client.call(&format!("AUTH {}", token(2).expose())).await, Reply::ok());
    script(&mut client, &[("MULTI", Reply::ok()), ("GET a", queued())]).await;
    assert_eq!(client.call("EXEC").await, Reply::NullArray);
    script(&mut client, &[("MULTI", Reply::ok()), ("SET a 1", queued())]).await;
    let update =
        Action::UpdateUser { name: "beta-app".to_owned(), role: Some(UserRole::ReadOnly), enabled: None };
    rig.agree(update).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    let refused = client.error("EXEC").await;
    assert!(refused.starts_with("EXECABORT Transaction discarded because of: NOPERM"), "{refused}");
}

#[tokio::test]
async fn what_is_read_in_it_is_tracked_as_said_before() {
    let rig = Rig::new().await;
    let (mut client, mut other) = (rig.client(), rig.client());
    client.call("HELLO 3").await;
    script(&mut client, &[("CLIENT TRACKING ON OPTIN", Reply::ok()), ("CLIENT CACHING YES", Reply::ok())])
        .await;
    script(&mut client, &[("MULTI", Reply::ok()), ("GET a", queued())]).await;
    client.call("EXEC").await;
    other.call("SET a 1").await;
    let invalidated = Reply::Push(vec![Reply::text("invalidate"), array([bulk("a")])]);
    assert_eq!(client.reply().await, invalidated);
}

#[tokio::test]
async fn it_is_bounded() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    client.call("MULTI").await;
    let keys = " {a}k".repeat(QUEUED_ARGS / 2);
    assert_eq!(client.call(&format!("DEL{keys}")).await, queued());
    let refused = client.error(&format!("DEL{keys}")).await;
    assert!(refused.starts_with("ERR a transaction may have at most 524288 arguments"), "{refused}");
    assert_eq!(client.error("EXEC").await, ABORTED);
    let keys: String = (0..=WATCHED_KEYS).map(|key| format!(" {{a}}{key}")).collect();
    assert_eq!(client.error(&format!("WATCH{keys}")).await, "ERR at most 16384 keys can be watched");
    assert_eq!(client.call("WATCH a a").await, Reply::ok());
}

#[tokio::test]
async fn parts_are_locked_and_committed_on_one_connection() {
    let rig = Rig::new().await;
    let (mut client, mut other) = (rig.client(), rig.client());
    let mut keys = ["a", "b"];
    keys.sort_by_key(|key| partition_of(key));
    let [first, second] = keys.map(|key| format!("5 {} 0 2 INCR {key}", partition_of(key)));
    let lock = format!("PARTITION LOCK 0 {first} {second}");

    assert_eq!(client.call(&lock).await, Reply::ok());
    assert!(other.error(&lock).await.starts_with("TRYAGAIN"));
    assert_eq!(client.call("PARTITION LOCK").await, Reply::ok(), "a renewal");
    let one = || array([Reply::Integer(1)]);
    assert_eq!(client.call("PARTITION COMMIT").await, array([one(), one()]));
    assert_eq!(client.error("PARTITION COMMIT").await, "ERR no slots are locked on this connection");

    script(&mut other, &[(&lock, Reply::ok()), ("PARTITION UNLOCK", Reply::ok())]).await;
    assert_eq!(client.call("GET a").await, bulk("1"));

    let not_a_number = "ERR value is not an integer or out of range";
    for (arguments, error) in [
        (format!("0 {second} {first}"), "ERR the parts must be in ascending order of partition"),
        (format!("0 {first} {first}"), "ERR the parts must be in ascending order of partition"),
        (format!("soon {first}"), not_a_number),
        ("0 -1".to_owned(), not_a_number),
        ("0 0".to_owned(), "ERR syntax error"),
        (format!("0 {first} 9 0 0"), "ERR syntax error"),
    ] {
        assert_eq!(client.error(&format!("PARTITION LOCK {arguments}")).await, error, "{arguments}");
    }
}
