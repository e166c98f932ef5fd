//! Several standalone nodes that stand for one Redis.

use super::*;
use predis_meta::Mode;
use predis_node::{ExitReason, is_settled};

pub(super) async fn pair(first: &[&str], second: &[&str]) -> [Instance; 2] {
    let first = Launch::new(first).run(&disk()).await;
    let second = Launch::new(second).joining(&first).run(&disk()).await;
    settle(&[&first, &second]).await;
    [first, second]
}

/// Waits until all of the nodes know each other, and no partition is going to move.
async fn settle(nodes: &[&Instance]) {
    let has_settled = |instance: &&Instance| {
        let state = instance.node.meta().published().state;
        state.nodes().len() == nodes.len()
            && is_settled(&state, &Profile::lan().damping, system::SystemClock.wall_ms())
    };
    eventually("the cluster has settled", async || nodes.iter().all(has_settled)).await;
}

fn is_primary(instance: &Instance) -> bool {
    let serving = instance.serving();
    let partition = serving.access.tenant(TenantId(0)).unwrap().colocated.unwrap();
    serving.topology.load().primary(partition) == Some(serving.node())
}

pub(super) async fn stop_both([first, second]: [Instance; 2]) {
    tokio::join!(first.stop(), second.stop());
}

#[tokio::test]
async fn every_node_serves_all_keys_even_while_their_passwords_differ() {
    let nodes = pair(&["requirepass old", "maxmemory-policy allkeys-lru"], &["requirepass new"]).await;
    let mut clients = [nodes[0].client_with("old").await, nodes[1].client_with("new").await];
    for (index, client) in clients.iter_mut().enumerate() {
        assert_eq!(client.call("INCR a").await, Reply::Integer(index as i64 + 1));
        assert_eq!(client.call(&format!("MSET b{index} 1 c{index} 1")).await, Reply::ok());
        assert_eq!(config_get(client, "maxmemory-policy").await, "allkeys-lru", "joining changes nothing");
    }
    stop_both(nodes).await;
}

#[tokio::test]
async fn a_node_without_a_password_does_not_open_a_primary_that_has_one() {
    let mut checked = 0;
    // Either node may become the primary, so each is given the password once.
    for (open, [first, second]) in [(0, [&[][..], &["requirepass p"]]), (1, [&["requirepass p"], &[]])] {
        let nodes = pair(first, second).await;
        if !is_primary(&nodes[open]) {
            assert_eq!(nodes[1 - open].client_with("p").await.call("SET a 1").await, Reply::ok());
            let mut client = nodes[open].client();
            client.send("GET a").await;
            let mut received = Vec::new();
            tokio::time::timeout(TIMEOUT, client.0.stream.read_buf(&mut received)).await.unwrap().unwrap();
            assert!(matches!(received.first(), None | Some(b'-')), "{}", received.escape_ascii());
            checked += 1;
        }
        stop_both(nodes).await;
    }
    assert!(checked > 0);
}

#[tokio::test]
async fn config_set_reaches_every_node_except_for_sockets() {
    let nodes = pair(&[], &[]).await;
    let mut clients = [nodes[0].client(), nodes[1].client()];
    for client in &mut clients {
        client.call("INCR a").await;
    }
    assert_eq!(
        clients[0].call("CONFIG SET requirepass p maxmemory 1gb timeout 900 port 7000").await,
        Reply::ok()
    );
    assert_eq!(nodes[1].client().error("GET a").await, NOAUTH);
    assert_eq!(nodes[1].internal_client().await.error("GET a").await, NOAUTH);
    for (name, value) in [("maxmemory", "1073741824"), ("timeout", "900"), ("port", "6379")] {
        assert_eq!(config_get(&mut clients[1], name).await, value, "{name}");
    }
    for client in &mut clients {
        assert_eq!(client.call("GET a").await, bulk("2"), "connected clients continue");
    }
    stop_both(nodes).await;
}

#[tokio::test]
async fn a_failover_error_closes_the_connections_of_clients() {
    let [first, second] = pair(&[], &[]).await;
    let (primary, replica) = if is_primary(&first) { (first, second) } else { (second, first) };
    let (mut writer, mut idle) = (replica.client(), replica.client());
    assert_eq!(writer.call("SET a 1").await, Reply::ok());
    assert_eq!(idle.text("PING").await, "PONG");

    // A cluster of two cannot fail over, so the command ends in an error, which the client must not see.
    primary.node.shutdown().await.unwrap();
    writer.send("INCR a").await;
    let mut received = Vec::new();
    tokio::time::timeout(TIMEOUT, writer.0.stream.read_to_end(&mut received)).await.unwrap().unwrap();
    assert_eq!(received.escape_ascii().to_string(), "");
    assert!(idle.is_closed().await);
    replica.node.shutdown().await.unwrap();
}

/// Starts three nodes with one key. Returns the primary, the other two, and an idle client of each of those.
async fn trio() -> (Instance, Vec<Instance>, Vec<Client>) {
    let [first, second] = pair(&[], &[]).await;
    let third = Launch::new(&[]).joining(&first).run(&disk()).await;
    settle(&[&first, &second, &third]).await;
    let mut others = vec![first, second, third];
    let knows_three_voters = |instance: &Instance| {
        let meta = instance.node.meta();
        meta.members().0.len() == 3 && !meta.is_joint()
    };
    eventually("all nodes vote", async || others.iter().all(knows_three_voters)).await;
    let primary = others.remove(others.iter().position(is_primary).unwrap());
    let mut clients: Vec<Client> = others.iter().map(Instance::client).collect();
    for client in &mut clients {
        assert_eq!(client.call("SET a 1").await, Reply::ok());
        assert_eq!(client.call("WAIT 1 0").await, Reply::Integer(1));
    }
    (primary, others, clients)
}

#[tokio::test]
async fn a_failover_closes_even_idle_connections() {
    let (primary, others, clients) = trio().await;
    primary.node.shutdown().await.unwrap();
    for mut client in clients {
        let mut received = Vec::new();
        tokio::time::timeout(TIMEOUT, client.0.stream.read_to_end(&mut received)).await.unwrap().unwrap();
        assert!(received.is_empty());
    }
    for instance in &others {
        assert_eq!(instance.client().call("GET a").await, bulk("1"));
    }
    futures_util::future::join_all(others.into_iter().map(Instance::stop)).await;
}

#[tokio::test]
async fn a_switchover_closes_no_connection() {
    let (primary, others, clients) = trio().await;
    // A drain waits for its switchover. A stop would fall back to a failover if a busy machine delayed one reply.
    primary.agree(Action::SetMode { node: primary.serving().node(), mode: Mode::Draining }).await;
    eventually("another node is the primary", async || others.iter().any(is_primary)).await;
    for mut client in clients {
        assert_eq!(client.call("GET a").await, bulk("1"));
    }
    futures_util::future::join_all(others.into_iter().chain([primary]).map(Instance::stop)).await;
}

#[tokio::test]
async fn a_sharded_cluster_is_rejected() {
    let disk = disk();
    let mut launch = Launch::new(&[]);
    launch.start = Start::Bootstrap(BootstrapConfig { placement: TenantPlacement::Spread, ..founding() });
    let mut instance = launch.boot(&disk).await.unwrap();
    let ExitReason::Failed(reason) = instance.node.ended().await else { panic!("the node did not fail") };
    assert!(reason.contains("this one is sharded"), "{reason}");
    instance.node.shutdown().await.unwrap();
}
