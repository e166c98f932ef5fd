//! Who may be asked for which keys: CROSSSLOT, MOVED, CLUSTERDOWN.

use super::*;
use predis_engine::ReplicaReply;
use predis_replica::Ack;
use predis_types::{Replica, SLOTS, key_slot};

/// Of 16 partitions, which one a key is in.
pub(super) fn partition_of(key: &str) -> u16 {
    key_slot(key.as_bytes()).number() / (SLOTS / 16)
}

#[tokio::test]
async fn keys_of_several_slots_are_refused_whole() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let words = "CROSSSLOT Keys in request don't hash to the same slot. \
                 Give the keys a common {tag} prefix, or use a colocated tenant.";
    assert_eq!(client.error("MSET a 1 b 2").await, words);
    assert_eq!(client.call("EXISTS a").await, Reply::Integer(0));
    assert_eq!(client.call("MSET {t}a 1 {t}b 2").await, Reply::ok());
    assert_eq!(client.call("MGET {t}a {t}b").await, Reply::Array(vec![bulk("1"), bulk("2")]));
    // In one partition, but not in one slot.
    let mut neighbours = (0..).map(|n| format!("k{n}")).filter(|key| partition_of(key) == 0);
    let a = neighbours.next().unwrap();
    let b = neighbours.find(|key| key_slot(key.as_bytes()) != key_slot(a.as_bytes())).unwrap();
    assert_eq!(client.error(&format!("DEL {a} {b}")).await, words);
}

#[tokio::test]
async fn cross_slot_errors_are_counted_by_command() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    for line in [
        "MGET a b",
        "MGET a b",
        "MULTI",
        "RENAME a b",
        "DISCARD",
        "MULTI",
        "GET a",
        "GET b",
        "EXEC",
        "MGET a",
    ] {
        client.call(line).await;
    }
    // The script swallows the error.
    assert_eq!(client.call("EVAL redis.pcall('get','b') 1 a").await, Reply::Null);
    let info = client.text("INFO stats").await;
    let mut counts: Vec<&str> =
        info.lines().filter_map(|line| line.strip_prefix("crossslot_errors_")).collect();
    counts.sort_unstable();
    assert_eq!(counts, ["eval:1", "exec:1", "mget:2", "rename:1"]);
}

/// Opens a connection as another node's proxy does for pipelines.
async fn ordered_client(rig: &Rig) -> Client {
    let mut client = rig.client();
    assert_eq!(client.call("CLIENT SETINFO LIB-NAME predis-proxy-pipeline").await, Reply::ok());
    client
}

#[tokio::test]
async fn an_ordered_connection_executes_nothing_after_a_command_that_will_be_retried() {
    for (rejected, code) in [("GET foo", "MOVED"), ("EVAL return 1 foo", "MOVED"), ("GET a", "TRYAGAIN")] {
        let rig = Rig::new().await;
        rig.give_away(&[partition_of("foo")]).await;
        rig.replicate(&[partition_of("a")]).await;
        rig.serving.engine.replicas.begin_switchover(PartitionId(partition_of("a")), OTHER.node);
        let mut client = ordered_client(&rig).await;
        // One write, so that the rejection comes in the middle of a batch.
        let mut pipeline = BytesMut::new();
        for line in ["INCR bar", "LPOP bar", "INCR bar", rejected, "INCR bar"] {
            encode_command(&line.split(' ').collect::<Vec<_>>(), &mut pipeline);
        }
        client.raw(&pipeline).await;
        assert_eq!(client.reply().await, Reply::Integer(1));
        assert!(text_of(&client.reply().await).starts_with("WRONGTYPE"));
        assert_eq!(client.reply().await, Reply::Integer(2), "a final error does not halt the connection");
        assert!(text_of(&client.reply().await).starts_with(code), "{rejected}");
        assert!(text_of(&client.reply().await).starts_with("TRYAGAIN An earlier command"), "{rejected}");
        assert!(client.error("INCR bar").await.starts_with("TRYAGAIN An earlier command"), "{rejected}");
        assert_eq!(rig.client().call("GET bar").await, bulk("2"), "{rejected}");
    }
}

#[tokio::test]
async fn an_ordered_connection_stays_halted_when_the_lease_returns() {
    let rig = Rig::new().await;
    let mut client = ordered_client(&rig).await;
    rig.serving.lease.set(0);
    assert!(client.error("SET a 1").await.starts_with("CLUSTERDOWN"));
    rig.serving.lease.set(u64::MAX);
    assert!(client.error("SET a 2").await.starts_with("TRYAGAIN An earlier command"));
    assert_eq!(rig.client().call("GET a").await, Reply::Null);
}

#[tokio::test]
async fn keys_of_another_node_are_redirected_also_for_readers() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let (slot, partition) = (key_slot(b"foo"), partition_of("foo"));
    assert_eq!(client.call("GET foo").await, Reply::Null);
    rig.give_away(&[partition]).await;
    let words = format!("MOVED {slot} 10.0.0.2:7002");
    assert_eq!(client.error("GET foo").await, words);
    assert_eq!(client.error("SET foo 1").await, words);
    assert_eq!(client.call("READONLY").await, Reply::ok());
    assert_eq!(client.error("GET foo").await, words);
    assert_eq!(client.call("ASKING").await, Reply::ok());
    assert_eq!(client.error("GET foo").await, words);
    // The others are still served, also in the middle of such a pipeline.
    assert_ne!(partition_of("bar"), partition);
    client.send("SET bar 1").await;
    client.send("GET foo").await;
    client.send("GET bar").await;
    let replies = [client.reply().await, client.reply().await, client.reply().await];
    assert_eq!(replies, [Reply::ok(), Reply::error(words), bulk("1")]);
    let get = rig.server.stats().command(predis_resp::CommandId::Get);
    assert_eq!((get.calls, get.rejected, get.failed), (2, 4, 0));
}

#[tokio::test]
async fn without_a_lease_nothing_on_keys_is_answered_and_the_rest_is() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    assert_eq!(client.call("SET a 1").await, Reply::ok());
    rig.serving.lease.set(0);
    for line in ["GET a", "SET a 2", "DBSIZE", "FLUSHALL", "SCAN 0", "KEYS *", "RANDOMKEY"] {
        assert_eq!(client.error(line).await, "CLUSTERDOWN The cluster is down", "{line}");
    }
    assert_eq!(client.call("PING").await, Reply::simple("PONG"));
    assert!(client.text("CLUSTER INFO").await.starts_with("cluster_state:fail\r\n"));
    assert!(client.text("INFO").await.contains("\r\nkeyspace_hits:0\r\n"));
    rig.serving.lease.set(u64::MAX);
    assert_eq!(client.call("GET a").await, bulk("1"));
    assert!(client.text("CLUSTER INFO").await.starts_with("cluster_state:ok\r\n"));
}

#[tokio::test]
async fn slots_without_a_primary_are_not_served() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    rig.give_away(&[partition_of("foo")]).await;
    rig.agree(Action::NodeDown { node: OTHER.node, incarnation: OTHER.incarnation }).await;
    assert_eq!(client.error("GET foo").await, "CLUSTERDOWN Hash slot not served");
    assert_eq!(client.call("SET bar 1").await, Reply::ok());
    let info = client.text("CLUSTER INFO").await;
    assert!(info.starts_with("cluster_state:fail\r\ncluster_slots_assigned:15360\r\n"), "{info}");
}

#[tokio::test]
async fn a_partition_on_the_move_holds_requests_and_then_redirects_them_in_order() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let (slot, partition) = (key_slot(b"foo"), partition_of("foo"));
    rig.replicate(&[partition]).await;
    assert!(!rig.serving.engine.replicas.begin_switchover(PartitionId(partition), OTHER.node).is_empty());
    client.send("GET foo").await;
    client.send("PING").await;
    tokio::time::sleep(Duration::from_millis(10)).await;
    assert_eq!(rig.server.stats().commands_processed(), 0, "PING does not overtake");
    rig.give_away(&[partition]).await;
    assert_eq!(client.reply().await, Reply::error(format!("MOVED {slot} 10.0.0.2:7002")));
    assert_eq!(client.reply().await, Reply::simple("PONG"));
}

#[tokio::test]
async fn a_move_that_takes_long_is_answered_tryagain_and_a_scan_comes_back_to_it() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let partition = partition_of("foo");
    assert!(partition > 0);
    rig.replicate(&[partition]).await;
    rig.serving.engine.replicas.begin_switchover(PartitionId(partition), OTHER.node);
    let words = "TRYAGAIN Multiple keys request during rehashing of slot";
    assert_eq!(client.error("GET foo").await, words);
    assert_eq!(client.error("DBSIZE").await, words);
    let cursor = bulk(&(u64::from(partition) << 39).to_string());
    assert_eq!(client.call("SCAN 0").await, Reply::Array(vec![cursor, Reply::Array(vec![])]));
}

#[tokio::test]
async fn wait_answers_how_many_replicas_have_what_the_client_wrote() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    let partition = PartitionId(partition_of("foo"));
    rig.replicate(&[partition.0]).await;
    assert_eq!(client.call("WAIT 1 0").await, Reply::Integer(1), "it wrote nothing");
    assert_eq!(client.call("SET foo 1").await, Reply::ok());
    assert_eq!(client.call("WAIT 1 10").await, Reply::Integer(0), "nobody had it in time");
    assert_eq!(client.call("WAIT 1 10").await, Reply::Integer(0), "nor has anybody by now");
    client.send("WAIT 1 0").await;
    let shards = &rig.serving.engine;
    let predis_engine::ChangePosition { epoch, sequence: last } =
        shards.replication.last_change(partition).unwrap();
    let queue =
        shards.replication.queue_to(Replica { node: OTHER.node, incarnation: OTHER.incarnation }).unwrap();
    shards.replication.build_message(&queue, &[(partition, false)], 1000);
    let heard = ReplicaReply::Ack(Ack { session: 1, matched: last, full_sync: None });
    shards.replication.handle_replies(&queue, [(partition, epoch, heard)]);
    assert_eq!(client.reply().await, Reply::Integer(1));
    assert_eq!(client.call("FLUSHALL").await, Reply::ok());
    assert_eq!(client.call("WAIT 1 10").await, Reply::Integer(0), "nor that all is gone");
    assert_eq!(client.error("WAIT one 0").await, "ERR value is not an integer or out of range");
    assert_eq!(client.error("WAIT 1 -1").await, "ERR timeout is negative");
}

#[tokio::test]
async fn who_waits_for_replicas_can_leave_be_killed_and_is_answered_when_the_node_stops() {
    let rig = Rig::new().await;
    let partition = partition_of("foo");
    rig.replicate(&[partition]).await;
    let mut others = rig.client();
    assert_eq!(others.call("CONFIG SET timeout 10").await, Reply::ok());
    let (mut leaving, mut killed, mut staying) = (rig.client(), rig.client(), rig.client());
    for client in [&mut leaving, &mut killed, &mut staying] {
        assert_eq!(client.call("SET foo 1").await, Reply::ok());
        client.send("WAIT 1 0").await;
        // Read while it waits, and carried out behind it.
        client.send("PING").await;
    }
    let waiting = || rig.server.sessions().iter().filter(|client| client.idle_us(u64::MAX) == 0).count();
    while waiting() < 3 {
        tokio::task::yield_now().await;
    }
    drop(leaving);
    while rig.server.client_count() > 3 {
        tokio::task::yield_now().await;
    }
    let id = rig.server.sessions().iter().map(|client| client.id).nth(1).unwrap();
    assert_eq!(others.call(&format!("CLIENT KILL ID {id}")).await, Reply::Integer(1));
    assert!(killed.is_closed().await);
    rig.stop.send(true).unwrap();
    assert_eq!(staying.reply().await, Reply::Integer(0), "nobody had it");
    rig.served.await.unwrap();
}
