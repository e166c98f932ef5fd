//! WAIT, streams, transactions, pipelines, subscriptions and the scan, as an application uses them.

use super::rig::{Conversation, Rig, addr, view_of};
use crate::{CallError, Command, Event, Setback, Settings, Topic};
use predis_resp::Reply;
use std::{sync::Arc, time::Duration};

const OK: &str = "+OK\r\n";

fn command(line: &str) -> Command {
    let mut words = line.split(' ');
    Command::new(words.next().unwrap()).arguments(words)
}

/// Writes `foo`, which is in partition 11 on the second node, and returns that node's connection.
async fn write_foo(rig: &mut Rig) -> Conversation {
    let write = rig.call("SET foo x");
    let mut node = rig.nodes[1].accept().await;
    node.answer("SET foo x", OK).await;
    write.await.unwrap().unwrap();
    node
}

#[tokio::test(start_paused = true)]
async fn wait_polls_the_primary_that_was_written_to_until_the_write_is_replicated() {
    let mut rig = Rig::new();
    let mut node = write_foo(&mut rig).await;
    assert_eq!(node.mark, "predis-client");
    let wait = rig.call("WAIT 1 0");
    node.answer("PARTITION ACKS REPLICATED 11 1 *", "*3\r\n:1\r\n:7\r\n:0\r\n").await;
    node.answer("PARTITION ACKS REPLICATED 11 1 7", "*3\r\n:2\r\n:7\r\n:1\r\n").await;
    assert_eq!(wait.await.unwrap(), Ok(Reply::Integer(1)));
    // Another task may have made the write, so it gets the primary's count too.
    let wait = rig.call("WAIT 1 0");
    node.answer("PARTITION ACKS REPLICATED 11 1 *", "*3\r\n:2\r\n:7\r\n:1\r\n").await;
    assert_eq!(wait.await.unwrap(), Ok(Reply::Integer(1)));
    tokio::time::sleep(Settings::default().deadline).await;
    rig.call("WAIT 0 0").await.unwrap().unwrap();
    node.expect_silence(Duration::from_secs(1)).await;
    assert!(rig.nodes[0].is_idle());
}

#[tokio::test(start_paused = true)]
async fn every_wait_soon_after_a_write_to_an_earlier_primary_counts_no_replica() {
    let mut rig = Rig::new();
    let _node = write_foo(&mut rig).await;
    let mut view = view_of(2, 2, |_| 1);
    view.topology.owners.iter_mut().for_each(|owner| owner.replicas.push(crate::NodeId(2)));
    rig.view.send_replace(Arc::new(view));
    for (pause_s, expected) in [(1, 0), (1, 0), (8, 0), (0, 1)] {
        tokio::time::sleep(Duration::from_secs(pause_s)).await;
        assert_eq!(rig.call("WAIT 1 0").await.unwrap(), Ok(Reply::Integer(expected)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_xread_continues_from_the_entry_that_was_last_at_first() {
    let mut rig = Rig::new();
    let read = rig.call("XREAD BLOCK 0 STREAMS foo $");
    let mut shared = rig.nodes[1].accept().await;
    shared.answer("XINFO STREAM foo", "%1\r\n+last-generated-id\r\n$3\r\n5-1\r\n").await;
    rig.nodes[1].accept().await.expect("XREAD BLOCK 0 STREAMS foo 5-1").await;
    rig.nodes[1].accept().await.answer("XREAD BLOCK 0 STREAMS foo 5-1", ":1\r\n").await;
    assert_eq!(read.await.unwrap(), Ok(Reply::Integer(1)));
}

#[tokio::test(start_paused = true)]
async fn a_repeated_write_that_reports_no_change_has_an_unknown_outcome() {
    let mut rig = Rig::new();
    let add = rig.call("SADD foo member");
    rig.nodes[1].accept().await.expect("SADD foo member").await;
    rig.nodes[1].accept().await.answer("SADD foo member", ":0\r\n").await;
    let cause = Setback::Lost { addr: addr(2).into() };
    assert_eq!(add.await.unwrap(), Err(CallError::Ambiguous { cause }));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_command_names_its_alternative() {
    let rig = Rig::new();
    for (line, alternative) in [
        ("SUBSCRIBE news", "Client::subscribe"),
        ("MULTI", "Client::transaction"),
        ("CLIENT KILL ID 7", "Client::call_on"),
        ("SELECT 1", "Client::select"),
    ] {
        let error = rig.call(line).await.unwrap().unwrap_err().to_string();
        assert!(error.ends_with(alternative), "{error}");
    }
    let monitor = rig.client.call_on(crate::NodeId(1), &command("MONITOR")).await;
    assert_eq!(monitor, Err(CallError::Stateful("monitor")));
}

#[tokio::test(start_paused = true)]
async fn a_change_of_node_state_goes_to_every_node_on_a_dedicated_connection() {
    let mut rig = Rig::new();
    let reset = rig.call("LATENCY RESET");
    for node in &mut rig.nodes {
        let mut connection = node.accept().await;
        assert_eq!(connection.mark, "predis-client-exclusive");
        connection.answer("LATENCY RESET", ":1\r\n").await;
    }
    assert_eq!(reset.await.unwrap(), Ok(Reply::Integer(2)));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_presents_the_version_at_which_its_key_was_watched() {
    let mut rig = Rig::new();
    let client = rig.client.clone();
    let results = tokio::spawn(async move {
        let transaction = client.watch(["foo"]).await.unwrap();
        let commands = [command("INCR {foo}n")];
        let across_slots = transaction.clone().exec(&[command("INCR bar")]).await;
        (across_slots, transaction.clone().exec(&commands).await, transaction.exec(&commands).await)
    });
    let mut node = rig.nodes[1].accept().await;
    node.answer("PARTITION WATCH 11 foo", "$3\r\n1-9\r\n").await;
    for reply in ["*1\r\n:1\r\n", "_\r\n"] {
        node.answer("PARTITION EXEC 11 1 foo 1-9 2 INCR {foo}n", reply).await;
    }
    let expected = (Err(crate::CrossSlot.into()), Ok(Some(vec![Reply::Integer(1)])), Ok(None));
    assert_eq!(results.await.unwrap(), expected);
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_runs_partitions_concurrently_and_stops_after_an_unknown_outcome() {
    let mut rig = Rig::new();
    let client = rig.client.clone();
    let commands = ["INCR foo", "INCR bar", "GET foo", "PING"].map(command);
    let results = tokio::spawn(async move { client.pipeline(&commands).await });
    let mut second = rig.nodes[1].accept().await;
    assert_eq!(second.mark, "predis-client-pipeline");
    second.expect("INCR foo").await;
    second.expect("GET foo").await;
    rig.nodes[0].accept().await.answer("INCR bar", ":1\r\n").await;
    drop(second);
    let results = results.await.unwrap();
    assert!(matches!(results[0], Err(CallError::Ambiguous { .. })), "{results:?}");
    assert_eq!(results[1], Ok(Reply::Integer(1)));
    for skipped in &results[2..] {
        assert!(
            skipped.as_ref().is_err_and(|error| error.to_string().starts_with("TRYAGAIN")),
            "{skipped:?}"
        );
    }
    assert!(rig.nodes.iter().all(|node| node.is_idle()));
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_reports_a_gap_between_the_messages_of_two_connections() {
    let mut rig = Rig::with(Settings::default(), view_of(1, 1, |_| 1));
    let client = rig.client.clone();
    let events = tokio::spawn(async move {
        let mut subscriber = client.subscribe([Topic::pattern("n*")]).await.unwrap();
        let mut events = Vec::new();
        for _ in 0..5 {
            events.push(match subscriber.next_event().await.unwrap() {
                Event::Message(message) => String::from_utf8_lossy(&message.payload).into_owned(),
                Event::Disconnected(cause) => cause.to_string(),
                Event::Gap => "gap".to_owned(),
            });
        }
        events
    });
    let mut connections = Vec::new();
    for payload in ["a", "b"] {
        let mut node = rig.nodes[0].accept().await;
        node.answer("PARTITION ACKS REPLICATED", "*0\r\n").await;
        if !connections.is_empty() {
            // This is the reply of an older release.
            node.answer("PARTITION RESUBSCRIBE", "-ERR unknown subcommand\r\n").await;
        }
        let message = format!(">4\r\n$8\r\npmessage\r\n$2\r\nn*\r\n$4\r\nnews\r\n$1\r\n{payload}\r\n");
        node.answer("psubscribe n*", &format!(">3\r\n$10\r\npsubscribe\r\n$2\r\nn*\r\n:1\r\n{message}"))
            .await;
        connections.push(node);
    }
    connections[1].say(">1\r\n$10\r\npredis.gap\r\n").await;
    assert_eq!(events.await.unwrap(), ["a", "node1:6379 is not responding", "gap", "b", "gap"]);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_tries_again_if_a_node_rejects_its_resubscription() {
    let mut rig = Rig::with(Settings::default(), view_of(1, 1, |_| 1));
    let client = rig.client.clone();
    let _subscriber = tokio::spawn(async move { client.subscribe([Topic::pattern("n*")]).await });
    for (reply, subscribes) in [
        (None, true),
        (Some("-NOPERM no\r\n"), false),
        (Some("+OK\r\n"), true),
        (Some("-ERR unknown command 'PARTITION'\r\n"), true),
    ] {
        let mut node = rig.nodes[0].accept().await;
        node.answer("PARTITION ACKS REPLICATED", "*0\r\n").await;
        if let Some(reply) = reply {
            node.answer("PARTITION RESUBSCRIBE", reply).await;
        }
        if subscribes {
            node.answer("psubscribe n*", ">3\r\n$10\r\npsubscribe\r\n$2\r\nn*\r\n:1\r\n").await;
        } else {
            assert_eq!(node.hear().await, None);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_scan_follows_the_cursor_and_ends_after_an_error() {
    let mut view = view_of(1, 1, |_| 1);
    view.colocated_in = Some(crate::PartitionId(0));
    let mut rig = Rig::with(Settings::default(), view);
    let mut scan = rig.client.scan().matching("k*").page_size(1);
    let items =
        tokio::spawn(async move { [scan.next_key().await, scan.next_key().await, scan.next_key().await] });
    let mut node = rig.nodes[0].accept().await;
    node.answer("PARTITION SCAN 0 0 COUNT 1 MATCH k*", "*2\r\n$4\r\n4608\r\n*1\r\n$2\r\nk1\r\n").await;
    node.answer("PARTITION SCAN 0 4608 COUNT 1 MATCH k*", "-NOPERM no\r\n").await;
    let expected = [Some(Ok("k1".into())), Some(Err(CallError::Server("NOPERM no".into()))), None];
    assert_eq!(items.await.unwrap(), expected);
}

#[tokio::test(start_paused = true)]
async fn reads_go_to_the_primary_until_a_failed_replica_replies_to_a_probe() {
    let mut view = view_of(1, 2, |_| 1);
    view.topology.owners.iter_mut().for_each(|owner| owner.replicas.push(crate::NodeId(2)));
    let settings = Settings { read_from: crate::ReadFrom::Nearest, zone: "z2".into(), ..Settings::default() };
    let mut rig = Rig::with(settings, view);
    let read = rig.call_within("GET foo", Duration::from_millis(400));
    let mut replica = rig.nodes[1].accept().await;
    replica.answer("READONLY", OK).await;
    replica.expect("GET foo").await;
    let mut primary = rig.nodes[0].accept().await;
    primary.answer("GET foo", ":1\r\n").await;
    assert_eq!(read.await.unwrap(), Ok(Reply::Integer(1)));
    let _read = rig.call("GET bar");
    primary.answer("GET bar", ":2\r\n").await;

    replica.answer("PING", ":0\r\n+PONG\r\n").await;
    tokio::time::sleep(Duration::from_millis(1)).await;
    let _read = rig.call("GET bar");
    replica.expect("GET bar").await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_upload_is_left_alone_and_holds_up_no_other_call() {
    let mut rig = Rig::new();
    let line = format!("SET foo {}", "x".repeat(3 << 20));
    let upload = rig.call_within(&line, Duration::from_secs(60));
    let mut bulk = rig.nodes[1].accept().await;
    let _shared = write_foo(&mut rig).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    bulk.answer(&line, OK).await;
    assert_eq!(upload.await.unwrap(), Ok(Reply::ok()));
}

#[tokio::test(start_paused = true)]
async fn extreme_settings_and_deadlines_cause_no_panic() {
    for duration in [Duration::ZERO, Duration::MAX] {
        let near = crate::NearSettings { heartbeat: duration, trust: duration, ..Default::default() };
        let settings = Settings {
            deadline: duration,
            connections: usize::MAX,
            connect_limit: Duration::MAX,
            silence_limit: duration,
            near: Some(near),
            ..Settings::default()
        };
        let mut rig = Rig::with(settings, view_of(1, 1, |_| 1));
        let calls = ["GET foo", "BLPOP foo 0", "WAIT 1 9223372036854775807"]
            .map(|line| rig.call_within(line, Duration::MAX));
        let mut tracked = rig.nodes[0].accept().await;
        tracked.say(OK).await;
        tokio::time::sleep(Duration::from_millis(50)).await;
        for call in calls {
            call.abort();
            assert!(!call.await.is_err_and(|error| error.is_panic()));
        }
    }
}
