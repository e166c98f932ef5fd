//! The proxy endpoints of a cluster in two regions, over real sockets: local reads and Pub/Sub.

use crate::counters::propose;
use crate::proxy::{Client, Member, TIMEOUT, pause, until};
use predis_meta::{Action, Expect};
use predis_node::{BootstrapConfig, Start};
use predis_resp::Reply;
use predis_types::PartitionCount;
use std::{path::Path, time::Duration};

const PARTITIONS: u16 = 4;

async fn configure(member: &Member, key: &str, value: &str) {
    propose(
        member,
        Action::SetConfig { key: key.to_owned(), value: Some(value.to_owned()), expect: Expect::Any },
    )
    .await;
}

/// Starts one node in the home region, with a key in each partition, and `count` nodes that share one replica of each in another.
async fn two_regions(directory: &Path, count: usize) -> (Member, Vec<Member>) {
    let partitions = PartitionCount::new(PARTITIONS).unwrap();
    let bootstrap = BootstrapConfig { partitions, copies: 1, ..BootstrapConfig::default() };
    let home = Member::start(directory, "eu-1", "eu", Start::Bootstrap(bootstrap)).await;
    configure(&home, "home-region", "eu").await;
    assert_eq!(Client::connect(&home.proxy).await.call("MSET a 1 b 2 c 3 d 4").await, Reply::ok());
    let mut remote = Vec::new();
    for index in 0..count {
        let join = Start::Join(vec![home.node.addresses().grpc.clone()]);
        remote.push(Member::start(directory, &format!("us-{index}"), "us", join).await);
    }
    configure(&home, "region-copies", "1").await;
    let has_its_share = |member: &Member| {
        member.node.status().running().is_some_and(|running| {
            running.serving.engine.executor.replica_readiness().readable == usize::from(PARTITIONS) / count
        })
    };
    until(|| remote.iter().all(has_its_share)).await;
    (home, remote)
}

async fn eventually(mut condition: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap();
}

/// Reads a key, and returns true if the node served it without forwarding.
async fn reads_locally(member: &Member, client: &mut Client) -> bool {
    let before = member.forwarded();
    assert_eq!(client.call("GET a").await, Reply::bulk("1"));
    member.forwarded() == before
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_region_serves_readonly_clients_from_all_of_its_nodes_without_the_primary() {
    let directory = tempfile::tempdir().unwrap();
    let (home, remote) = two_regions(directory.path(), 2).await;
    let values = ["1", "2", "3", "4"].map(Reply::bulk);
    let mut client = Client::connect(&remote[0].proxy).await;
    assert_eq!(
        client.pipeline(&["READONLY", "INCR {a}n", "GET a", "INCR {a}n"]).await,
        [Reply::ok(), Reply::Integer(1), Reply::bulk("1"), Reply::Integer(2)]
    );
    pause(&home).await;
    assert_eq!(client.pipeline(&["GET a", "GET b", "GET c", "GET d"]).await, values);
    assert_eq!(client.call("MGET a b c d").await, Reply::Array(values.to_vec()));
    assert_eq!(client.call("EXISTS a b c d e").await, Reply::Integer(4));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_setting_yields_to_readwrite_watch_and_the_staleness_limit() {
    let directory = tempfile::tempdir().unwrap();
    let (home, remote) = two_regions(directory.path(), 1).await;
    let remote = &remote[0];
    let mut client = Client::connect(&remote.proxy).await;
    assert!(!reads_locally(remote, &mut client).await);
    configure(&home, "proxy-replica-reads", "remote").await;
    eventually(async || reads_locally(remote, &mut client).await).await;
    for (line, is_local) in [("WATCH a", false), ("UNWATCH", true), ("READWRITE", false), ("RESET", true)] {
        assert!(!client.call(line).await.is_error(), "{line}");
        assert_eq!(reads_locally(remote, &mut client).await, is_local, "after {line}");
    }
    configure(&home, "max-staleness-ms", "1").await;
    eventually(async || !reads_locally(remote, &mut client).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_in_another_region_is_counted_once() {
    let directory = tempfile::tempdir().unwrap();
    let (home, remote) = two_regions(directory.path(), 1).await;
    let mut subscriber = Client::connect(&remote[0].proxy).await;
    subscriber.call("SUBSCRIBE news").await;
    let mut publisher = Client::connect(&home.proxy).await;
    let counted = Reply::Array(vec![Reply::bulk("news"), Reply::Integer(1)]);
    eventually(async || publisher.call("PUBSUB NUMSUB news").await == counted).await;
    assert_eq!(publisher.call("PUBLISH news hello").await, Reply::Integer(1));
    let message = Reply::Array(["message", "news", "hello"].map(Reply::bulk).to_vec());
    eventually(async || subscriber.call("PING").await == message).await;
}
