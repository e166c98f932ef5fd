//! The node-to-node `Node` service, which handles joins, lease renewals and monitoring queries, and the client side of a join.

use super::{Shared, codes};
use predis_cluster::{
    agent::{WRONG_CLOCK, denial_name, utilization},
    links,
    supervisor::{RenewalReport, RenewalResult, are_voters_changing},
    vitals,
};
use predis_io::Pending;
use predis_leader::clocks::SendTime;
use predis_meta::{Action, Addresses, ClusterState, Member, MetaCommand, NewMember, Outcome, VERSION};
use predis_proto::node::{
    GateReply, GateRequest, Granted, Heard, HeardReply, HeardRequest, IdentifyReply, IdentifyRequest,
    InsightsReply, InsightsRequest, JoinReply, JoinRequest, MetricsReply, MetricsRequest, Move, Peer,
    Refused, RenewReply, RenewRequest, UtilizationReply, UtilizationRequest, VitalsReply, VitalsRequest,
    node_client::NodeClient, node_server::Node, renew_reply,
};
use predis_raft::{CallError, Channels, ProposeError};
use predis_replica::Renewal;
use predis_status::http::Pages;
use predis_types::{Incarnation, NodeId};
use std::time::Duration;
use tonic::{Request, Response, Status};

/// The maximum number of attempts at a join that conflicts with concurrent metadata changes.
const MAX_ATTEMPTS: usize = 5;

pub(super) struct Membership(pub(super) Shared);

/// Builds the request with which a node joins a cluster.
pub fn join_request(name: &str, addrs: &Addresses, zone: &str, region: &str, weight: u32) -> JoinRequest {
    JoinRequest {
        name: name.to_owned(),
        resp_addr: addrs.resp.clone(),
        grpc_addr: addrs.grpc.clone(),
        metrics_addr: addrs.metrics.clone(),
        zone: zone.to_owned(),
        region: region.to_owned(),
        weight,
        metadata_version: VERSION,
    }
}

/// Sends a join request to the member at `addr`.
///
/// # Errors
/// Fails if the member is unreachable or rejects the request.
pub fn join_through<'a>(
    channels: &'a Channels,
    addr: &'a str,
    request: JoinRequest,
    timeout: Duration,
) -> Pending<'a, Result<JoinReply, CallError>> {
    Box::pin(async move {
        channels
            .call(addr, timeout, |channel| async move { NodeClient::new(channel).join(request).await })
            .await
    })
}

/// Asks the process at `addr` for its identity, and for the address that it has for the member `address_of`.
///
/// # Errors
/// Fails if the process is unreachable, or belongs to no cluster.
pub fn identify<'a>(
    channels: &'a Channels,
    addr: &'a str,
    address_of: Option<NodeId>,
    timeout: Duration,
) -> Pending<'a, Result<IdentifyReply, CallError>> {
    let request = IdentifyRequest { whose_addr: address_of.map_or(0, |node| node.0) };
    let call = move |channel| async move { NodeClient::new(channel).identify(request).await };
    Box::pin(channels.call(addr, timeout, call))
}

/// Reports what this node has learned about members from their lease renewals, and what it has yet to do as the leader.
fn local_report(shared: &Shared) -> HeardReply {
    let lease_manager = &shared.lease_manager;
    let offsets = lease_manager.clock_offsets();
    let alive = lease_manager.alive();
    let members = lease_manager.reports().into_iter().map(|(node, report)| Heard {
        node_id: node.0,
        clock_offset_us: offsets.get(&node).copied(),
        judges_by_ms: report.round_trip_ms,
        furthest: report.furthest.map_or(0, |(node, _)| node.0),
        furthest_us: report.furthest.map_or(0, |(_, us)| us),
        alive: alive.iter().find(|replica| replica.node == node).map_or(0, |replica| replica.incarnation.0),
    });
    HeardReply {
        members: members.collect(),
        waits: lease_manager.waits(),
        voters_changing: are_voters_changing(&shared.meta),
    }
}

/// Fetches the leader's [`local_report`]. Returns an empty report if the leader does not reply within `timeout`.
pub(super) async fn fetch_leader_report(shared: &Shared, timeout: Duration) -> HeardReply {
    let leadership = shared.meta.leadership();
    if leadership.is_me {
        return local_report(shared);
    }
    let Some(addr) = leadership.leader.and_then(|leader| shared.meta.address(leader)) else {
        return HeardReply::default();
    };
    let call = shared
        .meta
        .channels()
        .call(&addr, timeout, |channel| async move { NodeClient::new(channel).heard(HeardRequest {}).await });
    call.await.unwrap_or_default()
}

/// Returns true if the request repeats the join of `member`, which has an id but has not booted yet.
fn is_repeated_join(member: &Member, request: &JoinRequest) -> bool {
    member.name == request.name
        && member.incarnation == Incarnation(0)
        && member.addrs.resp == request.resp_addr
        && member.addrs.grpc == request.grpc_addr
}

impl Membership {
    /// Makes a replacement retry while the member whose name it takes is gone, but has not been declared dead yet.
    async fn ensure_predecessor_is_down(
        &self,
        state: &ClusterState,
        request: &JoinRequest,
    ) -> Result<(), Status> {
        let Some(member) =
            state.nodes().values().find(|member| member.is_up() && member.name == request.name)
        else {
            return Ok(());
        };
        match identify(self.0.meta.channels(), &member.addrs.grpc, None, self.0.timeout / 2).await {
            Ok(reply) if reply.node_id == member.id.0 => Ok(()),
            _ => Err(Status::unavailable(format!(
                "the previous node called {} has not been declared dead yet",
                member.name
            ))),
        }
    }

    /// Adds the node to the cluster metadata and returns its id. A repeated request gets the same id.
    async fn issue_node_id(&self, request: &JoinRequest) -> Result<NodeId, Status> {
        let shared = &self.0;
        let mut last_error = Status::unavailable("the cluster metadata keeps changing: try again");
        for _ in 0..MAX_ATTEMPTS {
            let read = shared.meta.read_after_election(shared.timeout).await;
            let read = read.map_err(|error| codes::from_error(&error))?;
            if read.state.cluster().is_none() {
                return Err(Status::unavailable("the cluster is still bootstrapping"));
            }
            let cluster_version = read.state.metadata_version();
            let node_version = request.metadata_version;
            if node_version < cluster_version {
                return Err(Status::failed_precondition(format!(
                    "the cluster metadata has version {cluster_version}, but the node supports only versions up to \
                     {node_version}: upgrade the node"
                )));
            }
            if let Some(member) = read.state.nodes().values().find(|member| is_repeated_join(member, request))
            {
                return Ok(member.id);
            }
            self.ensure_predecessor_is_down(&read.state, request).await?;
            let member = NewMember {
                id: read.state.next_node_id(),
                name: request.name.clone(),
                addrs: Addresses {
                    resp: request.resp_addr.clone(),
                    grpc: request.grpc_addr.clone(),
                    metrics: request.metrics_addr.clone(),
                },
                zone: request.zone.clone(),
                region: request.region.clone(),
                weight: request.weight,
                metadata_version: request.metadata_version,
            };
            let command = MetaCommand {
                at_ms: shared.clock.wall_ms(),
                actor: "join".to_owned(),
                action: Action::IssueNode { member },
            };
            // Validate the command on a clone first, to keep commands that would be rejected out of the Raft log.
            let mut next_state = ClusterState::clone(&read.state);
            if let Err(rejected) = next_state.apply(read.index + 1, &command) {
                return Err(codes::from_rejection(&rejected));
            }
            match shared.meta.propose(&command, shared.timeout).await {
                Ok(committed) => match committed.outcome {
                    Outcome::NodeIssued { node } => return Ok(node),
                    other => return Err(Status::internal(format!("unexpected outcome {other:?}"))),
                },
                Err(ProposeError::Rejected(rejected)) if rejected.may_retry() => {
                    last_error = Status::unavailable(rejected.to_string());
                }
                Err(error) => return Err(codes::from_error(&error)),
            }
        }
        Err(last_error)
    }
}

#[tonic::async_trait]
impl Node for Membership {
    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinReply>, Status> {
        let request = request.into_inner();
        let node = self.issue_node_id(&request).await?;
        let published = self.0.meta.published();
        let Some(cluster) = published.state.cluster() else {
            return Err(Status::unavailable("this member has not received the cluster metadata yet"));
        };
        let members = published
            .addresses
            .iter()
            .filter(|(id, _)| **id != node.0)
            .map(|(id, addr)| Peer { node_id: *id, grpc_addr: addr.clone() })
            .collect();
        Ok(Response::new(JoinReply {
            cluster: cluster.id.to_string(),
            node_id: node.0,
            members,
            round_trip_ms: self.0.round_trip_ms.max(links::configured_ms(&published.state)),
            generation: self.0.meta.generation().0,
        }))
    }

    async fn identify(&self, request: Request<IdentifyRequest>) -> Result<Response<IdentifyReply>, Status> {
        let published = self.0.meta.published();
        let cluster = published.state.cluster().map(|cluster| cluster.id.to_string());
        let cluster = cluster
            .ok_or_else(|| Status::unavailable("this member has not received the cluster metadata yet"))?;
        let wanted = NodeId(request.get_ref().whose_addr);
        let addr = published.addresses.get(&wanted.0);
        let grpc_addr = addr.cloned().unwrap_or_default();
        Ok(Response::new(IdentifyReply {
            cluster,
            node_id: self.0.node.0,
            grpc_addr,
            process: self.0.announcer.clone(),
            was_removed: (1..published.state.next_node_id().0).contains(&wanted.0)
                && published.state.node(wanted).is_none(),
        }))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        let published = self.0.meta.published();
        if published
            .state
            .cluster()
            .is_some_and(|cluster| cluster.id.to_string() != request.get_ref().cluster)
        {
            return Err(Status::failed_precondition("this node belongs to a different cluster"));
        }
        self.0.meta.check_generation(&request)?;
        let request = request.into_inner();
        let renewal = Renewal {
            node: NodeId(request.node_id),
            incarnation: Incarnation(request.incarnation),
            seq: request.sequence,
        };
        let RenewRequest { wall_ms, answered_us, since_us, steady_ms, .. } = request;
        self.0.time.adopt_from_member(steady_ms);
        let sent = SendTime { wall_ms, replied_us: answered_us, since_us };
        let furthest = (request.furthest != 0).then_some((NodeId(request.furthest), request.furthest_us));
        let report = RenewalReport { sent, round_trip_ms: request.judges_by_ms, furthest };
        let result = match self.0.lease_manager.renew(renewal, report).await {
            RenewalResult::Granted { lease_us, moves, metadata_index } => {
                let encode = |planned: predis_leader::placement::Move| Move {
                    partition: u32::from(planned.partition.0),
                    to: planned.to.0,
                };
                renew_reply::Result::Granted(Granted {
                    lease_us,
                    metadata_index,
                    moves: moves.into_iter().map(encode).collect(),
                })
            }
            RenewalResult::Denied(denial) => {
                let reason = denial_name(denial).to_owned();
                renew_reply::Result::Refused(Refused { reason, clock_off_us: 0 })
            }
            RenewalResult::WrongClock { offset_us } => renew_reply::Result::Refused(Refused {
                reason: WRONG_CLOCK.to_owned(),
                clock_off_us: offset_us,
            }),
            RenewalResult::NotLeader(leader) => {
                renew_reply::Result::NotLeader(leader.map_or(0, |leader| leader.0))
            }
        };
        let at_us = self.0.clock.mono_us();
        Ok(Response::new(RenewReply {
            result: Some(result),
            at_us,
            steady_ms: self.0.time.synchronized_ms_at(at_us),
        }))
    }

    async fn vitals(&self, request: Request<VitalsRequest>) -> Result<Response<VitalsReply>, Status> {
        let running = self.0.status.running().ok_or_else(|| Status::unavailable("this node is not up"))?;
        let VitalsRequest { is_probe, needs_token } = request.into_inner();
        let mut reply = if is_probe { VitalsReply::default() } else { vitals::collect(&running) };
        if needs_token && let Some(token) = running.server.issue_probe_token() {
            reply.probe_token = token.expose().to_owned();
        }
        Ok(Response::new(reply))
    }

    async fn metrics(&self, _: Request<MetricsRequest>) -> Result<Response<MetricsReply>, Status> {
        Ok(Response::new(MetricsReply { page: self.0.status.metrics() }))
    }

    async fn insights(&self, request: Request<InsightsRequest>) -> Result<Response<InsightsReply>, Status> {
        let running = self.0.status.running().ok_or_else(|| Status::unavailable("this node is not up"))?;
        let insight = &running.server.insight;
        let spans = if request.get_ref().take_spans { insight.spans.take() } else { Vec::new() };
        let reply = predis_proto::admin::InsightsReply {
            keys: insight.keys.hot_and_big_keys(&running.serving),
            spans,
        };
        Ok(Response::new(InsightsReply { encoded: prost::Message::encode_to_vec(&reply).into() }))
    }

    async fn gate(&self, request: Request<GateRequest>) -> Result<Response<GateReply>, Status> {
        let reply = super::gate::local(&self.0, request.get_ref().after_ms);
        Ok(Response::new(GateReply { encoded: prost::Message::encode_to_vec(&reply).into() }))
    }

    async fn utilization(
        &self,
        _: Request<UtilizationRequest>,
    ) -> Result<Response<UtilizationReply>, Status> {
        let running = self.0.status.running().ok_or_else(|| Status::unavailable("this node is not up"))?;
        Ok(Response::new(utilization(&running.serving)))
    }

    async fn heard(&self, _: Request<HeardRequest>) -> Result<Response<HeardReply>, Status> {
        Ok(Response::new(local_report(&self.0)))
    }
}
