//! The stream of messages to a replica, of a node in which no life runs.

use super::{Rig, by};
use crate::grpc::replica::Replication;
use futures_util::{StreamExt, stream};
use predis_proto::replica::{
    ReplicateReply, ReplicateRequest, replica_client::ReplicaClient, replica_server::ReplicaServer,
};
use tonic::{Code, Status, Streaming};

impl Rig {
    /// Opens a stream on which so many messages come, and then nothing.
    async fn converse(&self, messages: usize) -> Result<Streaming<ReplicateReply>, Status> {
        let service =
            ReplicaServer::new(Replication { shared: self.shared.clone(), stop: self.stop.subscribe() });
        let messages = stream::iter(vec![ReplicateRequest::default(); messages]).chain(stream::pending());
        ReplicaClient::new(service).converse(by("", messages)).await.map(tonic::Response::into_inner)
    }
}

#[tokio::test]
async fn a_stream_ends_when_the_node_stops_and_a_message_is_refused_where_no_life_runs() {
    let rig = Rig::new().await;
    let mut idle = rig.converse(0).await.unwrap();
    let refused = rig.converse(1).await.unwrap().message().await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "this node is not serving"));
    rig.stop.send_replace(true);
    assert!(idle.message().await.unwrap().is_none());
}
