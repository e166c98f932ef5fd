//! The admin API's `Cluster` service: status, membership changes and recovery.
//!
//! For a drain or a leave, it only records the member's mode. The Raft leader moves the partitions and removes the member.

use super::{
    accept_loss,
    change::Admin,
    codes,
    events::{Watcher, events},
    gather,
    guard::Permit,
    leave, majority,
    membership::fetch_leader_report,
    recover, view,
};
use futures_util::stream::BoxStream;
use predis_cluster::full_syncs;
use predis_leader::{damping::has_failure_history, placement::release_remote, regions};
use predis_meta::{Action, ClusterState, Member, Mode, Rejected, limits::CHANGES_PER_COMMAND};
use predis_proto::{
    admin::{
        AcceptLossReply, AcceptLossRequest, Copying, Event, ForgetReply, ForgetRequest, InsightsReply,
        InsightsRequest, MetricsReply, MetricsRequest, RecoverMajorityReply, RecoverMajorityRequest,
        RecoverReply, RecoverRequest, RemediateReply, RemediateRequest, SetModeReply, SetModeRequest,
        SetWeightReply, SetWeightRequest, StatusReply, StatusRequest, WatchRequest, WhoAmIReply,
        WhoAmIRequest, cluster_server,
    },
    node::HeardReply,
};
use predis_types::NodeId;
use std::{sync::Arc, time::Duration};
use tokio::sync::{Semaphore, watch};
use tonic::{Request, Response, Status};

/// The maximum number of concurrent `Watch` streams on one node.
const MAX_WATCHERS: usize = 64;

pub(super) struct Cluster {
    admin: Admin,
    stop: watch::Receiver<bool>,
    watchers: Arc<Semaphore>,
}

impl Cluster {
    /// Creates the service. Its streams end when `stop` becomes true.
    pub(super) fn new(admin: Admin, stop: watch::Receiver<bool>) -> Cluster {
        Cluster { admin, stop, watchers: Arc::new(Semaphore::new(MAX_WATCHERS)) }
    }
}

#[tonic::async_trait]
impl cluster_server::Cluster for Cluster {
    type WatchStream = BoxStream<'static, Result<Event, Status>>;

    async fn status(&self, request: Request<StatusRequest>) -> Result<Response<StatusReply>, Status> {
        let shared = &self.admin.shared;
        let (published, report) = if request.get_ref().stale {
            (shared.meta.published(), HeardReply::default())
        } else {
            let read = shared.meta.read_after_election(shared.timeout).await.map_err(|error| {
                let hint = recover::hint_without_majority(&shared.meta.published().state, shared.node);
                let hint = hint.map_or_else(String::new, |hint| format!("; {hint}"));
                Status::unavailable(format!("{error}; use --stale to read this node's local metadata{hint}"))
            })?;
            (read, fetch_leader_report(shared, shared.timeout / 4).await)
        };
        let reply = view::reply(shared, &published, &report);
        let mut reply = reply.ok_or_else(|| Status::unavailable("the cluster is not bootstrapped yet"))?;
        if request.get_ref().copying {
            for sync in
                full_syncs::query(&shared.meta, Duration::from_millis(shared.round_trip_ms.into())).await
            {
                if let Some(partition) = reply.partitions.get_mut(sync.partition as usize) {
                    partition.copying.push(Copying {
                        node_id: sync.node_id,
                        share: sync.share,
                        no_room: sync.no_room,
                    });
                }
            }
        }
        Ok(Response::new(reply))
    }

    async fn metrics(&self, _: Request<MetricsRequest>) -> Result<Response<MetricsReply>, Status> {
        Ok(Response::new(gather::metrics(&self.admin.shared).await))
    }

    async fn insights(&self, request: Request<InsightsRequest>) -> Result<Response<InsightsReply>, Status> {
        let is_admin = Permit::of(&request)?.identity.role == predis_resp::Role::Admin;
        let mut reply = gather::insights(&self.admin.shared, request.get_ref().take_spans).await;
        reply.keys.retain(|key| is_admin || key.tenant == "default");
        Ok(Response::new(reply))
    }

    async fn remediate(
        &self,
        request: Request<RemediateRequest>,
    ) -> Result<Response<RemediateReply>, Status> {
        let token =
            self.admin.acquire_role(&Permit::of(&request)?, "remediator", request.get_ref().token).await?;
        Ok(Response::new(RemediateReply { token }))
    }

    async fn who_am_i(&self, request: Request<WhoAmIRequest>) -> Result<Response<WhoAmIReply>, Status> {
        let identity = Permit::of(&request)?.identity;
        let shared = &self.admin.shared;
        Ok(Response::new(WhoAmIReply {
            user: identity.user.to_string(),
            tenant: identity.tenant_state.name.to_string(),
            role: identity.role.name().to_owned(),
            is_anonymous: identity.is_anonymous(),
            has_cluster_scope: identity.has_cluster_scope(),
            requires_auth: shared.access.is_auth_required(),
            has_users: !shared.meta.published().state.users().is_empty(),
            expires_at_ms: identity.expires_at_ms,
        }))
    }

    async fn watch(&self, request: Request<WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        let permit = Permit::of(&request)?;
        let _stream_permit = self.watchers.clone().try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "this node already has {MAX_WATCHERS} watchers, which is the limit"
            ))
        })?;
        let watcher =
            Watcher { shared: self.admin.shared.clone(), permit, stop: self.stop.clone(), _stream_permit };
        Ok(Response::new(Box::pin(events(watcher))))
    }

    async fn set_mode(&self, request: Request<SetModeRequest>) -> Result<Response<SetModeReply>, Status> {
        let permit = Permit::of(&request)?;
        let SetModeRequest { node_id, mode, force } = request.into_inner();
        let node = NodeId(node_id);
        let mode = parse_mode(&mode)?;
        if mode == Mode::Leaving && !force {
            let state = self.admin.read_for(&permit).await?.state;
            ensure_can_drain(&state, find(&state, node)?, mode, force)?;
            leave::ensure_keys_fit(&self.admin.shared, &state, node).await?;
        }
        let damping = &self.admin.shared.damping;
        let changed = self.admin.change(&permit, |state, _| {
            let member = find(state, node)?;
            // Activating an active member is not a no-op if it has failed before: it clears the failures and any quarantine.
            if member.mode == mode && !(mode == Mode::Active && has_failure_history(state, damping, node)) {
                return Ok(None);
            }
            if mode != Mode::Active {
                ensure_can_drain(state, member, mode, force)?;
            }
            Ok(Some(Action::SetMode { node, mode }))
        });
        changed.await?;
        Ok(Response::new(SetModeReply {}))
    }

    async fn set_weight(
        &self,
        request: Request<SetWeightRequest>,
    ) -> Result<Response<SetWeightReply>, Status> {
        let permit = Permit::of(&request)?;
        let SetWeightRequest { node_id, weight } = request.into_inner();
        let node = NodeId(node_id);
        let changed = self.admin.change(&permit, |state, _| {
            let is_unchanged = find(state, node)?.weight == weight;
            Ok((!is_unchanged).then_some(Action::SetWeight { node, weight }))
        });
        changed.await?;
        Ok(Response::new(SetWeightReply {}))
    }

    async fn forget(&self, request: Request<ForgetRequest>) -> Result<Response<ForgetReply>, Status> {
        let permit = Permit::of(&request)?;
        let node = NodeId(request.into_inner().node_id);
        let state = self.admin.read_for(&permit).await?.state;
        for _ in release_remote(&state, find(&state, node)?).chunks(CHANGES_PER_COMMAND) {
            // Each chunk is computed again from the latest metadata, because one stale change would get it rejected.
            let released = self.admin.change(&permit, |state, _| {
                let mut changes = release_remote(state, find(state, node)?);
                changes.truncate(CHANGES_PER_COMMAND);
                Ok((!changes.is_empty()).then_some(Action::Place { changes }))
            });
            released.await?;
        }
        let changed = self.admin.change(&permit, |state, _| {
            find(state, node)?;
            Ok(Some(Action::RemoveNode { node }))
        });
        changed.await?;
        Ok(Response::new(ForgetReply {}))
    }

    async fn recover(&self, request: Request<RecoverRequest>) -> Result<Response<RecoverReply>, Status> {
        let permit = Permit::of(&request)?;
        recover::recover(&self.admin, &permit, &request.into_inner()).await.map(Response::new)
    }

    async fn accept_loss(
        &self,
        request: Request<AcceptLossRequest>,
    ) -> Result<Response<AcceptLossReply>, Status> {
        let permit = Permit::of(&request)?;
        accept_loss::accept(&self.admin, &permit, request.into_inner()).await.map(Response::new)
    }

    async fn recover_majority(
        &self,
        request: Request<RecoverMajorityRequest>,
    ) -> Result<Response<RecoverMajorityReply>, Status> {
        let permit = Permit::of(&request)?;
        majority::recover(&self.admin.shared, &permit, &request.into_inner()).await.map(Response::new)
    }
}

fn parse_mode(text: &str) -> Result<Mode, Status> {
    let modes = [Mode::Active, Mode::Draining, Mode::Leaving];
    modes.into_iter().find(|mode| mode.to_string() == text).ok_or_else(|| {
        let text: String = text.chars().take(80).collect();
        Status::invalid_argument(format!("mode: must be active, draining or leaving, got {text:?}"))
    })
}

fn find(state: &ClusterState, node: NodeId) -> Result<&Member, Status> {
    state.node(node).ok_or_else(|| codes::from_rejection(&Rejected::UnknownNode { node }))
}

/// Rejects a drain or a leave if no other node could take the member's partitions. Unless `force` is set, also rejects it if
/// fewer nodes than the replication factor would remain.
fn ensure_can_drain(state: &ClusterState, member: &Member, mode: Mode, force: bool) -> Result<(), Status> {
    let node = member.id;
    let home = regions::home(state);
    if !member.is_up() && regions::is_remote(home, member) {
        return Ok(());
    }
    let is_eligible = |m: &Member| m.is_up() && m.mode == Mode::Active && !regions::is_remote(home, m);
    let remaining = state.nodes().values().filter(|other| other.id != node && is_eligible(other)).count();
    let replication_factor = state.cluster().map_or(1, |cluster| usize::from(cluster.copies));
    let location = home.map_or_else(String::new, |home| format!(" in the home region {home}"));
    let reason = match remaining {
        0 => format!("no other node is active and up{location} to take over"),
        // A member that is down, inactive or outside the home region does not count toward the replication factor anyway.
        _ if force || remaining >= replication_factor || !is_eligible(member) => return Ok(()),
        _ => format!(
            "the replication factor needs {replication_factor} other nodes that are active and up{location}, got {remaining}; \
             add or activate a node first, or force the change"
        ),
    };
    let verb = if mode == Mode::Leaving { "leave" } else { "drain" };
    Err(Status::failed_precondition(format!("{} cannot {verb}: {reason}", member.name)))
}
