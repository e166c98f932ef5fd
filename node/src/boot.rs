//! How a node comes up: identity, sockets, Raft, then one life after the other.
//!
//! ```text
//! bind sockets -> who am I (data directory, or join), and alone? -> count the boot, durably -> start Raft
//!   -> gRPC and HTTP are up -> life: found or announce the incarnation -> serve
//! ```
//! Nothing is served before the state that has this incarnation is applied here.

pub(crate) mod elsewhere;
mod error;
mod joining;
mod ports;

pub use error::BootError;

use crate::append_log::LogService;
use crate::config::{NodeConfig, Profile, Standalone, Start};
use crate::grpc;
use crate::http;
use crate::identity::Identity;
use crate::io::{Io, Listener, SharedListener};
use crate::life::{Lives, announcer};
use crate::links;
use crate::node::{Node, Status};
use crate::planes::Planes;
use crate::standalone::delay_then_reject;
use crate::supervisor::{Desk, Supervisor, steer};
use crate::tls::Tls;
use ports::Ports;
use predis_access::Access;
use predis_device::DeviceQueue;
use predis_engine::steady::SteadyTime;
use predis_raft::{MetaRaft, MetadataDisk, Options, last_known};
use predis_rollout::Labels;
use std::{collections::BTreeMap, convert::Infallible, sync::Arc, time::Duration};
use tokio::{sync::watch, task::JoinSet};

/// What of a node ends with an error when it cannot go on.
type Tasks = JoinSet<Result<(), String>>;

/// Brings a node up. It goes on coming up in the background: see [`Node::ready`].
///
/// # Errors
/// See [`BootError`].
pub async fn boot(mut config: NodeConfig, mut io: Io) -> Result<Node, BootError> {
    let access = Arc::new(Access::new(io.clock.clone(), config.exposed));
    let load = |tls| Tls::load(tls, io.clock.clone(), access.clone());
    let tls = config.tls.clone().map(load).transpose()?;
    if let Some(tls) = &tls {
        io.connector = tls.connector(io.connector);
    }
    let control = io.control.take();
    let planes = Planes::new(control.as_ref());
    let Ports { resp, proxy, user_sockets, grpc, metrics, addrs, inner_resp } =
        Ports::bind(&config, &io, &planes, tls.as_ref()).await?;
    let disk = MetadataDisk::new(io.disk.clone());
    let identify = async {
        let mut identity = joining::identify(&config, &addrs, &io).await?;
        let is_alone = |members: BTreeMap<u64, String>| {
            members.keys().eq([&identity.node.0]) || members.is_empty() && identity.founded.is_some()
        };
        disk.set_sole_member(last_known(&io.disk).is_ok_and(is_alone));
        let incarnation = identity.boot(&*disk).await?;
        Ok::<_, BootError>((identity, incarnation))
    };
    // Until the node belongs to a cluster and has stored that, clients get an error instead of waiting.
    let (identity, incarnation) = tokio::select! {
        identified = identify => identified?,
        never = reject_clients(&config, &resp, proxy.as_ref()) => match never {},
    };
    config.profile = config.profile.over(Duration::from_millis(identity.round_trip_ms.into()));
    tracing::info!(node = %identity.node, cluster = %identity.cluster, %incarnation, "booting");

    let meta = planes.for_control(start_raft(&config, &identity, &addrs.grpc, disk, &io)).await?;
    access.update(&meta.published());
    let desk = Arc::new(
        planes.for_control(async { Desk::new(meta.clone(), io.clock.clone(), config.profile) }).await,
    );
    let time = Arc::new(SteadyTime::new(io.clock.clone()));
    let (stop, stopped) = watch::channel(false);
    let tunables = config.tunables();
    let standalone = config.standalone.clone().zip(user_sockets);
    let standalone =
        standalone.map(|(config, sockets)| Arc::new(Standalone::new(config, sockets, &tunables)));
    let status = Arc::new(Status::new(meta.clone(), desk.clone(), tls, tunables).with_standalone(standalone));
    let announcer = announcer(identity.node, io.random());
    let shared = grpc::Shared {
        node: identity.node,
        announcer: announcer.clone(),
        meta: meta.clone(),
        access: access.clone(),
        desk: desk.clone(),
        status: status.clone(),
        clock: io.clock.clone(),
        time: time.clone(),
        limit: config.profile.propose,
        patience: config.profile.leaderless(),
        round_trip_ms: identity.round_trip_ms,
        damping: config.profile.damping,
        members_only: config.tls.is_some(),
    };
    let mut tasks = spawn_tasks(shared, [grpc, metrics], config.profile, &io, &planes, &stopped);
    let device = io.device.clone();
    let log = Arc::new(LogService::new(io.log_directory.clone(), io.disk.clone(), status.clone()));
    let lives = Lives {
        labels: Labels {
            group: config.group.clone(),
            inner_resp,
            internal_token_digest: status.standalone().map(|standalone| standalone.internal_token_digest()),
        },
        config,
        announcer,
        identity,
        addrs: addrs.clone(),
        meta: meta.clone(),
        access,
        desk,
        time,
        io,
        resp,
        proxy,
        status: status.clone(),
        stop: stopped,
        planes,
        log: log.clone(),
        loaded_scripts: BTreeMap::new(),
        counters: predis_server::InheritedCounters::default(),
    };
    let living = JoinSet::from_iter([lives.run(incarnation)]);
    tasks.spawn(fail_with(meta.clone(), device));
    tasks.spawn(log.clone().run());
    Ok(Node::new(addrs, status, log, stop, living, tasks, control))
}

/// Replies LOADING on the RESP ports until it is dropped.
async fn reject_clients(
    config: &NodeConfig,
    resp: &SharedListener,
    proxy: Option<&SharedListener>,
) -> Infallible {
    let proxy = Vec::from_iter(proxy.cloned());
    let reject_at_proxy = async {
        match config.standalone {
            Some(_) => delay_then_reject(proxy).await,
            None => predis_server::reject_all_commands(proxy).await,
        }
    };
    tokio::join!(predis_server::reject_all_commands(vec![resp.clone()]), reject_at_proxy).0
}

/// Starts what outlives incarnations.
fn spawn_tasks(
    shared: grpc::Shared,
    [grpc, metrics]: [Box<dyn Listener>; 2],
    profile: Profile,
    io: &Io,
    Planes { control, data }: &Planes,
    stopped: &watch::Receiver<bool>,
) -> Tasks {
    let grpc::Shared { meta, desk, status, access, round_trip_ms, .. } = shared.clone();
    let gate_log = status.gate_log.clone();
    let mut tasks = Tasks::new();
    let served = grpc::serve(shared, grpc, data.clone(), stopped.clone());
    tasks.spawn_on(async { served.await.map_err(|error| format!("gRPC: {error}")) }, control);
    tasks.spawn_on(quietly(http::serve(status, metrics, data.clone(), stopped.clone())), control);
    tasks.spawn_on(quietly(Supervisor::new(meta.clone(), desk.clone(), io, profile).run()), control);
    tasks.spawn_on(quietly(desk.watch_time()), control);
    tasks.spawn_on(quietly(links::watch(meta.clone(), round_trip_ms)), control);
    tasks.spawn(quietly(access.follow(meta.watch())));
    tasks.spawn(quietly(warn_of_being_given_up(meta.clone(), profile.propose)));
    tasks.spawn(quietly(steer(meta, io.clock.clone(), profile, gate_log)));
    tasks
}

async fn start_raft(
    config: &NodeConfig,
    identity: &Identity,
    addr: &str,
    disk: Arc<MetadataDisk>,
    io: &Io,
) -> Result<MetaRaft, BootError> {
    let places = match &config.start {
        Start::Join(places) | Start::JoinOrBootstrap(places, _) => places.clone(),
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
        places,
        addr: addr.to_owned(),
    };
    MetaRaft::start(options).await.map_err(|error| BootError::Raft(Box::new(error)))
}

/// Says so when the cluster went on without this node, which goes on with what it has: if that was a mistake, it has all
/// that there is. Never ends.
async fn warn_of_being_given_up(meta: MetaRaft, limit: Duration) {
    let warn = async {
        let generation = meta.given_up().await;
        tracing::warn!(
            %generation,
            "a majority recovery excluded this node: stop the nodes that should not continue as the cluster"
        );
    };
    tokio::join!(warn, meta.knock(limit));
}

/// Ends when Raft or the device cannot go on.
async fn fail_with(meta: MetaRaft, device: Option<Arc<DeviceQueue>>) -> Result<(), String> {
    tokio::select! {
        biased;
        error = meta.failed() => Err(format!("Raft: {error}")),
        Some(error) = async { Some(device?.failed().await) } => Err(format!(
            "the GPU device failed: {error}"
        )),
    }
}

async fn quietly(work: impl Future<Output = ()>) -> Result<(), String> {
    work.await;
    Ok(())
}
