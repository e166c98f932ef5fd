//! The append-only log of standalone nodes, as their clients see it.

use super::nodes::{pair, stop_both};
use super::*;
use crate::resp::append_log::synced;
use predis_status::http::Pages;

async fn info_field(client: &mut Client, name: &str) -> String {
    let info = client.text("INFO persistence").await;
    let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("no {name} in {info}")).to_owned()
}

/// Waits until no rewrite is in progress, and returns how many there have been.
async fn finished_rewrites(client: &mut Client) -> u64 {
    eventually("the rewrite has ended", async || info_field(client, "aof_rewrite_in_progress").await == "0")
        .await;
    info_field(client, "aof_rewrites").await.parse().unwrap()
}

#[tokio::test]
async fn waitaof_and_bgrewriteaof_cover_both_nodes() {
    let nodes = pair(&["appendonly yes"], &[]).await;
    let mut clients = [nodes[0].client(), nodes[1].client()];
    let mut rewrites = Vec::new();
    // One of the nodes forwards its client's write.
    for client in &mut clients {
        assert_eq!(config_get(client, "appendonly").await, "yes", "joining changes nothing");
        assert_eq!(client.call("SET a 1").await, Reply::ok());
        assert_eq!(client.call("WAIT 1 0").await, Reply::Integer(1));
        assert_eq!(client.call("WAITAOF 1 1 0").await, synced(1, 1));
        assert_eq!(client.call("WAITAOF 1 2 10").await, synced(1, 1));
        rewrites.push(finished_rewrites(client).await);
    }
    assert_eq!(clients[0].text("BGREWRITEAOF").await, "Background append only file rewriting started");
    for (client, before) in clients.iter_mut().zip(rewrites) {
        assert!(finished_rewrites(client).await > before);
    }
    stop_both(nodes).await;
}

#[tokio::test]
async fn a_nearly_full_disk_rejects_writes_until_there_is_space() {
    let launch = Launch::new(&["appendonly yes"]);
    let log = launch.log.clone();
    let instance = launch.run(&disk()).await;
    let mut client = instance.client();
    assert_eq!(client.call("SET a 1").await, Reply::ok());

    log.set_free_bytes(Some(48 << 20));
    eventually("writes are rejected", async || client.call("SET b 1").await.is_error()).await;
    assert!(client.error("SET a 2").await.starts_with("MISCONF Errors writing to the AOF file"));
    assert!(client.error("EVAL return(redis.call('set','a',2)) 1 a").await.contains("MISCONF"));
    assert_eq!(client.call("MULTI").await, Reply::ok());
    client.call("SET a 2").await;
    assert!(client.error("EXEC").await.starts_with("EXECABORT"));
    assert_eq!(client.call("GET a").await, bulk("1"));
    assert_eq!(info_field(&mut client, "aof_last_write_status").await, "err");
    assert!(client.text("INFO errorstats").await.contains("errorstat_MISCONF"));
    assert!(instance.node.status().metrics().contains("\npredis_append_log_failing 1\n"));

    log.set_free_bytes(None);
    eventually("writes are accepted", async || client.call("SET a 2").await == Reply::ok()).await;
    instance.stop().await;
}

#[tokio::test]
async fn clients_get_loading_while_the_log_loads() {
    let disk = disk();
    let log = MemoryDirectory::default();
    let launch = || Launch { log: log.clone(), ..Launch::new(&["appendonly yes"]) };
    let instance = launch().run(&disk).await;
    let mut client = instance.client();
    assert_eq!(client.call("SET a 1").await, Reply::ok());
    assert_eq!(client.call("WAITAOF 1 0 0").await, synced(1, 0));
    instance.stop().await;

    log.slow(Duration::from_secs(1));
    let instance = launch().boot(&disk).await.unwrap();
    eventually("the server runs", async || instance.node.status().running().is_some()).await;
    let mut client = instance.client();
    assert_eq!(client.error("GET a").await, "LOADING Redis is loading the dataset in memory");
    let info = client.text("INFO").await;
    assert!(info.contains("\nloading:1\r") && info.contains("\nloading_loaded_perc:"), "{info}");
    log.slow(Duration::ZERO);
    eventually("the log is loaded", async || info_field(&mut client, "loading").await == "0").await;
    assert_eq!(client.call("GET a").await, bulk("1"));
    instance.stop().await;
}
