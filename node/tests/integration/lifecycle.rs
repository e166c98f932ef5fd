//! Tests of one node over real sockets: its bootstrap parameters, and the settings that outlive an incarnation.

use predis_meta::{Action, MetaCommand, UserRole};
use predis_node::{BootstrapConfig, Node, NodeConfig, Profile, Start, boot, system};
use predis_settings::REQUIRE_AUTH;
use predis_types::{Clock, Incarnation, NodeId, Secret, TenantId};
use std::{path::Path, time::Duration};

const TIMEOUT: Duration = Duration::from_secs(30);

async fn bootstrap_node(directory: &Path, bootstrap: BootstrapConfig) -> Node {
    let any = || "127.0.0.1:0".to_owned();
    let config = NodeConfig {
        name: "one".to_owned(),
        commit: None,
        listen: any(),
        grpc: any(),
        metrics: any(),
        advertise: Default::default(),
        group: predis_node::config::DEFAULT_GROUP.to_owned(),
        zone: String::new(),
        region: String::new(),
        weight: 100,
        memory_bytes: Some(1 << 20),
        host_memory_bytes: None,
        start: Start::Bootstrap(bootstrap),
        max_clients: 100,
        timeout_s: 7,
        query_buffer_bytes: predis_node::config::DEFAULT_QUERY_BUFFER_BYTES,
        client_memory_limit: predis_node::config::ClientMemoryLimit::Automatic,
        exposed: false,
        tls: None,
        proxy_listen: None,
        access: Default::default(),
        standalone: None,
        profile: Profile::lan(),
    };
    let node = boot(config, system::open(directory).unwrap()).await.unwrap();
    wait_for_incarnation(&node, Incarnation(1)).await;
    node
}

/// Waits until this incarnation serves.
async fn wait_for_incarnation(node: &Node, incarnation: Incarnation) {
    let serving =
        || node.status().running().is_some_and(|running| running.serving.identity.incarnation == incarnation);
    let waiting = async {
        while !serving() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap();
}

/// Waits until the running incarnation has this memory limit.
async fn wait_for_memory_limit(node: &Node, bytes: Option<u64>) {
    let has_limit = || {
        node.status().running().is_some_and(|running| running.serving.engine.memory.limit_bytes() == bytes)
    };
    let waiting = async {
        while !has_limit() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap();
}

#[tokio::test]
async fn a_cluster_can_be_bootstrapped_with_authentication() {
    let directory = tempfile::tempdir().unwrap();
    let digest = Secret::token(&[7; 32]).digest();
    let bootstrap = BootstrapConfig { admin: Some(digest.to_string()), ..BootstrapConfig::default() };
    let node = bootstrap_node(directory.path(), bootstrap).await;
    let state = node.meta().published().state;
    assert_eq!(state.config().get(REQUIRE_AUTH.name).map(String::as_str), Some("yes"));
    let user = &state.users()["admin"];
    assert_eq!((user.tenant, user.role, user.enabled), (TenantId(0), UserRole::Admin, true));
    let [token] = user.tokens.as_slice() else { panic!("{user:?}") };
    assert_eq!((token.id.as_str(), token.expires_at_ms), ("bootstrap", None));
    assert_eq!(token.hash, digest.to_string());
    node.shutdown().await.unwrap();

    let open = tempfile::tempdir().unwrap();
    let node = bootstrap_node(open.path(), BootstrapConfig::default()).await;
    let state = node.meta().published().state;
    assert!(state.users().is_empty());
    assert_eq!(Vec::from_iter(state.config().keys()), ["proxy-disconnect"]);
    node.shutdown().await.unwrap();
}

#[tokio::test]
async fn runtime_settings_survive_a_new_incarnation() {
    let directory = tempfile::tempdir().unwrap();
    let node = bootstrap_node(directory.path(), BootstrapConfig::default()).await;
    let tunables = node.tunables();
    assert_eq!(
        (tunables.memory_bytes(), tunables.max_clients(), tunables.timeout_s()),
        (Some(1 << 20), 100, 7)
    );
    tunables.set_memory_bytes(Some(2 << 20));
    tunables.set_max_clients(200);
    tunables.set_timeout_s(0);
    wait_for_memory_limit(&node, Some(2 << 20)).await;

    let node_down = Action::NodeDown { node: NodeId(1), incarnation: Incarnation(1) };
    let at_ms = system::SystemClock.wall_ms();
    let command = MetaCommand { at_ms, actor: "test".to_owned(), action: node_down };
    node.meta().propose(&command, TIMEOUT).await.unwrap();
    wait_for_incarnation(&node, Incarnation(2)).await;
    let running = node.status().running().unwrap();
    assert_eq!(running.serving.engine.memory.limit_bytes(), Some(2 << 20));
    assert_eq!((running.server.max_clients(), running.serving.tunables.timeout_s()), (200, 0));
    node.tunables().set_memory_bytes(None);
    wait_for_memory_limit(&node, None).await;
    node.shutdown().await.unwrap();
}
