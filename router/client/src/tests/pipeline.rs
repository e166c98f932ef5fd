//! Pipelines of a proxy: one round trip, and the order of their commands when some are retried.

use super::rig::{Conversation, Rig, addr, two_nodes, view_of};
use crate::{CallError, Command, ORDERED_CONNECTION, Settings, View};
use bytes::Bytes;
use predis_resp::{Reply, SHARED_CONNECTION, UNACKNOWLEDGED, WOULD_BLOCK};
use std::{sync::Arc, time::Duration};
use tokio::task::JoinHandle;

const SKIPPED: &str = "-TRYAGAIN skipped\r\n";

/// Starts a pipeline. Its key `foo` is on the second node.
fn start(rig: &Rig, lines: &[&str]) -> JoinHandle<Vec<Result<Reply, CallError>>> {
    let words = |line: &&str| line.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
    let commands: Vec<Vec<Bytes>> = lines.iter().map(words).collect();
    let client = rig.client.clone();
    tokio::spawn(async move {
        let commands: Vec<&[Bytes]> = commands.iter().map(Vec::as_slice).collect();
        client.call_in_order(&commands, Settings::default().deadline).await
    })
}

/// Accepts a connection that the proxy marks with this library name.
pub(super) async fn accept(rig: &mut Rig, node: usize, mark: &str) -> Conversation {
    let mut connection = rig.nodes[node].accept().await;
    connection.answer(&format!("CLIENT SETINFO LIB-NAME {mark}"), "+OK\r\n").await;
    connection
}

/// Accepts an ordered connection, and receives these commands on it without replying.
async fn receive(rig: &mut Rig, node: usize, lines: &[&str]) -> Conversation {
    let mut connection = accept(rig, node, ORDERED_CONNECTION).await;
    for line in lines {
        connection.expect(line).await;
    }
    connection
}

pub(super) fn integers(numbers: &[i64]) -> Vec<Result<Reply, CallError>> {
    numbers.iter().map(|number| Ok(Reply::Integer(*number))).collect()
}

#[tokio::test(start_paused = true)]
async fn all_commands_are_sent_before_the_first_reply_and_errors_do_not_stop_them() {
    let mut rig = Rig::proxy();
    let lines = ["INCR foo", "LPOP foo", "INCR foo"];
    let results = start(&rig, &lines);
    let mut node = receive(&mut rig, 1, &lines).await;
    node.say(":1\r\n-WRONGTYPE no\r\n:2\r\n").await;
    let expected = [Reply::Integer(1), Reply::error("WRONGTYPE no"), Reply::Integer(2)];
    assert_eq!(results.await.unwrap(), expected.map(Ok));

    let _next = start(&rig, &lines);
    node.expect("INCR foo").await;
    assert_eq!(rig.net.dialled(&addr(2)), 1, "the connection is kept");
}

#[tokio::test(start_paused = true)]
async fn a_rejected_command_finishes_before_the_later_ones_are_sent_again() {
    for (rejection, next_node) in [
        ("MOVED 12182 node1:6379", 0),
        ("TRYAGAIN later", 1),
        ("CLUSTERDOWN Hash slot not served", 1),
        (WOULD_BLOCK, 1),
    ] {
        let mut rig = Rig::proxy();
        let lines = ["INCRBY foo 1", "INCRBY foo 2", "INCRBY foo 3", "INCRBY foo 4"];
        let results = start(&rig, &lines);
        let mut halted = receive(&mut rig, 1, &lines).await;
        halted.say(&format!(":1\r\n-{rejection}\r\n{SKIPPED}{SKIPPED}")).await;

        let mark = if rejection == WOULD_BLOCK { crate::EXCLUSIVE_CONNECTION } else { SHARED_CONNECTION };
        let mut retry = accept(&mut rig, next_node, mark).await;
        retry.answer(lines[1], "-TRYAGAIN later\r\n").await;
        retry.expect(lines[1]).await;
        halted.expect_silence(Duration::from_secs(1)).await;
        assert!(rig.nodes.iter().all(|node| node.is_idle()), "{rejection}: nothing overtakes the retry");
        retry.say(":2\r\n").await;

        receive(&mut rig, next_node, &lines[2..]).await.say(":3\r\n:4\r\n").await;
        assert_eq!(results.await.unwrap(), integers(&[1, 2, 3, 4]), "{rejection}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_is_not_retried_after_a_later_one_was_executed() {
    let mut rig = Rig::proxy();
    let lines = ["SET foo 1", "SET foo 2"];
    let results = start(&rig, &lines);
    let mut node = receive(&mut rig, 1, &lines).await;
    node.say("-TRYAGAIN later\r\n+OK\r\n").await;
    let results = results.await.unwrap();
    assert!(
        matches!(&results[0], Err(CallError::Server(line)) if line.starts_with("TRYAGAIN")),
        "{results:?}"
    );
    assert_eq!((&results[1], rig.net.dialled(&addr(2))), (&Ok(Reply::ok()), 1));
}

/// How a node fails after it has received a pipeline.
#[derive(Clone, Copy, Debug)]
enum Failure {
    Closes,
    FallsSilent,
    LosesItsLease,
}

#[tokio::test(start_paused = true)]
async fn of_commands_with_an_unknown_outcome_none_is_repeated_after_a_later_write() {
    use Failure::*;
    // The last element says which of the two commands are sent again.
    for (failure, quorum, lines, repeated) in [
        (Closes, false, ["GET foo", "STRLEN foo"], [true, true]),
        (Closes, false, ["SET foo 1", "GET foo"], [true, true]),
        (Closes, false, ["GET foo", "SET foo 1"], [false, true]),
        (Closes, false, ["SET foo 1", "SET foo 2"], [false, true]),
        (Closes, false, ["SET foo 1", "INCR foo"], [false, false]),
        (Closes, false, ["INCR foo", "GET foo"], [false, true]),
        (Closes, false, ["GET foo", "EVAL_RO x 1 foo"], [true, false]),
        (Closes, true, ["SET foo 1", "GET foo"], [false, true]),
        (FallsSilent, false, ["SET foo 1", "GET foo"], [false, true]),
        (FallsSilent, false, ["GET foo", "LRANGE foo 0 -1"], [true, false]),
        (LosesItsLease, false, ["SET foo 1", "SET foo 2"], [false, true]),
        (LosesItsLease, true, ["SET foo 1", "SET foo 2"], [false, false]),
    ] {
        let case = format!("{failure:?}, quorum {quorum}, {lines:?}");
        let mut rig = Rig::proxy();
        rig.view.send(Arc::new(View { quorum, ..two_nodes() })).unwrap();
        tokio::task::yield_now().await;
        let results = start(&rig, &lines);
        let mut node = Some(receive(&mut rig, 1, &lines).await);
        match failure {
            Closes => node = None,
            FallsSilent => {}
            LosesItsLease => node.as_mut().unwrap().say(&format!("-{UNACKNOWLEDGED}\r\n").repeat(2)).await,
        }
        let mut ordinary = None;
        for (line, _) in lines.iter().zip(repeated).filter(|(_, is_repeated)| *is_repeated) {
            if ordinary.is_none() {
                ordinary = Some(accept(&mut rig, 1, SHARED_CONNECTION).await);
            }
            ordinary.as_mut().unwrap().answer(line, ":7\r\n").await;
        }
        for (result, is_repeated) in results.await.unwrap().into_iter().zip(repeated) {
            match result {
                Ok(reply) => assert!(is_repeated && reply == Reply::Integer(7), "{case}"),
                Err(error) => {
                    assert!(!is_repeated && matches!(error, CallError::Ambiguous { .. }), "{case}: {error}")
                }
            }
        }
        assert!(rig.nodes[1].is_idle(), "{case}");
        drop(node);
    }
}

#[tokio::test(start_paused = true)]
async fn commands_go_one_at_a_time_if_the_node_rejects_the_ordered_connection() {
    let mut rig = Rig::proxy();
    let results = start(&rig, &["INCRBY foo 1", "INCRBY foo 2"]);
    let mut rejected = rig.nodes[1].accept().await;
    rejected.answer(&format!("CLIENT SETINFO LIB-NAME {ORDERED_CONNECTION}"), "-BUSY over quota\r\n").await;
    let mut ordinary = accept(&mut rig, 1, SHARED_CONNECTION).await;
    ordinary.expect("INCRBY foo 1").await;
    ordinary.expect_silence(Duration::from_secs(1)).await;
    ordinary.say(":1\r\n").await;
    ordinary.answer("INCRBY foo 2", ":3\r\n").await;
    assert_eq!(results.await.unwrap(), integers(&[1, 3]));
    assert_eq!(rejected.hear().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_longer_than_the_queue_is_sent_in_parts_and_takes_turns_with_others() {
    let settings = Settings { max_in_flight: 2, ..Settings::default() };
    let mut rig = Rig::with(settings, view_of(1, 1, |_| 1));
    let start = |rig: &Rig, keys: &[&str]| {
        let increment = |key: &&str| Command::new("INCR").arg(format!("{{k}}{key}"));
        let commands: Vec<Command> = keys.iter().map(increment).collect();
        let client = rig.client.clone();
        tokio::spawn(async move { client.pipeline(&commands).await })
    };
    let long = start(&rig, &["a", "b", "c", "d"]);
    let mut node = rig.nodes[0].accept().await;
    node.expect("INCR {k}a").await;
    node.expect("INCR {k}b").await;
    let short = start(&rig, &["x", "y"]);
    node.expect_silence(Duration::from_millis(100)).await;
    node.say(":1\r\n").await;
    node.expect("INCR {k}x").await;
    node.expect("INCR {k}y").await;
    node.say(":2\r\n:8\r\n:9\r\n").await;
    assert_eq!(short.await.unwrap(), integers(&[8, 9]));
    node.answer("INCR {k}c", ":3\r\n").await;
    node.answer("INCR {k}d", ":4\r\n").await;
    assert_eq!(long.await.unwrap(), integers(&[1, 2, 3, 4]));
}
