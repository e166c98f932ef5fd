//! The parameters that CONFIG SET changes on one node of a cluster.

use crate::counters::propose;
use crate::proxy::{Client, two_nodes, until};
use predis_meta::{Action, TenantPlacement};
use predis_resp::Reply;
use predis_types::{Incarnation, NodeId};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_its_parameters_when_it_rejoins() {
    let parameters = [("tracking-table-max-keys", "77"), ("busy-reply-threshold", "1234")];
    let directory = tempfile::tempdir().unwrap();
    let members = two_nodes(directory.path(), TenantPlacement::Spread).await;
    let [first, second] = &members;
    let mut client = Client::connect(&second.proxy).await;
    for (name, value) in parameters {
        assert_eq!(client.call(&format!("CONFIG SET {name} {value}")).await, Reply::ok());
    }

    propose(first, Action::NodeDown { node: NodeId(2), incarnation: Incarnation(1) }).await;
    let incarnation = || second.node.status().running().map(|running| running.serving.identity.incarnation);
    until(|| incarnation() > Some(Incarnation(1))).await;

    let mut client = Client::connect(&second.proxy).await;
    for (name, value) in parameters {
        let expected = Reply::Array(vec![Reply::text(name), Reply::text(value)]);
        assert_eq!(client.call(&format!("CONFIG GET {name}")).await, expected);
    }
}
