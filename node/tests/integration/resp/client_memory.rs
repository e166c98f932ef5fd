//! The memory that clients hold: shared messages, blocked clients, and the limit on all buffers together.

use super::*;
use predis_server::tunables::ClientMemoryLimit;

/// Returns a field of CLIENT LIST for each client.
async fn listed(client: &mut Client, field: &str) -> Vec<u64> {
    let prefix = format!("{field}=");
    let list = client.text("CLIENT LIST").await;
    list.split(' ').filter_map(|pair| pair.strip_prefix(&prefix)?.parse().ok()).collect()
}

/// Waits until `condition` holds. The node's clock advances meanwhile, so that the limits are checked.
async fn until(rig: &Rig, mut condition: impl FnMut() -> bool) {
    let waiting = async {
        while !condition() {
            rig.clock.advance_ms(10);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(LIMIT, waiting).await.expect("the condition holds in time");
}

fn evicted(rig: &Rig) -> u64 {
    rig.server.client_limits.evicted.total()
}

#[tokio::test]
async fn a_stalled_subscriber_copies_little_and_then_receives_everything_in_order() {
    let rig = Rig::new().await;
    let (mut subscriber, mut client) = (rig.client(), rig.client());
    subscriber.call("SUBSCRIBE news").await;
    let sizes = [10, 9000, 9000, 9000, 9000, 9000, 9000, 9000, 9000, 9000, 20_000].repeat(10);
    let payloads: Vec<String> =
        sizes.iter().enumerate().map(|(index, size)| format!("{index}{}", "x".repeat(*size))).collect();
    for payload in &payloads {
        client.call(&format!("PUBLISH news {payload}")).await;
    }
    subscriber.send("PING").await;
    for (index, payload) in payloads.iter().enumerate() {
        assert!(text_of(&items(subscriber.reply().await)[2]) == *payload, "message {index}");
        if index == 30 {
            assert!(listed(&mut client, "obl").await[0] < 128 * 1024);
            assert!(listed(&mut client, "omem").await[0] > 400_000);
        }
    }
    assert_eq!(items(subscriber.reply().await)[0], bulk("pong"));
}

#[tokio::test]
async fn a_blocked_client_holds_no_buffer_and_resumes_its_pipeline() {
    let rig = Rig::new().await;
    let (mut blocked, mut client) = (rig.client(), rig.client());
    let mut pipeline = BytesMut::new();
    for line in ["SET a 1", "BLPOP k 0", "GET a", "BLPOP k 0", "WAIT 0 0", "INCR a", "ECHO done"] {
        encode_command(&line.split(' ').collect::<Vec<_>>(), &mut pipeline);
    }
    // The last request is incomplete when the client blocks.
    let rest = pipeline.split_off(pipeline.len() - 4);
    blocked.raw(&pipeline).await;
    assert_eq!(blocked.reply().await, Reply::ok());
    assert_eq!(listed(&mut client, "qbuf-free").await[0], 0);
    assert!((1..200).contains(&listed(&mut client, "qbuf").await[0]));

    blocked.raw(&rest).await;
    client.call("RPUSH k x y").await;
    let popped = |element| Reply::Array(vec![bulk("k"), bulk(element)]);
    for expected in [popped("x"), bulk("1"), popped("y"), Reply::Integer(0), Reply::Integer(2), bulk("done")]
    {
        assert_eq!(blocked.reply().await, expected);
    }
}

#[tokio::test]
async fn a_blocking_command_has_no_reply_while_replies_are_off() {
    let rig = Rig::new().await;
    let mut client = rig.client();
    client.raw(b"CLIENT REPLY SKIP\r\nBLPOP k 0.01\r\nECHO next\r\n").await;
    assert_eq!(client.reply().await, bulk("next"));
}

#[tokio::test]
async fn the_total_limit_counts_a_value_once_however_many_clients_read_it() {
    let rig = Rig::new().await;
    rig.serving.tunables.set_client_memory_limit(ClientMemoryLimit::Bytes(4 << 20));
    let mut client = rig.client();
    client.call(&format!("SETRANGE shared {} x", (2 << 20) - 1)).await;
    client.call(&format!("SETRANGE single {} x", (3 << 20) - 1)).await;
    let mut readers: Vec<Client> = (0..5).map(|_| rig.client()).collect();
    for reader in &mut readers {
        reader.send("GET shared").await;
    }
    client.send("GET single").await;
    until(&rig, || evicted(&rig) > 0).await;
    assert!(client.is_closed().await);
    for reader in &mut readers {
        assert_eq!(text_of(&reader.reply().await).len(), 2 << 20);
    }
    assert_eq!(evicted(&rig), 1);
}

#[tokio::test]
async fn the_total_limit_counts_unfinished_requests_and_transactions() {
    let rig = Rig::new().await;
    let mut admin = rig.client();
    assert_eq!(admin.call("CONFIG SET maxmemory-clients 1mb").await, Reply::ok());
    let value = "x".repeat(600_000);

    let mut sender = rig.client();
    let pair = format!("$1\r\nk\r\n${}\r\n{value}\r\n", value.len());
    sender.raw(format!("*7\r\n$4\r\nMSET\r\n{pair}{pair}").as_bytes()).await;
    until(&rig, || evicted(&rig) == 1).await;
    assert!(sender.is_closed().await);

    let mut queuer = rig.client();
    queuer.call("MULTI").await;
    queuer.call(&format!("SET k {}", &value[..500_000])).await;
    queuer.call(&format!("SET k {}", &value[..200_000])).await;
    queuer.call(&format!("SET k {}", &value[..200_000])).await;
    queuer.send(&format!("SET k {}", &value[..200_000])).await;
    until(&rig, || evicted(&rig) == 2).await;
    assert!(admin.text("INFO stats").await.contains("evicted_clients:2\r\n"));
}
