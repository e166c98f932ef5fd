//! The admin API's `Topology` service, which streams the routing table to smart clients.
//!
//! A subscriber gets a new view (a full routing table) whenever the routing data in the cluster metadata changes, and a heartbeat
//! after each second without a change. Views are not queued, so a slow subscriber skips to the newest one.
//!
//! A view may name a primary whose lease has expired. That is safe, because each node checks its lease before it serves.

use super::guard::Permit;
use futures_util::stream::{self, Stream};
use predis_access::{Access, Identity};
use predis_meta::ClusterState;
use predis_proto::admin::{self, FollowRequest, Place, TopologyView};
use predis_raft::{MetaRaft, Published};
use predis_server::cluster::topology;
use predis_types::{NodeId, TenantId};
use std::{pin::Pin, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, watch},
    time::{Interval, MissedTickBehavior, interval},
};
use tonic::{Request, Response, Status};

/// The maximum number of concurrent subscribers on one node.
const MAX_SUBSCRIBERS: usize = 4096;

/// How long a stream may be idle before a heartbeat is sent.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Topology {
    meta: MetaRaft,
    access: Arc<Access>,
    stop: watch::Receiver<bool>,
    stream_permits: Arc<Semaphore>,
}

impl Topology {
    /// Creates the service. Its streams end when `stop` becomes true.
    pub(super) fn new(meta: MetaRaft, access: Arc<Access>, stop: watch::Receiver<bool>) -> Topology {
        Topology { meta, access, stop, stream_permits: Arc::new(Semaphore::new(MAX_SUBSCRIBERS)) }
    }
}

#[tonic::async_trait]
impl admin::topology_server::Topology for Topology {
    type FollowStream = Pin<Box<dyn Stream<Item = Result<TopologyView, Status>> + Send>>;

    async fn follow(&self, request: Request<FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        let identity = Permit::of(&request)?.identity;
        let stream_permit = self.stream_permits.clone().try_acquire_owned();
        let _stream_permit = stream_permit.map_err(|_| {
            Status::resource_exhausted(format!(
                "this node already has {MAX_SUBSCRIBERS} topology subscribers: use another node"
            ))
        })?;
        let subscriber = Subscriber {
            published: self.meta.watch(),
            access: self.access.clone(),
            identity,
            stop: self.stop.clone(),
            _stream_permit,
        };
        Ok(Response::new(Box::pin(views(subscriber))))
    }
}

/// A caller of `Topology.Follow`.
struct Subscriber {
    published: watch::Receiver<Published>,
    access: Arc<Access>,
    identity: Arc<Identity>,
    stop: watch::Receiver<bool>,
    /// Counts this stream toward `MAX_SUBSCRIBERS` until it is dropped.
    _stream_permit: OwnedSemaphorePermit,
}

/// Streams the current view and then each changed one, with heartbeats in between. Ends when the node stops, and fails if the
/// subscriber's credentials become invalid.
fn views(mut subscriber: Subscriber) -> impl Stream<Item = Result<TopologyView, Status>> + Send {
    let mut heartbeat_timer = interval(HEARTBEAT_INTERVAL);
    heartbeat_timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // A new subscriber gets the current view immediately.
    subscriber.published.mark_changed();
    let state = ViewStream { subscriber, heartbeat_timer, last_sent: None };
    stream::unfold(Some(state), |state| async move {
        let mut state = state?;
        match state.next().await? {
            Ok(view) => Some((Ok(view), Some(state))),
            Err(status) => Some((Err(status), None)),
        }
    })
}

struct ViewStream {
    subscriber: Subscriber,
    heartbeat_timer: Interval,
    /// The view that was sent last.
    last_sent: Option<TopologyView>,
}

impl ViewStream {
    async fn next(&mut self) -> Option<Result<TopologyView, Status>> {
        loop {
            let is_heartbeat = tokio::select! {
                biased;
                _ = self.subscriber.stop.wait_for(|stop| *stop) => return None,
                changed = self.subscriber.published.changed() => {
                    changed.ok()?;
                    false
                }
                _ = self.heartbeat_timer.tick() => true,
            };
            if is_heartbeat {
                let Some(TopologyView { version, .. }) = self.last_sent else { continue };
                let heartbeat = TopologyView { version, ..TopologyView::default() };
                return Some(self.subscriber.revalidate().map(|()| heartbeat));
            }
            let view = match self.subscriber.view() {
                Ok(view) => view,
                Err(status) => return Some(Err(status)),
            };
            if let Some(view) = view.filter(|view| has_changed(view, self.last_sent.as_ref())) {
                self.heartbeat_timer.reset();
                self.last_sent = Some(view.clone());
                return Some(Ok(view));
            }
        }
    }
}

impl Subscriber {
    /// Fails if the subscriber's user has been disabled, or its token has been revoked or has expired.
    fn revalidate(&mut self) -> Result<(), Status> {
        self.identity = self.access.revalidate(&self.identity).ok_or_else(|| {
            Status::unauthenticated("the token was revoked or has expired, or its user was disabled")
        })?;
        Ok(())
    }

    /// Returns the current routing table for the subscriber's tenant, or `None` before bootstrap.
    fn view(&mut self) -> Result<Option<TopologyView>, Status> {
        let current = self.published.borrow_and_update().clone();
        self.access.update(&current);
        self.revalidate()?;
        Ok(view_of(
            &current,
            self.identity.tenant,
            self.identity.tenant_state.colocated.map(|partition| u32::from(partition.0)),
        ))
    }
}

/// Returns true if no view was sent yet, or if `view` differs from the last one in more than its version.
fn has_changed(view: &TopologyView, last_sent: Option<&TopologyView>) -> bool {
    last_sent.is_none_or(|last_sent| TopologyView { version: view.version, ..last_sent.clone() } != *view)
}

fn view_of(published: &Published, tenant: TenantId, colocated_in: Option<u32>) -> Option<TopologyView> {
    let topology = topology::from_metadata(published)?;
    let state: &ClusterState = &published.state;
    let node = |member: &predis_meta::Member| Place {
        id: member.id.0,
        resp_addr: member.addrs.resp.clone(),
        grpc_addr: member.addrs.grpc.clone(),
        zone: member.zone.clone(),
        region: member.region.clone(),
        up: member.is_up(),
    };
    let owner = |owner: &predis_router::Owner| admin::Owner {
        primary: owner.primary.map_or(0, |node| node.0),
        epoch: owner.epoch.0,
        replicas: owner.replicas.iter().map(|NodeId(id)| *id).collect(),
        others: owner.others.iter().map(|NodeId(id)| *id).collect(),
    };
    let settings = state.tenants().get(&tenant).map(|tenant| &tenant.settings);
    Some(TopologyView {
        version: topology.version,
        cluster: topology.cluster.to_string(),
        partition_count: u32::from(topology.partitions.get()),
        nodes: state.nodes().values().map(node).collect(),
        owners: topology.owners.iter().map(owner).collect(),
        tenant: tenant.0,
        colocated_in,
        ack: settings.map(|settings| settings.ack.to_string()).unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::StreamExt;
    use predis_meta::{
        Ack, Action, Addresses, Expect, MetaCommand, NewMember, NewTenant, NewToken, NewUser,
        TenantPlacement, TenantSettings, UserRole, VERSION,
    };
    use predis_types::{ClusterId, ManualClock, PartitionCount, Secret};

    /// A single-node cluster with a colocated tenant, whose user subscribes to the topology.
    struct Rig {
        state: ClusterState,
        index: u64,
        published: watch::Sender<Published>,
        access: Arc<Access>,
        clock: Arc<ManualClock>,
        stop: watch::Sender<bool>,
    }

    /// The expiry time of the token `short`.
    const SHORT_UNTIL_MS: u64 = 5_000;

    fn member(id: u64) -> NewMember {
        let at = |port: u16| format!("10.0.0.{id}:{port}");
        NewMember {
            id: NodeId(id),
            name: format!("n{id}"),
            addrs: Addresses { resp: at(6379), grpc: at(7379), metrics: at(9090) },
            zone: "a".into(),
            region: "eu".into(),
            weight: 100,
            metadata_version: VERSION,
        }
    }

    fn tenant(id: u32, name: &str, placement: TenantPlacement, ack: Ack) -> NewTenant {
        let settings = TenantSettings::unlimited(ack, "lru");
        NewTenant { id: TenantId(id), name: name.into(), placement, settings }
    }

    impl Rig {
        fn new() -> Rig {
            let clock = Arc::new(ManualClock::new(1000));
            let access = Arc::new(Access::new(clock.clone(), false));
            let state = ClusterState::new();
            let (published, _) = watch::channel(Published::default());
            let (stop, _) = watch::channel(false);
            let mut rig = Rig { state, index: 0, published, access, clock, stop };
            rig.apply(Action::create_test_cluster(
                ClusterId(7),
                PartitionCount::new(4).unwrap(),
                2,
                member(1),
            ));
            let tenant = tenant(1, "shop", TenantPlacement::Colocated, Ack::Quorum);
            rig.apply(Action::CreateTenant { tenant });
            let hash = Secret::new("token").digest().to_string();
            let token = |id: &str, hash, expires_at_ms| NewToken { id: id.into(), hash, expires_at_ms };
            let short = Secret::new("short").digest().to_string();
            rig.apply(Action::CreateUser {
                user: NewUser {
                    name: "app".into(),
                    tenant: TenantId(1),
                    role: UserRole::ReadOnly,
                    tokens: vec![token("t", hash, None), token("s", short, Some(SHORT_UNTIL_MS))],
                },
            });
            rig
        }

        fn apply(&mut self, action: Action) {
            self.index += 1;
            let command = MetaCommand { at_ms: 1, actor: "test".into(), action };
            self.state.apply(self.index, &command).unwrap();
            let state = Arc::new(self.state.clone());
            let published = Published { index: self.index, state, addresses: Arc::default() };
            self.access.update(&published);
            self.published.send_replace(published);
        }

        fn follow(
            &self,
            token: Option<&str>,
        ) -> impl Stream<Item = Result<TopologyView, Status>> + Unpin + use<> {
            let identity = match token {
                Some(token) => self.access.authenticate(None, token.as_bytes()).unwrap(),
                None => self.access.anonymous().unwrap(),
            };
            let stream_permit = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
            Box::pin(views(Subscriber {
                published: self.published.subscribe(),
                access: self.access.clone(),
                identity,
                stop: self.stop.subscribe(),
                _stream_permit: stream_permit,
            }))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_subscriber_gets_its_tenants_view_then_changes_and_heartbeats() {
        let mut rig = Rig::new();
        let mut views = rig.follow(Some("token"));
        let first = views.next().await.unwrap().unwrap();
        assert_eq!((first.version, first.partition_count, first.owners.len()), (3, 4, 4));
        assert_eq!((first.tenant, first.colocated_in, first.ack.as_str()), (1, Some(1), "quorum"));
        assert!(first.owners.iter().all(|owner| owner.primary == 1 && owner.epoch == 1));
        assert_eq!((first.nodes[0].resp_addr.as_str(), first.nodes[0].up), ("10.0.0.1:6379", true));

        let heartbeat = TopologyView { version: 3, ..TopologyView::default() };
        let before = tokio::time::Instant::now();
        assert_eq!(views.next().await.unwrap().unwrap(), heartbeat);
        assert_eq!(before.elapsed(), HEARTBEAT_INTERVAL);
        // A change that does not affect routing produces no new view.
        rig.apply(Action::SetConfig { key: "k".into(), value: Some("v".into()), expect: Expect::Any });
        assert_eq!(views.next().await.unwrap().unwrap(), heartbeat);
        rig.apply(Action::IssueNode { member: member(2) });
        let changed = views.next().await.unwrap().unwrap();
        assert_eq!((changed.version, changed.nodes.len()), (5, 2));
        assert!(!changed.nodes[1].up);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_anonymous_subscriber_gets_only_the_newest_view_of_the_default_tenant() {
        let mut rig = Rig::new();
        let mut views = rig.follow(None);
        let first = views.next().await.unwrap().unwrap();
        assert_eq!((first.tenant, first.colocated_in, first.ack.as_str()), (0, None, "async"));
        rig.apply(Action::IssueNode { member: member(2) });
        rig.apply(Action::IssueNode { member: member(3) });
        let newest = views.next().await.unwrap().unwrap();
        assert_eq!((newest.version, newest.nodes.len()), (5, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_ends_when_its_token_is_revoked_or_the_node_stops() {
        let mut rig = Rig::new();
        let mut views = rig.follow(Some("token"));
        let mut others = rig.follow(None);
        assert!(views.next().await.unwrap().is_ok() && others.next().await.unwrap().is_ok());
        rig.apply(Action::RevokeToken { user: "app".into(), id: "t".into() });
        let error = views.next().await.unwrap().unwrap_err();
        assert_eq!(error.code(), tonic::Code::Unauthenticated);
        assert!(views.next().await.is_none());
        rig.stop.send_replace(true);
        assert!(others.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_token_that_expires_is_noticed_without_any_change() {
        let rig = Rig::new();
        let mut views = rig.follow(Some("short"));
        assert!(views.next().await.unwrap().is_ok());
        assert!(views.next().await.unwrap().is_ok(), "a heartbeat");
        rig.clock.advance_ms(SHORT_UNTIL_MS);
        assert_eq!(views.next().await.unwrap().unwrap_err().code(), tonic::Code::Unauthenticated);
    }
}
