//! Starts a node: its sockets, its identity, Raft, and then its first *incarnation*, a numbered run of the node in the cluster.
//!
//! ```text
//! bind sockets -> load the identity, or join -> check for a duplicate process -> persist the boot counter -> start Raft
//!   -> start gRPC and HTTP -> lifecycle.rs: bootstrap the cluster or announce the incarnation -> serve
//! ```
//! No key is served until this node has applied metadata that includes its incarnation.

pub(crate) mod duplicate;
mod empty_peers;
mod error;
mod joining;
mod ports;

pub use empty_peers::EmptyPeers;
pub use error::BootError;

use crate::config::{NodeConfig, Standalone, Start};
use crate::identity::Identity;
use crate::io::Io;
use crate::lifecycle::{Lifecycle, announcer};
use crate::node::Node;
use crate::planes::Planes;
use crate::standalone::delay_then_reject;
use ports::Ports;
use predis_access::Access;
use predis_cluster::{
    Profile, links,
    supervisor::{LeaseManager, Supervisor, drive_rollouts},
};
use predis_engine::steady::SteadyTime;
use predis_grpc as grpc;
use predis_io::{Listener, Pending, SharedListener};
use predis_persistence::append_log::LogService;
use predis_raft::{MetaRaft, MetadataDisk, Options, last_known_addresses};
use predis_rollout::Labels;
use predis_status::{Status, http};
use predis_tls::Tls;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{sync::watch, task::JoinSet};

/// The node's long-running tasks. An error from any of them is fatal to the node.
type Tasks = JoinSet<Result<(), String>>;

/// Starts a node. The start continues in the background, and [`Node::ready`] reports when it is complete.
///
/// # Errors
/// See [`BootError`].
pub fn boot(mut config: NodeConfig, mut io: Io) -> Pending<'static, Result<Node, BootError>> {
    Box::pin(async move {
        let access = Arc::new(Access::new(io.clock.clone(), config.exposed));
        let load = |tls| Tls::load(tls, io.clock.clone(), access.clone());
        let tls = config.tls.clone().map(load).transpose()?;
        let external_connector = io.connector.clone();
        if let Some(tls) = &tls {
            io.connector = tls.connector(io.connector);
        }
        let control = io.control.take();
        let planes = Planes::new(control.as_ref());
        let Ports { resp, proxy, user_sockets, grpc, metrics, addrs, inner_resp } =
            Ports::bind(&config, &io, &planes, tls.as_ref()).await?;
        let disk = MetadataDisk::new(io.disk.clone());
        let identify = async {
            let mut identity = joining::identify(&config, &addrs, &grpc, &io).await?;
            let is_sole_member = |members: BTreeMap<u64, String>| {
                members.keys().eq([&identity.node.0]) || members.is_empty() && identity.founded.is_some()
            };
            disk.set_sole_member(last_known_addresses(&io.disk).is_ok_and(is_sole_member));
            let incarnation = identity.boot(&*disk).await?;
            Ok::<_, BootError>((identity, incarnation))
        };
        // Until the node has stored its identity as a cluster member, clients get a LOADING error.
        let (identity, incarnation) = tokio::select! {
            identified = identify => identified?,
            never = reject_clients(&config, &resp, proxy.as_ref()) => never,
        };
        config.profile = config.profile.with_round_trip(Duration::from_millis(identity.round_trip_ms.into()));
        tracing::info!(node = %identity.node, cluster = %identity.cluster, %incarnation, "booting");

        let meta = planes.for_control(start_raft(&config, &identity, &addrs.grpc, disk, &io)).await?;
        access.update(&meta.published());
        let lease_manager = Arc::new(
            planes
                .for_control(async { LeaseManager::new(meta.clone(), io.clock.clone(), config.profile) })
                .await,
        );
        let time = Arc::new(SteadyTime::new(io.clock.clone()));
        let (stop, stopped) = watch::channel(false);
        let tunables = config.tunables();
        let standalone = config.standalone.clone().zip(user_sockets);
        let standalone = standalone.map(|(config, sockets)| {
            Arc::new(Standalone::new(config, sockets, io.scratch_directory.clone(), &tunables))
        });
        let status = Arc::new(
            Status::new(meta.clone(), lease_manager.clone(), tls, tunables).with_standalone(standalone),
        );
        let announcer = announcer(identity.node, io.random());
        let shared = grpc::Shared {
            node: identity.node,
            announcer: announcer.clone(),
            meta: meta.clone(),
            access: access.clone(),
            lease_manager: lease_manager.clone(),
            status: status.clone().into(),
            clock: io.clock.clone(),
            time: time.clone(),
            timeout: config.profile.propose,
            quiet_period: config.profile.leaderless_timeout(),
            round_trip_ms: identity.round_trip_ms,
            damping: config.profile.damping,
            members_only: config.tls.is_some(),
        };
        let mut tasks = spawn_tasks(shared, Box::new(grpc), metrics, config.profile, &io, &planes, &stopped);
        let log = Arc::new(LogService::new(
            io.log_directory.clone(),
            io.data_directory.clone(),
            status.latest.clone(),
        ));
        // Only a node with a proxy endpoint forwards commands.
        let internal_token =
            config.access.internal_token.as_ref().filter(|_| proxy.is_some() || io.unixsocket.is_some());
        let lifecycle = Lifecycle {
            labels: Labels {
                group: config.group.clone(),
                inner_resp,
                internal_token_digest: internal_token.map(|token| token.digest().to_string()),
                client_address: None,
            },
            config,
            announcer,
            identity,
            addrs: addrs.clone(),
            meta: meta.clone(),
            access,
            lease_manager,
            time,
            io,
            external_connector,
            resp,
            proxy,
            status: status.clone(),
            stop: stopped,
            planes,
            log: log.clone(),
            loaded_scripts: BTreeMap::new(),
            counters: predis_server::InheritedCounters::default(),
            interim_listeners: Default::default(),
        };
        let lifecycle_task = JoinSet::from_iter([lifecycle.run(incarnation)]);
        tasks.spawn(log.clone().run());
        Ok(Node::new(addrs, status, log, stop, lifecycle_task, tasks, control))
    })
}

/// Replies LOADING on the RESP ports until it is dropped.
async fn reject_clients(config: &NodeConfig, resp: &SharedListener, proxy: Option<&SharedListener>) -> ! {
    let proxy = Vec::from_iter(proxy.cloned());
    let reject_at_proxy = async {
        match config.standalone {
            Some(_) => delay_then_reject(proxy).await,
            None => predis_server::reject_all_commands(proxy).await,
        }
    };
    tokio::join!(predis_server::reject_all_commands(vec![resp.clone()]), reject_at_proxy).0
}

/// Spawns the tasks that keep running even when the node is declared dead and rejoins.
fn spawn_tasks(
    shared: grpc::Shared,
    grpc: Box<dyn Listener>,
    metrics: Box<dyn Listener>,
    profile: Profile,
    io: &Io,
    Planes { control, data }: &Planes,
    stopped: &watch::Receiver<bool>,
) -> Tasks {
    let grpc::Shared { meta, lease_manager, status, access, round_trip_ms, .. } = shared.clone();
    let gate_log = status.gate_log.clone();
    let mut tasks = Tasks::new();
    let served = grpc::serve(shared, grpc, data.clone(), stopped.clone());
    tasks.spawn_on(async { served.await.map_err(|error| format!("gRPC: {error}")) }, control);
    tasks.spawn_on(
        infallible(http::serve((*status).clone(), metrics, data.clone(), stopped.clone())),
        control,
    );
    let supervisor =
        Supervisor::new(meta.clone(), lease_manager.clone(), io.clock.clone(), io.worker.clone(), profile);
    tasks.spawn_on(infallible(supervisor.run()), control);
    tasks.spawn_on(infallible(lease_manager.detect_pauses()), control);
    tasks.spawn_on(infallible(links::watch(meta.clone(), round_trip_ms)), control);
    // Every tick and message of Raft wakes this task. On the data plane, that would wake another thread each time.
    tasks.spawn_on(run_elections(meta.clone()), control);
    if let Some(device) = io.device.clone() {
        tasks.spawn(async move { Err(format!("the GPU device failed: {}", device.failed().await)) });
    }
    tasks.spawn(infallible(access.follow(meta.watch())));
    tasks.spawn(infallible(run_raft_tasks(meta.clone(), profile.propose)));
    tasks.spawn(infallible(drive_rollouts(meta, io.clock.clone(), profile, gate_log)));
    tasks
}

async fn start_raft(
    config: &NodeConfig,
    identity: &Identity,
    addr: &str,
    disk: Arc<MetadataDisk>,
    io: &Io,
) -> Result<MetaRaft, BootError> {
    let discovery_addrs = match &config.start {
        Start::Join(seeds) | Start::JoinOrBootstrap(seeds, _) => seeds.clone(),
        Start::Bootstrap(_) | Start::Resume => Vec::new(),
    };
    let options = Options {
        cluster: identity.cluster,
        node: identity.node,
        timing: config.profile.raft,
        snapshot_every: config.profile.snapshot_every,
        disk,
        connector: io.connector.clone(),
        probe: io.probe.clone(),
        seeds: identity.peers.clone(),
        discovery_addrs,
        addr: addr.to_owned(),
    };
    MetaRaft::start(options).await.map_err(|error| BootError::Raft(Box::new(error)))
}

/// Runs the Raft member's background work, and warns if `recover-majority` has excluded it. An excluded node keeps running,
/// because it may have the only copy of its data if the recovery was a mistake. Never returns.
async fn run_raft_tasks(meta: MetaRaft, timeout: Duration) {
    let warn = async {
        let generation = meta.wait_until_excluded().await;
        tracing::warn!(
            %generation,
            "a majority recovery excluded this node: stop the nodes that should not continue as the cluster"
        );
    };
    tokio::join!(warn, meta.announce_address(timeout));
}

/// Takes part in elections until Raft stops, and returns the reason.
async fn run_elections(meta: MetaRaft) -> Result<(), String> {
    let ((), reason) = tokio::join!(meta.run_elections(), meta.failed());
    Err(format!("Raft: {reason}"))
}

async fn infallible(work: impl Future<Output = ()>) -> Result<(), String> {
    work.await;
    Ok(())
}
