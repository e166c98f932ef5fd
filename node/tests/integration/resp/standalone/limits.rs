//! The limits on clients: idle time, output buffers, and the memory of all clients.

use super::*;

/// Asks for a reply of `megabytes`, and reads none of it.
async fn stalled_reader(instance: &Instance, megabytes: usize) -> Client {
    let mut client = instance.client();
    client.call(&format!("SETRANGE large{megabytes} {} x", (megabytes << 20) - 1)).await;
    client.send(&format!("GET large{megabytes}")).await;
    client
}

#[tokio::test]
async fn idle_clients_time_out_but_the_connections_of_other_nodes_do_not() {
    let disk = disk();
    let instance = Launch::new(&["timeout 1"]).run(&disk).await;
    let mut internal = instance.internal_client().await;
    assert_eq!(internal.text("PING").await, "PONG");
    assert!(instance.client().is_closed().await);
    assert_eq!(internal.text("PING").await, "PONG");
    instance.stop().await;
}

#[tokio::test]
async fn a_client_is_closed_at_the_output_limit_of_its_class() {
    let disk = disk();
    let limits = ["client-output-buffer-limit normal 2mb 0 0", "client-output-buffer-limit pubsub 200kb 0 0"];
    let instance = Launch::new(&limits).run(&disk).await;
    let disconnections = || instance.server().client_limits.over_output_limit.total();
    let mut below = stalled_reader(&instance, 1).await;
    let mut above = stalled_reader(&instance, 3).await;
    eventually("a client is closed", async || disconnections() == 1).await;
    assert!(above.is_closed().await);
    assert_eq!(text_of(&below.reply().await).len(), 1 << 20);

    let mut subscriber = instance.client();
    subscriber.call("SUBSCRIBE news").await;
    for _ in 0..5 {
        below.call(&format!("PUBLISH news {}", "x".repeat(100_000))).await;
    }
    eventually("the subscriber is closed", async || disconnections() == 2).await;
    instance.stop().await;
}

#[tokio::test]
async fn the_largest_client_is_evicted_when_all_take_too_much_memory() {
    let disk = disk();
    let instance = Launch::new(&["maxmemory 100mb", "maxmemory-clients 4%"]).run(&disk).await;
    let mut smaller = stalled_reader(&instance, 2).await;
    let mut larger = stalled_reader(&instance, 3).await;
    eventually("a client is evicted", async || instance.server().client_limits.evicted.total() == 1).await;
    assert!(larger.is_closed().await);
    assert_eq!(text_of(&smaller.reply().await).len(), 2 << 20);
    instance.stop().await;
}
