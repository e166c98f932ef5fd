//! Tests of the gRPC services. Clients call the guarded services of a single-node cluster in process, without sockets.

mod backup;
mod changes;
mod guard;
mod joining;
mod keep_alive;
mod lockout;
mod recover;
mod replica;
mod trainers;

use super::{Shared, audit, backup::Backup, change::Admin, cluster, config, guard::Guarded, tenants, users};
use predis_access::Access;
use predis_cluster::{Profile, supervisor::LeaseManager};
use predis_engine::steady::SteadyTime;
use predis_io::{BoxedStream, Connector, MemoryDisk, Pending};
use predis_leader::damping::Damping;
use predis_meta::{Action, Addresses, ClusterState, MetaCommand, NewMember, VERSION};
use predis_proto::admin::{
    CreateTenantRequest, CreateUserRequest, NewToken, SetConfigRequest, audit_client::AuditClient,
    audit_server::AuditServer, backup_client::BackupClient, backup_server::BackupServer,
    cluster_client::ClusterClient, cluster_server::ClusterServer, config_client::ConfigClient,
    config_server::ConfigServer, tenants_client::TenantsClient, tenants_server::TenantsServer,
    users_client::UsersClient, users_server::UsersServer,
};
use predis_raft::{MetaRaft, MetadataDisk, Options, Timing};
use predis_server::tunables::Tunables;
use predis_status::Status as NodeStatus;
use predis_types::{ClusterId, Incarnation, ManualClock, NodeId, PartitionCount, Secret, probe::NoProbe};
use std::{collections::BTreeMap, io, sync::Arc, time::Duration};
use tokio::sync::watch;
use tonic::{Request, Status};

const CLUSTER: ClusterId = ClusterId(7);
const TIMEOUT: Duration = Duration::from_secs(5);
const START_MS: u64 = 1_700_000_000_000;

struct RefusingConnector;

impl Connector for RefusingConnector {
    fn connect(&self, _: &str) -> Pending<'static, io::Result<BoxedStream>> {
        Box::pin(std::future::ready(Err(io::ErrorKind::ConnectionRefused.into())))
    }
}

fn member(node: u64) -> NewMember {
    let at = |port: u64| format!("10.0.0.{node}:{port}");
    NewMember {
        id: NodeId(node),
        name: format!("node-{node}"),
        addrs: Addresses { resp: at(1), grpc: at(2), metrics: at(3) },
        zone: String::new(),
        region: String::new(),
        weight: 100,
        metadata_version: VERSION,
    }
}

fn bootstrap_command(metadata_version: u32) -> MetaCommand {
    let partitions = PartitionCount::new(4).unwrap();
    let action =
        Action::create_test_cluster(CLUSTER, partitions, 2, NewMember { metadata_version, ..member(1) });
    MetaCommand { at_ms: 1, actor: "test".to_owned(), action }
}

/// Returns the metadata of a newly bootstrapped cluster.
pub(crate) fn bootstrapped_state() -> ClusterState {
    let mut state = ClusterState::new();
    state.apply(1, &bootstrap_command(VERSION)).unwrap();
    state
}

/// Starts a single-member Raft group and waits until the member is its leader.
async fn leader() -> MetaRaft {
    let timing = Timing {
        heartbeat: Duration::from_millis(50),
        election_min: Duration::from_millis(200),
        election_max: Duration::from_millis(400),
        ..Timing::LAN
    };
    let options = Options {
        cluster: CLUSTER,
        node: NodeId(1),
        timing,
        snapshot_every: 1000,
        disk: MetadataDisk::new(Arc::new(MemoryDisk::new())),
        connector: Arc::new(RefusingConnector),
        probe: Arc::new(NoProbe),
        seeds: BTreeMap::new(),
        discovery_addrs: Vec::new(),
        addr: "10.0.0.1:2".into(),
    };
    let meta = MetaRaft::start(options).await.unwrap();
    meta.initialize("10.0.0.1:2").await.unwrap();
    let mut leadership = meta.leadership();
    while !leadership.is_me {
        leadership = meta.leadership_changed(leadership).await;
    }
    meta
}

struct Rig {
    admin: Admin,
    shared: Shared,
    clock: Arc<ManualClock>,
    stop: watch::Sender<bool>,
}

/// Returns the test token of the named user.
fn token(name: &str) -> Secret {
    Secret::new(format!("predis_token-of-{name}"))
}

fn new_token(id: &str, secret: &Secret) -> NewToken {
    NewToken { id: id.to_owned(), sha256: secret.digest().to_string(), expires_at_ms: None }
}

/// Builds a request with the named user's token, or without a token if the name is empty.
fn as_user<T>(name: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    if !name.is_empty() {
        let header = format!("Bearer {}", token(name).expose()).parse().unwrap();
        request.metadata_mut().insert("authorization", header);
    }
    request
}

impl Rig {
    /// Creates a single-node cluster without users.
    async fn new() -> Rig {
        Rig::with_version(VERSION).await
    }

    /// Creates a single-node cluster whose node supports metadata versions up to `version`.
    async fn with_version(version: u32) -> Rig {
        let meta = leader().await;
        meta.propose(&bootstrap_command(version), TIMEOUT).await.unwrap();
        let clock = Arc::new(ManualClock::new(START_MS));
        let access = Arc::new(Access::new(clock.clone(), false));
        access.update(&meta.published());
        let lease_manager = Arc::new(LeaseManager::new(meta.clone(), clock.clone(), Profile::lan()));
        let tunables = Tunables::new(None, 100, 0);
        let status = Arc::new(NodeStatus::new(meta.clone(), lease_manager.clone(), None, tunables));
        let shared = Shared {
            node: NodeId(1),
            announcer: String::new(),
            meta,
            access,
            lease_manager,
            status: status.into(),
            clock: clock.clone(),
            time: Arc::new(SteadyTime::new(clock.clone())),
            round_trip_ms: 0,
            damping: Damping::default(),
            timeout: TIMEOUT,
            quiet_period: TIMEOUT,
            members_only: false,
        };
        Rig { admin: Admin::new(shared.clone()), shared, clock, stop: watch::channel(false).0 }
    }

    /// Creates a cluster that requires authentication. The default tenant has one user for each role, named after the role. The
    /// tenant `acme` has the admin `eve` and the read-only user `rob`.
    async fn with_users() -> Rig {
        let rig = Rig::new().await;
        let acme = CreateTenantRequest { name: "acme".into(), ..CreateTenantRequest::default() };
        rig.tenants().create(acme).await.unwrap();
        for role in ["read_only", "read_write", "operator", "admin"] {
            rig.create_user("", role, "", role).await.unwrap();
        }
        rig.create_user("", "eve", "acme", "admin").await.unwrap();
        rig.create_user("", "rob", "acme", "read_only").await.unwrap();
        rig.require_auth("", "yes").await.unwrap();
        rig
    }

    async fn create_user(&self, caller: &str, name: &str, tenant: &str, role: &str) -> Result<(), Status> {
        let user = CreateUserRequest {
            name: name.into(),
            tenant: tenant.into(),
            role: role.into(),
            tokens: vec![new_token("first", &token(name))],
        };
        self.users().create(as_user(caller, user)).await.map(|_| ())
    }

    async fn require_auth(&self, caller: &str, value: &str) -> Result<(), Status> {
        let request = SetConfigRequest { name: "require-auth".into(), value: Some(value.into()) };
        self.config().set(as_user(caller, request)).await.map(|_| ())
    }

    fn cluster(&self) -> ClusterClient<Guarded<ClusterServer<cluster::Cluster>>> {
        let service = cluster::Cluster::new(self.admin.clone(), self.stop.subscribe());
        ClusterClient::new(Guarded::new(&self.shared.access, ClusterServer::new(service)))
    }

    fn tenants(&self) -> TenantsClient<Guarded<TenantsServer<tenants::Tenants>>> {
        let service = TenantsServer::new(tenants::Tenants(self.admin.clone()));
        TenantsClient::new(Guarded::new(&self.shared.access, service))
    }

    fn users(&self) -> UsersClient<Guarded<UsersServer<users::Users>>> {
        let service = UsersServer::new(users::Users(self.admin.clone()));
        UsersClient::new(Guarded::new(&self.shared.access, service))
    }

    fn config(&self) -> ConfigClient<Guarded<ConfigServer<config::Config>>> {
        let service = ConfigServer::new(config::Config(self.admin.clone()));
        ConfigClient::new(Guarded::new(&self.shared.access, service))
    }

    fn audit(&self) -> AuditClient<Guarded<AuditServer<audit::Audit>>> {
        let service = AuditServer::new(audit::Audit(self.shared.clone()));
        AuditClient::new(Guarded::new(&self.shared.access, service))
    }

    fn backup(&self) -> BackupClient<Guarded<BackupServer<Backup>>> {
        let service = BackupServer::new(Backup::new(self.admin.clone(), self.stop.subscribe()));
        BackupClient::new(Guarded::new(&self.shared.access, service))
    }

    fn state(&self) -> Arc<ClusterState> {
        self.shared.meta.published().state
    }

    async fn commit(&self, action: Action) {
        let command = MetaCommand { at_ms: START_MS, actor: "test".to_owned(), action };
        self.shared.meta.propose(&command, TIMEOUT).await.unwrap();
        self.shared.access.update(&self.shared.meta.published());
    }

    /// Commits the join and the first boot of another node.
    async fn join(&self, node: u64) {
        self.join_in(node, "").await;
    }

    /// Commits the join and the first boot of another node in `region`.
    async fn join_in(&self, node: u64, region: &str) {
        let joining = NewMember { region: region.to_owned(), ..member(node) };
        let NewMember { id, addrs, zone, region, metadata_version, .. } = joining.clone();
        self.commit(Action::IssueNode { member: joining }).await;
        let incarnation = Incarnation(1);
        self.commit(Action::Boot { node: id, incarnation, addrs, zone, region, metadata_version }).await;
    }
}
