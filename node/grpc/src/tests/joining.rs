//! Tests of joins: the metadata version check, and the wait for an election.

use super::Rig;
use crate::{join_request, membership::Membership};
use predis_meta::{Addresses, VERSION};
use predis_proto::node::{JoinRequest, node_server::Node};
use predis_types::NodeId;
use std::time::Duration;
use tonic::{Code, Request, Status};

impl Rig {
    async fn request_join(&self, name: &str, metadata_version: u32) -> Result<NodeId, Status> {
        let at = |kind: &str| format!("{name}:{kind}");
        let addrs = Addresses { resp: at("1"), grpc: at("2"), metrics: at("3") };
        let request = JoinRequest { metadata_version, ..join_request(name, &addrs, "", "", 100) };
        let reply = Membership(self.shared.clone()).join(Request::new(request)).await?;
        Ok(NodeId(reply.into_inner().node_id))
    }
}

#[tokio::test]
async fn a_node_with_an_older_metadata_version_is_rejected() {
    let rig = Rig::new().await;
    let error = rig.request_join("old", VERSION - 1).await.unwrap_err();
    assert_eq!(error.code(), Code::FailedPrecondition);
    let message =
        "the cluster metadata has version 9, but the node supports only versions up to 8: upgrade the node";
    assert_eq!(error.message(), message);
    assert_eq!(rig.state().nodes().len(), 1, "nothing was committed");
}

#[tokio::test]
async fn a_newer_node_joins_without_raising_the_metadata_version() {
    for cluster_version in [VERSION, VERSION + 1] {
        let rig = Rig::with_version(cluster_version).await;
        for (name, version) in [("same", cluster_version), ("newer", cluster_version + 1)] {
            let node = rig.request_join(name, version).await.unwrap();
            assert_eq!(rig.request_join(name, version).await.unwrap(), node, "asking again gets the same id");
            assert_eq!(rig.state().node(node).unwrap().metadata_version, version);
        }
        assert_eq!(rig.state().metadata_version(), cluster_version);
    }
}

#[tokio::test]
async fn a_join_waits_while_there_is_no_leader() {
    let rig = Rig::new().await;
    // The only member rejects reads while it yields, and then continues as the leader.
    let yielding = rig.shared.meta.yield_leadership(Duration::from_millis(100));
    let (_, joined) = tokio::join!(yielding, rig.request_join("new", VERSION));
    assert_eq!(joined.unwrap(), NodeId(2));
}
