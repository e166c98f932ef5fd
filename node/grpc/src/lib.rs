//! The gRPC services. One port serves Raft, membership and leases, replication, the admin API, health checks and reflection.
//! Its server and the replication service are in [`predis_transport`].
//!
//! Each service converts between its protobuf messages and the domain types. `guard.rs` authorizes every admin call.

mod accept_loss;
mod audit;
mod backup;
mod best_replicas;
mod change;
mod cluster;
mod codes;
mod config;
mod events;
mod gate;
mod gather;
mod guard;
mod leave;
mod majority;
mod membership;
mod models;
mod opaque;
mod recover;
mod rollouts;
mod tenants;
mod topology;
mod users;
mod view;

#[cfg(test)]
mod tests;

pub use codes::is_permanent_error;
pub use membership::{identify, join_request, join_through};
pub use opaque::Opaque;
pub use predis_transport::{KEEP_ALIVE, is_empty_node, serve_empty};

use guard::Guarded;
use predis_access::Access;
use predis_cluster::supervisor::LeaseManager;
use predis_engine::steady::SteadyTime;
use predis_io::{Listener, Pending};
use predis_leader::damping::Damping;
use predis_proto::{
    DESCRIPTORS,
    admin::{
        audit_server::AuditServer, backup_server::BackupServer, cluster_server::ClusterServer,
        config_server::ConfigServer, models_server::ModelsServer, rollouts_server::RolloutsServer,
        tenants_server::TenantsServer, topology_server::TopologyServer, users_server::UsersServer,
    },
    node::node_server::NodeServer,
    replica::replica_server::ReplicaServer,
};
use predis_raft::MetaRaft;
use predis_status::{Status, http::Pages};
use predis_transport::{MembersOnly, Replication, Transport};
use predis_types::{Clock, NodeId, limits::MAX_MESSAGE_BYTES};
use std::{sync::Arc, time::Duration};
use tokio::sync::watch;
use tonic::service::Routes;
use tonic_health::{ServingStatus, server::HealthReporter};

/// The name of the Raft service, whose type is defined in `predis-raft`.
const RAFT_SERVICE: &str = "predis.raft.v1.Raft";

/// The maximum size of an admin API request. The `Backup` service has a higher limit.
const MAX_REQUEST_BYTES: usize = 4 << 20;

/// How often the node's readiness is reported to the health service.
const HEALTH_REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// The state that all services share.
#[derive(Clone)]
pub struct Shared {
    /// This node's id.
    pub node: NodeId,
    /// The unique name of this process in the audit log. It tells apart two processes that run with the same node id.
    pub announcer: String,
    /// The handle to Raft and the cluster metadata.
    pub meta: MetaRaft,
    /// Authenticates users and records denied requests.
    pub access: Arc<Access>,
    /// Grants leases while this member is the Raft leader.
    pub lease_manager: Arc<LeaseManager>,
    /// The node's health and metrics, and its state and RESP server while it is serving.
    pub status: Opaque<Arc<Status>>,
    /// The source of wall-clock and monotonic time.
    pub clock: Arc<dyn Clock>,
    /// The time source for key expiry.
    pub time: Arc<SteadyTime>,
    /// The timeout for one attempt to propose a command or to read the metadata.
    pub timeout: Duration,
    /// How long every surviving member must have been without a leader before `recover-majority` is allowed.
    pub quiet_period: Duration,
    /// The longest expected round trip between members, to which this node's timeouts are scaled.
    pub round_trip_ms: u32,
    /// How long members that fail repeatedly get no partitions.
    pub damping: Damping,
    /// Whether the node-to-node services require a member certificate.
    pub members_only: bool,
}

/// Serves gRPC until `stop` becomes true. With a `data_runtime`, most calls run there, so that they cannot delay Raft or leases.
pub fn serve(
    shared: Shared,
    listener: Box<dyn Listener>,
    data_runtime: Option<tokio::runtime::Handle>,
    stop: watch::Receiver<bool>,
) -> Pending<'static, Result<(), tonic::transport::Error>> {
    Box::pin(async move {
        let (reporter, health) = tonic_health::server::health_reporter();
        register_services(&reporter).await;
        let reflection = || {
            tonic_reflection::server::Builder::configure()
                .register_encoded_file_descriptor_set(DESCRIPTORS)
                .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        };
        let generated = "the descriptors were generated with the services";
        let access = shared.access.clone();
        let clock = shared.clock.clone();
        let admin = change::Admin::new(shared.clone());
        let cluster = ClusterServer::new(cluster::Cluster::new(admin.clone(), stop.clone()));
        let topology = topology::Topology::new(shared.meta.clone(), access.clone(), stop.clone());
        let topology = TopologyServer::new(topology);
        let tenants = TenantsServer::new(tenants::Tenants(admin.clone()));
        let users = UsersServer::new(users::Users(admin.clone()));
        let config = ConfigServer::new(config::Config(admin.clone()));
        let models = ModelsServer::new(models::Models::new(admin.clone()));
        let rollouts = RolloutsServer::new(rollouts::Rollouts(admin.clone()));
        let backup = BackupServer::new(backup::Backup::new(admin, stop.clone()));
        let audit = AuditServer::new(audit::Audit(shared.clone()));
        let status = Arc::clone(&shared.status);
        let members = MembersOnly { is_enforced: shared.members_only, access: access.clone() };
        let routes = Routes::new(members.restrict(shared.meta.service()))
            .add_service(members.restrict(NodeServer::new(membership::Membership(shared.clone()))))
            .add_service(Guarded::new(&access, cluster.max_decoding_message_size(MAX_REQUEST_BYTES)))
            .add_service(Guarded::new(&access, topology.max_decoding_message_size(MAX_REQUEST_BYTES)))
            .add_service(Guarded::new(&access, tenants.max_decoding_message_size(MAX_REQUEST_BYTES)))
            .add_service(Guarded::new(&access, users.max_decoding_message_size(MAX_REQUEST_BYTES)))
            .add_service(Guarded::new(&access, config.max_decoding_message_size(MAX_REQUEST_BYTES)))
            .add_service(Guarded::new(&access, models.max_decoding_message_size(MAX_REQUEST_BYTES)))
            .add_service(Guarded::new(&access, rollouts.max_decoding_message_size(MAX_REQUEST_BYTES)))
            .add_service(Guarded::new(&access, audit.max_decoding_message_size(MAX_REQUEST_BYTES)))
            // Restored values can be large. The higher limit is safe because the caller is authorized before the body is read.
            .add_service(Guarded::new(&access, backup.max_decoding_message_size(MAX_MESSAGE_BYTES)))
            .add_service(health)
            .add_service(reflection().build_v1().expect(generated))
            .add_service(reflection().build_v1alpha().expect(generated));
        let transport = Transport {
            replication: Replication { meta: shared.meta, status: status.clone(), stop },
            routes,
            members,
            round_trip_ms: shared.round_trip_ms,
            data_runtime,
        };
        tokio::select! {
            served = transport.serve(listener) => served,
            never = report_readiness(&status, &*clock, &reporter) => never,
        }
    })
}

/// Registers every service with the health service. The node as a whole, which has the empty name, starts as not serving.
async fn register_services(reporter: &HealthReporter) {
    reporter.set_service_status("", ServingStatus::NotServing).await;
    reporter.set_serving::<NodeServer<membership::Membership>>().await;
    reporter.set_service_status(RAFT_SERVICE, ServingStatus::Serving).await;
    reporter.set_serving::<ReplicaServer<Replication>>().await;
    reporter.set_serving::<ClusterServer<cluster::Cluster>>().await;
    reporter.set_serving::<TopologyServer<topology::Topology>>().await;
    reporter.set_serving::<TenantsServer<tenants::Tenants>>().await;
    reporter.set_serving::<UsersServer<users::Users>>().await;
    reporter.set_serving::<ConfigServer<config::Config>>().await;
    reporter.set_serving::<AuditServer<audit::Audit>>().await;
    reporter.set_serving::<ModelsServer<models::Models>>().await;
    reporter.set_serving::<RolloutsServer<rollouts::Rollouts>>().await;
    reporter.set_serving::<BackupServer<backup::Backup>>().await;
}

/// Keeps the node's overall gRPC health status consistent with `/readyz`.
async fn report_readiness(status: &Status, clock: &dyn Clock, reporter: &HealthReporter) -> ! {
    let mut reported = None;
    loop {
        let health = match status.ready() {
            Ok(()) => ServingStatus::Serving,
            Err(_) => ServingStatus::NotServing,
        };
        // Every report is sent to those who watch, and the health protocol allows only changes.
        if reported.replace(health) != Some(health) {
            reporter.set_service_status("", health).await;
        }
        let activity = status.running().map(|running| running.serving.engine.activity.clone());
        match activity.filter(|_| health == ServingStatus::Serving) {
            Some(activity) => activity.next_tick(HEALTH_REPORT_INTERVAL).await,
            None => predis_engine::cadence::next_tick(clock, HEALTH_REPORT_INTERVAL).await,
        }
    }
}
