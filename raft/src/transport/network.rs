//! openraft's outgoing messages as gRPC calls.

use super::{CallError, Channels, LATEST, Patience, decode, encode, is_contiguous};
use crate::{
    metadata::Whereabouts,
    options::Timing,
    state_machine::Published,
    types::{Snapshot, SnapshotMeta, TypeConfig, Vote},
};
use openraft::{
    BasicNode,
    error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{Backoff, RPCOption, RPCTypes, RaftNetwork, RaftNetworkFactory},
    raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse},
};
use predis_proto::raft::{Envelope, raft_client::RaftClient};
use predis_types::{
    ClusterId, NodeId,
    probe::{Event, Probe},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{future::Future, sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};

type RpcError = RPCError<u64, BasicNode, RaftError<u64>>;

/// A whole snapshot on its way.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMessage {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    pub(crate) data: String,
}

/// Makes a connection object per target; they share the channels.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) me: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) channels: Arc<Channels>,
    pub(crate) timing: Timing,
    pub(crate) patience: Arc<Patience>,
    pub(crate) known: watch::Receiver<Published>,
    pub(crate) whereabouts: Arc<Whereabouts>,
    pub(crate) probe: Arc<dyn Probe>,
}

/// Messages to one target.
pub(crate) struct Link {
    network: Network,
    target: u64,
    // Where Raft's membership says it is; the metadata may know a newer address.
    addr: String,
    /// Whether the target has turned out to lack entries of earlier terms.
    is_behind: bool,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Link {
        Link { network: self.clone(), target, addr: node.addr.clone(), is_behind: false }
    }
}

enum Method {
    Append,
    Vote,
    Snapshot,
}

impl Method {
    fn action(&self) -> RPCTypes {
        match self {
            Method::Append => RPCTypes::AppendEntries,
            Method::Vote => RPCTypes::Vote,
            Method::Snapshot => RPCTypes::InstallSnapshot,
        }
    }

    fn name(&self) -> &'static str {
        match self {
            Method::Append => "append",
            Method::Vote => "vote",
            Method::Snapshot => "snapshot",
        }
    }
}

fn unreachable(error: &(impl std::error::Error + 'static)) -> RpcError {
    RPCError::Unreachable(Unreachable::new(error))
}

/// Returns the request without its entries of earlier terms, or `None` if it has none.
///
/// A new leader searches for the end of a follower's log by sending it half of its own, although most followers have all of that.
/// No lease is granted meanwhile. By Raft's Log Matching property, a follower that accepts the shorter request has those entries.
fn without_earlier_terms(
    request: &AppendEntriesRequest<TypeConfig>,
) -> Option<AppendEntriesRequest<TypeConfig>> {
    let term = request.vote.leader_id.term;
    let (earlier, own) =
        request.entries.split_at(request.entries.partition_point(|entry| entry.log_id.leader_id.term < term));
    Some(AppendEntriesRequest {
        prev_log_id: Some(earlier.last()?.log_id),
        entries: own.to_vec(),
        ..*request
    })
}

impl Link {
    fn addr(&self) -> String {
        let known = self.network.known.borrow();
        let agreed = known.addresses.get(&self.target);
        let said = self.network.whereabouts.of(self.target, agreed);
        said.unwrap_or_else(|| agreed.unwrap_or(&self.addr).clone())
    }

    /// Sends a message to the target, and waits for the answer as long as answers take lately, `limit` at least.
    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: Method,
        request: &Q,
        limit: Duration,
    ) -> Result<A, RpcError> {
        let message = encode(request).map_err(|error| unreachable(&error))?;
        let Network { me, cluster, channels, patience, probe, .. } = &self.network;
        let (target, action) = (self.target, method.action());
        probe.event(Event::Sent { to: NodeId(target), kind: method.name(), size_bytes: message.len() });
        let envelope = Envelope { cluster: cluster.to_string(), message: message.into(), to: target };
        let addr = self.addr();
        let call = |channel| async move {
            let mut client = RaftClient::new(channel)
                .max_decoding_message_size(super::MAX_MESSAGE_BYTES)
                .max_encoding_message_size(super::MAX_MESSAGE_BYTES);
            match method {
                Method::Append => client.append_entries(envelope).await,
                Method::Vote => client.vote(envelope).await,
                Method::Snapshot => client.install_snapshot(envelope).await,
            }
        };
        let called = if matches!(action, RPCTypes::AppendEntries) {
            let (began, late) = (Instant::now(), patience.clone());
            let late = move |took| late.answered(target, took, began + took);
            let limits = (patience.limit(target, limit), LATEST);
            let called = channels.call_and_listen(&addr, limits, call, late).await;
            if called.is_ok() {
                patience.answered(target, began.elapsed(), Instant::now());
                channels.round_trips().answered(&addr, began.elapsed());
            }
            called
        } else {
            channels.call(&addr, limit, call).await
        };
        match called {
            Ok(answer) => decode(&answer.message).map_err(|error| unreachable(&error)),
            Err(CallError::TimedOut { limit, .. }) => {
                Err(RPCError::Timeout(Timeout { action, id: me.0, target, timeout: limit }))
            }
            Err(error) => Err(unreachable(&error)),
        }
    }
}

impl RaftNetwork<TypeConfig> for Link {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        if !is_contiguous(&request) {
            let text = "entries do not follow the previous log id: not sent";
            return Err(unreachable(&std::io::Error::new(std::io::ErrorKind::InvalidData, text)));
        }
        let timeout = option.hard_ttl().max(self.network.timing.answer);
        if !self.is_behind
            && let Some(shorter) = without_earlier_terms(&request)
        {
            match self.call(Method::Append, &shorter, timeout).await? {
                AppendEntriesResponse::Conflict => self.is_behind = true,
                response => return Ok(response),
            }
        }
        self.call(Method::Append, &request, timeout).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> Result<VoteResponse<u64>, RpcError> {
        self.call(Method::Vote, &request, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        let data = String::from_utf8(snapshot.snapshot.into_inner())
            .map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))?;
        let message = SnapshotMessage { vote, meta: snapshot.meta, data };
        self.call(Method::Snapshot, &message, option.hard_ttl()).await.map_err(|error| match error {
            RPCError::Timeout(timeout) => StreamingError::Timeout(timeout),
            RPCError::Unreachable(error) => StreamingError::Unreachable(error),
            other => StreamingError::Unreachable(Unreachable::new(&other)),
        })
    }

    /// One that was not reached is tried again by the next heartbeat: a member that returns is to hear the leader before
    /// it would stand for election itself.
    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(self.network.timing.heartbeat))
    }
}
