//! The node-to-node `Replica` service, which passes replication calls to [`predis_cluster::replication`] while the node serves.

use futures_util::{Stream, StreamExt, stream};
use predis_cluster::{NodeState, replication};
use predis_proto::replica::{
    CopiesReply, CopiesRequest, RelayReply, RelayRequest, ReplicateReply, ReplicateRequest, SavedReply,
    SavedRequest, SurveyReply, SurveyRequest, replica_server::Replica,
};
use predis_raft::MetaRaft;
use std::{pin::Pin, sync::Arc};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

/// The replication service of a node.
#[derive(Clone)]
pub struct Replication {
    /// The Raft member, which knows the callers that a majority recovery has excluded.
    pub meta: MetaRaft,
    /// Provides the node's state while it is serving.
    pub status: Arc<predis_status::Status>,
    /// Becomes true when the node stops, which ends the service's streams.
    pub stop: watch::Receiver<bool>,
}

impl Replication {
    fn serving(&self) -> Result<Arc<NodeState>, Status> {
        let running = self.status.running();
        running
            .map(|running| running.serving.clone())
            .ok_or_else(|| Status::unavailable("this node is not serving"))
    }

    fn running_in(&self, cluster: &str) -> Result<Arc<predis_cluster::Running>, Status> {
        let running = self
            .status
            .running()
            .filter(|running| running.serving.topology.load().cluster.to_string() == cluster);
        running.ok_or_else(|| Status::unavailable("this node is not serving in that cluster"))
    }

    /// Applies a primary's message.
    pub(super) async fn receive(
        &self,
        caller: &Request<()>,
        message: ReplicateRequest,
    ) -> Result<ReplicateReply, Status> {
        self.meta.check_generation(caller)?;
        replication::receive(&*self.serving()?, message).await
    }

    /// Executes messages of the cluster bus.
    pub(super) async fn deliver(
        &self,
        caller: &Request<()>,
        call: RelayRequest,
    ) -> Result<RelayReply, Status> {
        self.meta.check_generation(caller)?;
        let running = self.running_in(&call.cluster)?;
        Ok(RelayReply { answers: running.server.handle_bus_call(&call).await })
    }
}

/// Splits a request into its headers and extensions, which identify the caller, and its message.
fn split<T>(request: Request<T>) -> (Request<()>, T) {
    let (metadata, extensions, message) = request.into_parts();
    (Request::from_parts(metadata, extensions, ()), message)
}

#[tonic::async_trait]
impl Replica for Replication {
    type ConverseStream = Pin<Box<dyn Stream<Item = Result<ReplicateReply, Status>> + Send>>;

    async fn converse(
        &self,
        request: Request<Streaming<ReplicateRequest>>,
    ) -> Result<Response<Self::ConverseStream>, Status> {
        let (caller, messages) = split(request);
        // Check each message like a separate call: this node may rejoin, or take part in `recover-majority`, during the stream.
        let next_reply = async |(service, caller, mut messages): (Replication, Request<()>, Streaming<_>)| {
            let mut fragments = replication::PieceAssembler::default();
            let message = loop {
                let Some(next) = messages.message().await? else { return Ok(None) };
                match fragments.add(next)? {
                    Some(complete) => break complete,
                    None => tokio::task::yield_now().await,
                }
            };
            let reply = service.receive(&caller, message).await?;
            Ok(Some((reply, (service, caller, messages))))
        };
        let replies = stream::try_unfold((self.clone(), caller, messages), next_reply);
        let mut stop = self.stop.clone();
        let stopped = async move { drop(stop.wait_for(|stop| *stop).await) };
        Ok(Response::new(Box::pin(replies.take_until(Box::pin(stopped)))))
    }

    async fn survey(&self, request: Request<SurveyRequest>) -> Result<Response<SurveyReply>, Status> {
        self.meta.check_generation(&request)?;
        replication::survey(&*self.serving()?, request.into_inner()).await.map(Response::new)
    }

    async fn relay(&self, request: Request<RelayRequest>) -> Result<Response<RelayReply>, Status> {
        let (caller, call) = split(request);
        self.deliver(&caller, call).await.map(Response::new)
    }

    async fn saved(&self, request: Request<SavedRequest>) -> Result<Response<SavedReply>, Status> {
        self.meta.check_generation(&request)?;
        let running = self.running_in(&request.get_ref().cluster)?;
        Ok(Response::new(
            predis_persistence::saving::report(&running.serving.storage, request.get_ref()).await,
        ))
    }

    async fn copies(&self, request: Request<CopiesRequest>) -> Result<Response<CopiesReply>, Status> {
        replication::full_sync_progress(&*self.serving()?, request.get_ref()).map(Response::new)
    }
}
