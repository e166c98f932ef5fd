//! Unordered commands of a proxy: they share a round trip, and each is retried like a single call.

use super::{
    pipeline::accept,
    rig::{Conversation, Rig, addr},
};
use crate::{CallError, Relayed, RoutedCommand, Setback};
use predis_resp::{Reply, SHARED_CONNECTION, lookup};
use predis_types::key_slot;
use std::time::Duration;
use tokio::{task::JoinHandle, time::Instant};

const LIMIT: Duration = Duration::from_secs(5);

/// Starts the commands. The key `bar` is on the first node, and `foo` on the second.
fn start(rig: &Rig, lines: &[&'static str], limit: Duration) -> JoinHandle<Vec<Result<Reply, CallError>>> {
    let words: Vec<Vec<&[u8]>> =
        lines.iter().map(|line| line.split(' ').map(str::as_bytes).collect()).collect();
    let client = rig.client.clone();
    tokio::spawn(async move {
        let mut commands = Vec::new();
        for args in &words {
            let partition = client.view().topology.partitions.partition_of(key_slot(args[1]));
            commands.push(RoutedCommand { spec: lookup(args).unwrap(), args, partition });
        }
        let results = client.call_unordered(&commands, limit).await;
        results.into_iter().map(|result| result.map(Relayed::into_reply)).collect()
    })
}

/// Returns a proxy that has an open connection to each of its two nodes.
async fn connected() -> (Rig, Conversation, Conversation) {
    let mut rig = Rig::proxy();
    let results = start(&rig, &["GET bar", "GET foo"], LIMIT);
    let mut first = accept(&mut rig, 0, SHARED_CONNECTION).await;
    let mut second = accept(&mut rig, 1, SHARED_CONNECTION).await;
    first.answer("GET bar", "_\r\n").await;
    second.answer("GET foo", "_\r\n").await;
    assert_eq!(results.await.unwrap(), [Ok(Reply::Null), Ok(Reply::Null)]);
    (rig, first, second)
}

#[tokio::test(start_paused = true)]
async fn each_node_gets_one_write_and_results_keep_their_positions() {
    let (rig, mut first, mut second) = connected().await;
    let writes = rig.net.writes(&addr(2));
    let results = start(&rig, &["INCR foo", "LPOP bar", "INCR {foo}2"], LIMIT);
    first.answer("LPOP bar", "-WRONGTYPE no\r\n").await;
    second.answer("INCR foo", ":1\r\n").await;
    second.answer("INCR {foo}2", ":2\r\n").await;
    let expected = [Reply::Integer(1), Reply::error("WRONGTYPE no"), Reply::Integer(2)];
    assert_eq!(results.await.unwrap(), expected.map(Ok));
    assert_eq!(rig.net.writes(&addr(2)), writes + 1);
}

#[tokio::test(start_paused = true)]
async fn after_a_lost_connection_only_idempotent_commands_are_repeated() {
    let (mut rig, _first, mut second) = connected().await;
    let results = start(&rig, &["INCR foo", "GET {foo}2"], LIMIT);
    second.expect("INCR foo").await;
    second.expect("GET {foo}2").await;
    drop(second);
    accept(&mut rig, 1, SHARED_CONNECTION).await.answer("GET {foo}2", ":2\r\n").await;
    let cause = Setback::Lost { addr: addr(2).as_str().into() };
    assert_eq!(results.await.unwrap(), [Err(CallError::Ambiguous { cause }), Ok(Reply::Integer(2))]);
}

#[tokio::test(start_paused = true)]
async fn a_redirect_is_followed() {
    let (rig, mut first, mut second) = connected().await;
    let results = start(&rig, &["INCR foo"], LIMIT);
    second.answer("INCR foo", "-MOVED 12182 node1:6379\r\n").await;
    first.answer("INCR foo", ":1\r\n").await;
    assert_eq!(results.await.unwrap(), [Ok(Reply::Integer(1))]);
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_neither_blocks_other_retries_nor_extends_the_deadline() {
    let (rig, _silent, mut second) = connected().await;
    let limit = Duration::from_secs(1);
    let began = Instant::now();
    let results = start(&rig, &["INCR bar", "INCR foo"], limit);
    second.answer("INCR foo", "-TRYAGAIN later\r\n").await;
    second.answer("INCR foo", ":1\r\n").await;
    let cause = Setback::Unanswered(limit);
    assert_eq!(results.await.unwrap(), [Err(CallError::Ambiguous { cause }), Ok(Reply::Integer(1))]);
    assert_eq!(began.elapsed(), limit);
}

#[tokio::test(start_paused = true)]
async fn the_rest_of_a_partial_reply_is_not_taken_for_a_plain_one() {
    let (rig, _first, mut second) = connected().await;
    let results = start(&rig, &["SMISMEMBER foo a b", "INCR {foo}2"], LIMIT);
    second.answer("SMISMEMBER foo a b", "*2\r\n:0\r\n").await;
    tokio::time::sleep(Duration::from_millis(1)).await;
    second.answer("INCR {foo}2", ":1\r\n:2\r\n").await;
    let members = Reply::Array(vec![Reply::Integer(0), Reply::Integer(1)]);
    assert_eq!(results.await.unwrap(), [Ok(members), Ok(Reply::Integer(2))]);
}
