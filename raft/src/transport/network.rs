//! openraft's outgoing messages as gRPC calls.

use super::{
    AppendTimeouts, CallError, Channels, MAX_APPEND_TIMEOUT, append_reply::AppendReply, decode, encode,
    is_contiguous,
};
use crate::{
    metadata::AddressHints,
    options::Timing,
    state_machine::Published,
    types::{Snapshot, SnapshotData, SnapshotMeta, TypeConfig, Vote},
};
use openraft::{
    BasicNode,
    errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2},
    raft::{AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest, VoteResponse},
};
use predis_proto::raft::{Envelope, raft_client::RaftClient};
use predis_types::{
    ClusterId, NodeId,
    planted::{self, Bug},
    probe::{Event, Probe},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{sync::Arc, time::Duration};
use tokio::{sync::watch, time::Instant};

/// How long a voter may take to sync its vote. Waiting delays nothing, because the next campaign does not wait for the reply.
const VOTE_SYNC_TIMEOUT: Duration = Duration::from_secs(10);

type RpcError = RPCError<TypeConfig>;

/// An InstallSnapshot request, which carries the whole snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMessage {
    pub(crate) vote: Vote,
    pub(crate) meta: SnapshotMeta,
    pub(crate) data: String,
}

/// openraft's network factory, which creates a [`Link`] to each other member. All links share one pool of gRPC channels.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) me: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) channels: Arc<Channels>,
    pub(crate) timing: Timing,
    pub(crate) append_timeouts: Arc<AppendTimeouts>,
    pub(crate) published: watch::Receiver<Published>,
    pub(crate) address_hints: Arc<AddressHints>,
    pub(crate) probe: Arc<dyn Probe>,
}

/// Sends Raft messages to one member.
pub(crate) struct Link {
    network: Network,
    target: u64,
    // The target's address in the Raft membership. The cluster metadata may have a newer one.
    addr: String,
    /// Whether the follower turned out to lack entries of earlier terms, so that AppendEntries requests must no longer omit them.
    is_behind: bool,
}

impl Network {
    /// Returns a link to a member. It opens no connection of its own.
    pub(crate) fn link(&self, target: u64, node: &BasicNode) -> Link {
        Link { network: self.clone(), target, addr: node.addr.clone(), is_behind: false }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Link {
        self.link(target, node)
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
/// A new openraft leader finds the end of a follower's log by bisection, and so resends entries that most followers already have.
/// That delays lease grants. Omitting them is safe: by Log Matching, a follower that accepts the shorter request has them.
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
    /// Sends a heartbeat that says nothing about the log. Returns true if the target replies that it accepts the leader of `vote`.
    pub(crate) async fn accepts_leader(&self, vote: Vote) -> bool {
        let request =
            AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None };
        matches!(self.append(&request, self.network.timing.reply_timeout).await, Ok(Ok(_)))
    }

    fn addr(&self) -> String {
        let published = self.network.published.borrow();
        let committed = published.addresses.get(&self.target);
        let announced = self.network.address_hints.get(self.target, committed);
        announced.unwrap_or_else(|| committed.unwrap_or(&self.addr).clone())
    }

    async fn append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        timeout: Duration,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let reply: AppendReply = self.call(Method::Append, request, timeout).await?;
        let invalid = || {
            RPCError::Unreachable(Unreachable::from_string(
                "the reply reports a conflict before the log's start",
            ))
        };
        reply.into_result(request).ok_or_else(invalid)
    }

    /// Sends a message to the target, and waits up to `timeout` for the reply. An append waits longer if recent replies were
    /// slow.
    async fn call<Q: Serialize, A: DeserializeOwned>(
        &self,
        method: Method,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, RpcError> {
        let message = encode(request).map_err(|error| unreachable(&error))?;
        let Network { me, cluster, channels, append_timeouts, probe, .. } = &self.network;
        let target = self.target;
        let action = method.action();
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
        let result = if matches!(action, RPCTypes::AppendEntries) {
            let started = Instant::now();
            let timeouts = append_timeouts.clone();
            let on_late_reply = move |latency| timeouts.record(target, latency, started + latency);
            let timeout = append_timeouts.timeout(target, timeout);
            let result =
                channels.call_with_late_reply(&addr, timeout, MAX_APPEND_TIMEOUT, call, on_late_reply).await;
            if result.is_ok() {
                append_timeouts.record(target, started.elapsed(), Instant::now());
                channels.round_trips().record(&addr, started.elapsed());
            }
            result
        } else {
            channels.call(&addr, timeout, call).await
        };
        match result {
            Ok(reply) => decode(&reply.message).map_err(|error| unreachable(&error)),
            Err(CallError::TimedOut { limit, .. }) => {
                Err(RPCError::Timeout(Timeout { action, id: me.0, target, timeout: limit }))
            }
            Err(error) => Err(unreachable(&error)),
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        if !is_contiguous(&request) {
            let text = "entries do not follow the previous log id: not sent";
            return Err(unreachable(&std::io::Error::new(std::io::ErrorKind::InvalidData, text)));
        }
        let timeout = option.hard_ttl().max(self.network.timing.reply_timeout);
        if !self.is_behind
            && let Some(shorter) = without_earlier_terms(&request)
        {
            assert!(is_contiguous(&shorter), "shortening a request must not create a gap");
            match self.append(&shorter, timeout).await? {
                Err(AppendError::Conflict { .. }) => self.is_behind = true,
                response => return Ok(response),
            }
        }
        self.append(&request, timeout).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        let allowance =
            if planted::active(Bug::ElectionsIgnoreDisks) { Duration::ZERO } else { VOTE_SYNC_TIMEOUT };
        self.call(Method::Vote, &request, option.hard_ttl() + allowance).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let data = String::from_utf8(snapshot.snapshot)
            .map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))?;
        let message = SnapshotMessage { vote, meta: snapshot.meta, data };
        self.call(Method::Snapshot, &message, option.hard_ttl()).await.map_err(|error| match error {
            RPCError::Timeout(timeout) => StreamingError::Timeout(timeout),
            RPCError::Unreachable(error) => StreamingError::Unreachable(error),
            other => StreamingError::Unreachable(Unreachable::new(&other)),
        })
    }

    /// Retries an unreachable member at every heartbeat, so that after a restart it hears from the leader before it campaigns.
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(self.network.timing.heartbeat)))
    }
}
