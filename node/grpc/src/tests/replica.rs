//! Tests of the replication stream on a node that is not serving keys.

use super::{Rig, as_user};
use futures_util::{StreamExt, stream};
use predis_proto::replica::{
    ReplicateReply, ReplicateRequest, replica_client::ReplicaClient, replica_server::ReplicaServer,
};
use predis_transport::Replication;
use tonic::{Code, Status, Streaming};

impl Rig {
    /// Opens a stream that sends the given number of messages and then stays idle.
    async fn converse(&self, messages: usize) -> Result<Streaming<ReplicateReply>, Status> {
        let service = ReplicaServer::new(Replication {
            meta: self.shared.meta.clone(),
            status: (*self.shared.status).clone(),
            stop: self.stop.subscribe(),
        });
        let messages = stream::iter(vec![ReplicateRequest::default(); messages]).chain(stream::pending());
        ReplicaClient::new(service).converse(as_user("", messages)).await.map(tonic::Response::into_inner)
    }
}

#[tokio::test]
async fn a_stream_rejects_messages_without_an_incarnation_and_ends_when_the_node_stops() {
    let rig = Rig::new().await;
    let mut idle = rig.converse(0).await.unwrap();
    let error = rig.converse(1).await.unwrap().message().await.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unavailable, "this node is not serving"));
    rig.stop.send_replace(true);
    assert!(idle.message().await.unwrap().is_none());
}
