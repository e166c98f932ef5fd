//! A proxy's commands for several partitions of one node: they share a round trip, and each partition is retried by itself.

use super::{
    pipeline::{accept, integers},
    rig::{Conversation, Rig, addr},
};
use crate::{
    CallError, EXCLUSIVE_CONNECTION, ORDERED_CONNECTION, PartitionId, Relayed, RoutedCommand, Setback,
};
use predis_resp::{Reply, SHARED_CONNECTION, WOULD_BLOCK, lookup};
use std::time::Duration;
use tokio::{task::JoinHandle, time::Instant};

const LIMIT: Duration = Duration::from_secs(1);

/// Starts commands whose keys `a`, `b` and `c` are in three partitions of the second node. `z` is on the first.
fn start(rig: &Rig, lines: &[&'static str]) -> JoinHandle<Vec<Result<Reply, CallError>>> {
    let words: Vec<Vec<&[u8]>> =
        lines.iter().map(|line| line.split(' ').map(str::as_bytes).collect()).collect();
    let client = rig.client.clone();
    tokio::spawn(async move {
        let last = client.view().topology.partitions.get() - 1;
        let mut commands = Vec::new();
        for args in &words {
            let partition = PartitionId(last.saturating_sub(u16::from(args[1][0] - b'a')));
            commands.push(RoutedCommand { spec: lookup(args).unwrap(), args, partition });
        }
        let results = client.relay(&commands, &[], LIMIT).await;
        results.into_iter().map(|result| result.map(Relayed::into_reply)).collect()
    })
}

/// Accepts a connection to the second node, and receives these commands on it without replying.
async fn receive(rig: &mut Rig, mark: &str, lines: &[&str]) -> Conversation {
    let mut connection = accept(rig, 1, mark).await;
    for line in lines {
        connection.expect(line).await;
    }
    connection
}

#[tokio::test(start_paused = true)]
async fn only_commands_that_share_a_partition_need_an_ordered_connection() {
    for (lines, mark) in [
        (["INCR a", "INCR b", "INCR c"], SHARED_CONNECTION),
        (["INCR a", "INCR b", "INCR a"], ORDERED_CONNECTION),
    ] {
        let mut rig = Rig::proxy();
        let results = start(&rig, &lines);
        receive(&mut rig, mark, &lines).await.say(":1\r\n:2\r\n:3\r\n").await;
        assert_eq!(results.await.unwrap(), integers(&[1, 2, 3]));
        assert_eq!(rig.net.dialled(&addr(2)), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_command_goes_where_the_node_says_and_the_shared_connection_stays() {
    for (rejection, node, mark) in
        [("MOVED 1 node1:6379", 0, SHARED_CONNECTION), (WOULD_BLOCK, 1, EXCLUSIVE_CONNECTION)]
    {
        let mut rig = Rig::proxy();
        let lines = ["INCR a", "INCR b"];
        let results = start(&rig, &lines);
        let mut shared = receive(&mut rig, SHARED_CONNECTION, &lines).await;
        shared.say(&format!("-{rejection}\r\n:2\r\n")).await;
        accept(&mut rig, node, mark).await.answer("INCR a", ":1\r\n").await;
        assert_eq!(results.await.unwrap(), integers(&[1, 2]));
        let _next = start(&rig, &["GET b"]);
        shared.expect("GET b").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_later_write_prevents_a_retry_only_on_its_own_partition() {
    let mut rig = Rig::proxy();
    let lines = ["GET a", "GET b", "INCR a"];
    let results = start(&rig, &lines);
    drop(receive(&mut rig, ORDERED_CONNECTION, &lines).await);
    receive(&mut rig, SHARED_CONNECTION, &["GET b"]).await.say(":2\r\n").await;
    let lost = Err(CallError::Ambiguous { cause: Setback::Lost { addr: addr(2).as_str().into() } });
    assert_eq!(results.await.unwrap(), [lost.clone(), Ok(Reply::Integer(2)), lost]);
}

#[tokio::test(start_paused = true)]
async fn partitions_that_have_different_primaries_after_all_are_sent_to_each() {
    let mut rig = Rig::proxy();
    let results = start(&rig, &["INCR z", "INCR a"]);
    accept(&mut rig, 1, SHARED_CONNECTION).await.answer("INCR a", ":2\r\n").await;
    accept(&mut rig, 0, SHARED_CONNECTION).await.answer("INCR z", ":1\r\n").await;
    assert_eq!(results.await.unwrap(), integers(&[1, 2]));
}

#[tokio::test(start_paused = true)]
async fn retries_do_not_extend_the_deadline() {
    let mut rig = Rig::proxy();
    let began = Instant::now();
    let lines = ["INCR a", "GET b"];
    let results = start(&rig, &lines);
    let _silent = receive(&mut rig, SHARED_CONNECTION, &lines).await;
    let expected = [
        CallError::Ambiguous { cause: Setback::Unanswered(LIMIT) },
        CallError::Deadline { limit: LIMIT, last: None },
    ];
    assert_eq!(results.await.unwrap(), expected.map(Err));
    assert_eq!(began.elapsed(), LIMIT);
}
