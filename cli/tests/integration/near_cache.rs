//! The near cache against a real node: copies spare the node, and go as soon as somebody else changes the key.

use crate::process::{LIMIT, Server, config_file};
use bytes::Bytes;
use predis_client::{Client, Command, Config, Reply};
use std::time::{Duration, Instant};

/// Until a client reads this.
async fn until(client: &Client, key: &str, expected: Option<&str>) {
    let until = Instant::now() + LIMIT;
    loop {
        let value = client.get(key).await.unwrap();
        if value.as_deref() == expected.map(str::as_bytes) {
            return;
        }
        assert!(Instant::now() < until, "{key} is {value:?} instead of {expected:?}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// How many commands the node has executed.
async fn executed(client: &Client) -> u64 {
    let info = client.call(&Command::new("INFO").arg("stats")).await.unwrap();
    let (Reply::Verbatim { text, .. } | Reply::Bulk(text)) = info else { panic!("{info:?}") };
    let text = String::from_utf8(text.to_vec()).unwrap();
    let count = text.lines().find_map(|line| line.strip_prefix("total_commands_processed:"));
    count.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_spare_the_node_and_go_when_others_write() {
    let root = tempfile::tempdir().unwrap();
    let node = Server::start(&config_file(root.path()), &root.path().join("data"), &["--bootstrap"]);
    let config = Config::new([node.grpc.clone()]).deadline(LIMIT);
    let near = Client::connect(config.clone().near_cache(1 << 20)).await.unwrap();
    let plain = Client::connect(config).await.unwrap();

    plain.set("k", "old").await.unwrap();
    until(&near, "k", Some("old")).await;
    let before = executed(&plain).await;
    for _ in 0..1000 {
        assert_eq!(near.get("k").await.unwrap(), Some(Bytes::from("old")));
    }
    let spent = executed(&plain).await - before;
    assert!(spent < 100, "1000 reads cost {spent} commands");

    plain.set("k", "new").await.unwrap();
    until(&near, "k", Some("new")).await;
    near.set("k", "own").await.unwrap();
    assert_eq!(near.get("k").await.unwrap(), Some(Bytes::from("own")), "what this client wrote it reads");
    plain.call(&Command::new("SET").arg("k").arg("short").arg("PX").number(300)).await.unwrap();
    until(&near, "k", Some("short")).await;
    until(&near, "k", None).await;
    plain.set("k", "again").await.unwrap();
    until(&near, "k", Some("again")).await;
    plain.call(&Command::new("FLUSHALL")).await.unwrap();
    until(&near, "k", None).await;
    assert!(node.command("PING").starts_with("+PONG"), "the node is still there");
}
