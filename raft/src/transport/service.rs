//! Handles incoming gRPC calls: Raft messages, forwarded proposals and reads, recovery orders and address announcements.

use super::{SnapshotMessage, append_reply::AppendReply, decode, encode, internal, is_contiguous};
use crate::{
    metadata::{LeaderResult, MetaRaft, Order},
    types::{Proposal, Raft, Snapshot, TypeConfig},
};
use openraft::{raft::AppendEntriesRequest, rt::WatchReceiver};
use predis_proto::raft::{
    Committed, Envelope, KnockReply, KnockRequest, NotLeader, PreVoteReply, PreVoteRequest, ProposeReply,
    ProposeRequest, ReadIndexReply, ReadIndexRequest, StandReply, StandRequest, TraceReply, TraceRequest,
    propose_reply, raft_server, read_index_reply,
};
use predis_types::NodeId;
use tonic::{Request, Response, Status};

/// The server side of Raft for one member.
pub(crate) struct Service {
    pub(crate) raft: Raft,
    pub(crate) metadata: MetaRaft,
    pub(crate) cluster: String,
    pub(crate) node: u64,
}

impl Service {
    /// Rejects a call for another cluster, which may have used this address before. Call it before `check_generation`, which
    /// compares counts of majority recoveries, and so is meaningful only within one cluster.
    fn check_cluster(&self, cluster: &str) -> Result<(), Status> {
        if cluster == self.cluster {
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "this is cluster {}, the call is for {cluster}",
            self.cluster
        )))
    }

    /// Rejects a message for another member, which may have used this address before. Replying in its place would count as a
    /// second vote.
    fn check_receiver(&self, to: u64) -> Result<(), Status> {
        if to == self.node {
            return Ok(());
        }
        let text = format!("this is node {}, the message is for node {to}", self.node);
        Err(Status::failed_precondition(text))
    }

    fn decode_request<T: serde::de::DeserializeOwned>(&self, envelope: &Envelope) -> Result<T, Status> {
        self.check_cluster(&envelope.cluster)?;
        self.check_receiver(envelope.to)?;
        decode(&envelope.message).map_err(|error| Status::invalid_argument(error.to_string()))
    }

    fn encode_reply<T: serde::Serialize>(&self, reply: &T) -> Result<Response<Envelope>, Status> {
        let message = encode(reply).map_err(internal)?.into();
        Ok(Response::new(Envelope { cluster: self.cluster.clone(), message, to: 0 }))
    }
}

#[tonic::async_trait]
impl raft_server::Raft for Service {
    async fn append_entries(&self, request: Request<Envelope>) -> Result<Response<Envelope>, Status> {
        let message: AppendEntriesRequest<TypeConfig> = self.decode_request(request.get_ref())?;
        let _generation_guard = self.metadata.check_and_pin_generation(&request).await?;
        if !is_contiguous(&message) {
            return Err(Status::invalid_argument("entries do not follow the previous log id"));
        }
        let leader = NodeId(message.vote.leader_id().node_id);
        let reply = AppendReply::from(self.raft.append_entries(message).await.map_err(internal)?);
        if !matches!(reply, AppendReply::HigherVote(_)) {
            self.metadata.record_leader_contact(leader);
        }
        self.encode_reply(&reply)
    }

    async fn vote(&self, request: Request<Envelope>) -> Result<Response<Envelope>, Status> {
        let mut message = self.decode_request(request.get_ref())?;
        let _generation_guard = self.metadata.check_and_pin_generation(&request).await?;
        self.metadata.authorize_transfer(&mut message);
        self.encode_reply(&self.raft.vote(message).await.map_err(internal)?)
    }

    async fn install_snapshot(&self, request: Request<Envelope>) -> Result<Response<Envelope>, Status> {
        let message: SnapshotMessage = self.decode_request(request.get_ref())?;
        let _generation_guard = self.metadata.check_and_pin_generation(&request).await?;
        let snapshot = Snapshot { meta: message.meta, snapshot: message.data.into_bytes() };
        self.encode_reply(&self.raft.install_full_snapshot(message.vote, snapshot).await.map_err(internal)?)
    }

    async fn propose(&self, request: Request<ProposeRequest>) -> Result<Response<ProposeReply>, Status> {
        self.check_cluster(&request.get_ref().cluster)?;
        self.metadata.check_generation(&request)?;
        let request = request.into_inner();
        let command = String::from_utf8(request.command.to_vec())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let result = match self.metadata.propose_locally(Proposal { command, term: None }).await {
            Ok(LeaderResult::Done((index, response))) => {
                let response = encode(&response).map_err(internal)?.into();
                propose_reply::Result::Committed(Committed { index, response })
            }
            Ok(LeaderResult::NotLeader(leader)) => not_leader(leader, propose_reply::Result::NotLeader),
            Err(error) => return Err(error.into_status()),
        };
        Ok(Response::new(ProposeReply { result: Some(result) }))
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexReply>, Status> {
        self.check_cluster(&request.get_ref().cluster)?;
        self.metadata.check_generation(&request)?;
        let result = match self.metadata.read_index_locally().await {
            Ok(LeaderResult::Done(index)) => read_index_reply::Result::Index(index),
            Ok(LeaderResult::NotLeader(leader)) => not_leader(leader, read_index_reply::Result::NotLeader),
            Err(error) => return Err(internal(error)),
        };
        Ok(Response::new(ReadIndexReply { result: Some(result) }))
    }

    async fn recover(&self, request: Request<Envelope>) -> Result<Response<Envelope>, Status> {
        let order: Order = self.decode_request(request.get_ref())?;
        self.encode_reply(&self.metadata.execute_order(order).await?)
    }

    async fn stand(&self, request: Request<StandRequest>) -> Result<Response<StandReply>, Status> {
        let message = request.get_ref();
        self.check_cluster(&message.cluster)?;
        self.check_receiver(message.to)?;
        self.metadata.check_generation(&request)?;
        self.metadata.campaign_as_successor(message.term).await;
        Ok(Response::new(StandReply {}))
    }

    async fn pre_vote(&self, request: Request<PreVoteRequest>) -> Result<Response<PreVoteReply>, Status> {
        self.check_cluster(&request.get_ref().cluster)?;
        self.check_receiver(request.get_ref().to)?;
        self.metadata.check_generation(&request)?;
        // A member whose Raft has stopped could not cast the vote.
        self.raft.metrics().borrow_watched().running_state.clone().map_err(internal)?;
        Ok(Response::new(PreVoteReply { is_granted: self.metadata.grants_pre_vote(request.get_ref()) }))
    }

    async fn trace(&self, request: Request<TraceRequest>) -> Result<Response<TraceReply>, Status> {
        self.check_cluster(&request.get_ref().cluster)?;
        self.check_receiver(request.get_ref().to)?;
        self.metadata.check_generation(&request)?;
        let route: Vec<NodeId> = request.into_inner().route.into_iter().map(NodeId).collect();
        Ok(Response::new(TraceReply { is_complete: self.metadata.trace(&route).await }))
    }

    async fn knock(&self, request: Request<KnockRequest>) -> Result<Response<KnockReply>, Status> {
        self.check_cluster(&request.get_ref().cluster)?;
        self.metadata.check_generation(&request)?;
        Ok(Response::new(self.metadata.handle_announcement(request.into_inner())))
    }
}

fn not_leader<T>(leader: Option<u64>, wrap: impl FnOnce(NotLeader) -> T) -> T {
    wrap(NotLeader { leader: leader.unwrap_or(0) })
}
