//! Black-box tests of the RESP server. The fixture, [`Rig`], is one real node that clients reach through in-memory pipes.
//!
//! ```text
//! Client --duplex pipe--> Server --> Engine          ManualClock
//!                           |---> MetaRaft, a single-member Raft group on an in-memory disk
//! ```

mod append_log;
mod blocking;
mod client_memory;
mod clients;
mod cluster;
mod commands;
mod config;
mod connections;
mod device;
mod info;
mod keyspace;
mod messages;
mod panics;
mod protocol;
mod routing;
mod scripts;
mod standalone;
mod tenants;
mod tracking;
mod transaction;
mod users;

use bytes::BytesMut;
use predis_access::Access;
use predis_cluster::{NodeState, agent};
use predis_engine::Lease;
use predis_engine::steady::SteadyTime;
use predis_engine::{Engine, EngineConfig};
use predis_io::{BoxedStream, Connector, Incoming, Listener, MemoryDisk, Pending, RespClient};
use predis_meta::{
    Ack, Action, Addresses, InSyncChange, NewMember, NewTenant, PartitionState, PlacementChange,
    PlacementKind, TenantPlacement, TenantSettings, VERSION,
};
use predis_raft::{MetaRaft, MetadataDisk, Options, Timing};
use predis_replica::SwitchoverConfig;
use predis_resp::{ClientError, Reply, encode_command};
use predis_router::Topology;
use predis_server::tunables::Tunables;
use predis_server::{Channels, ListenerKind, NodeContext, Server, Subscribers, Tracking};
use predis_types::{
    Clock, ClusterId, Incarnation, ManualClock, NodeId, PartitionCount, PartitionId, Replica, SplitMix64,
    TenantId, probe::NoProbe,
};
use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::{mpsc, watch},
    task::JoinHandle,
};

const CLUSTER: ClusterId = ClusterId(7);
const ME: Replica = Replica { node: NodeId(1), incarnation: Incarnation(1) };
const OTHER: Replica = Replica { node: NodeId(2), incarnation: Incarnation(1) };
const START_MS: u64 = 1_700_000_000_123;
/// The memory limit for the node's keys.
const MEMORY_BYTES: u64 = 64 << 20;
const LIMIT: Duration = Duration::from_secs(5);
/// The buffer size of a pipe in each direction.
const PIPE_BYTES: usize = 64 * 1024;

struct RefusingConnector;

impl Connector for RefusingConnector {
    fn connect(&self, _: &str) -> Pending<'static, io::Result<BoxedStream>> {
        Box::pin(std::future::ready(Err(io::ErrorKind::ConnectionRefused.into())))
    }
}

/// A listener that accepts the server ends of in-memory pipes.
struct Doors(mpsc::UnboundedReceiver<Incoming>);

impl Listener for Doors {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(([127, 0, 0, 1], 7001).into())
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        Box::pin(async { self.0.recv().await.ok_or_else(|| io::ErrorKind::BrokenPipe.into()) })
    }
}

struct Rig {
    serving: Arc<NodeState>,
    server: Arc<Server>,
    clock: Arc<ManualClock>,
    incoming: mpsc::UnboundedSender<Incoming>,
    stop: watch::Sender<bool>,
    served: JoinHandle<()>,
    next_port: std::cell::Cell<u16>,
}

impl Rig {
    /// Starts a node that is the primary of all 16 partitions and holds its lease.
    async fn new() -> Rig {
        Rig::with_clients(1000).await
    }

    async fn with_clients(max_clients: usize) -> Rig {
        let clock = Arc::new(ManualClock::new(START_MS));
        clock.advance_ms(1);
        let meta = bootstrap().await;
        let published = meta.published();
        let cluster = published.state.cluster().unwrap().clone();
        let lease = Arc::new(Lease::new(clock.clone()));
        lease.set(u64::MAX);
        let time = Arc::new(SteadyTime::new(clock.clone()));
        let tracking = Tracking::new(cluster.partitions);
        let channels = Arc::<Channels>::default();
        let config = EngineConfig {
            identity: ME,
            partitions: cluster.partitions,
            hash_key: cluster.hash_key,
            memory_bytes: Some(MEMORY_BYTES),
            time: time.clone(),
            probe: Arc::new(NoProbe),
            switchover: SwitchoverConfig::default(),
            stream: predis_replica::StreamConfig::default(),
            device: device::from_environment(),
            sink: Some(Box::new(Subscribers::new(tracking.clone(), channels.clone()))),
        };
        let rng = Box::new(SplitMix64::new(1));
        let engine = Arc::new(Engine::new(config, clock.clone(), lease.clone(), rng));
        let serving = Arc::new(NodeState::new(
            NodeContext {
                identity: ME,
                name: "one".to_owned(),
                commit: None,
                clock: clock.clone(),
                time,
                lease,
                booted_us: clock.mono_us(),
                config_epoch: 0.into(),
                topology: Arc::new(Topology::empty(CLUSTER, cluster.partitions)).into(),
                engine,
                rings: predis_device::Rings::new(0),
                tracking,
                channels,
                connector: Arc::new(RefusingConnector),
                external_connector: Arc::new(RefusingConnector),
                access: Arc::new(Access::new(clock.clone(), false)),
                meta,
                tunables: Arc::new(Tunables::new(Some(MEMORY_BYTES), max_clients, 0)),
                access_config: Arc::default(),
                standalone: None,
                failovers: Arc::default(),
                propose_limit: LIMIT,
                round_trip: std::time::Duration::ZERO,
                resp_addr: "127.0.0.1:7001".to_owned(),
                rng: Arc::new(Mutex::new(Box::new(SplitMix64::new(2)))),
            },
            Arc::new(predis_persistence::saving::Saves::new(Arc::new(MemoryDisk::new()), None, 0)),
            predis_node::Damping::default(),
        ));
        agent::apply(&serving, &published);
        let server = serving.new_server(predis_server::InheritedCounters::default(), Arc::default());
        let (incoming, receiver) = mpsc::unbounded_channel();
        let (stop, stopping) = watch::channel(false);
        let served =
            tokio::spawn(server.clone().serve(ListenerKind::Cluster, Box::new(Doors(receiver)), stopping));
        Rig { serving, server, clock, incoming, stop, served, next_port: std::cell::Cell::new(50_000) }
    }

    fn client(&self) -> Client {
        let port = self.next_port.replace(self.next_port.get() + 1);
        let (client_end, server_end) = tokio::io::duplex(PIPE_BYTES);
        self.incoming.send(Incoming::plain(Box::new(server_end), ([10, 0, 0, 9], port).into())).unwrap();
        Client(RespClient::new(client_end))
    }

    /// Commits `action` to the cluster metadata, and applies the result to the node.
    async fn agree(&self, action: Action) {
        self.serving.propose("test", action).await.unwrap();
        agent::apply(&self.serving, &self.serving.meta.published());
    }

    /// Records a second node as an in-sync replica of `partitions`, which must be empty. That node joins first if necessary.
    async fn replicate(&self, partitions: &[u16]) {
        self.join().await;
        let assign = |current: &PartitionState, _| {
            (PlacementKind::Seats, vec![current.primary.unwrap().node, OTHER.node])
        };
        self.place(partitions, assign).await;
        let state = self.serving.meta.published().state;
        let change = |partition: &u16| {
            let current = state.partition(PartitionId(*partition)).unwrap();
            InSyncChange {
                partition: PartitionId(*partition),
                epoch: current.epoch,
                version: current.version,
                in_sync: [current.primary.unwrap(), OTHER].into(),
            }
        };
        self.agree(Action::ChangeInSync { changes: partitions.iter().map(change).collect() }).await;
    }

    /// Makes a second node the primary of `partitions`. That node joins first if necessary.
    async fn give_away(&self, partitions: &[u16]) {
        self.join().await;
        let switchover = |current: &PartitionState, to| {
            (PlacementKind::HandOver { from: current.primary.unwrap(), to }, vec![OTHER.node])
        };
        self.place(partitions, switchover).await;
    }

    /// Adds the second node to the cluster metadata, unless it is already a member.
    async fn join(&self) {
        if self.serving.meta.published().state.node(OTHER.node).is_none() {
            self.agree(Action::IssueNode { member: member(2) }).await;
            let node = OTHER.node;
            let incarnation = OTHER.incarnation;
            let boot = Action::Boot {
                node,
                incarnation,
                addrs: addresses(2),
                zone: String::new(),
                region: String::new(),
                metadata_version: VERSION,
            };
            self.agree(boot).await;
        }
    }

    async fn place(
        &self,
        partitions: &[u16],
        placement: impl Fn(&PartitionState, Replica) -> (PlacementKind, Vec<NodeId>),
    ) {
        let state = self.serving.meta.published().state;
        let change = |partition: &u16| {
            let current = state.partition(PartitionId(*partition)).unwrap();
            let (kind, replicas) = placement(current, OTHER);
            let epoch = current.epoch;
            let version = current.version;
            PlacementChange { partition: PartitionId(*partition), epoch, version, replicas, kind }
        };
        self.agree(Action::Place { changes: partitions.iter().map(change).collect() }).await;
    }
}

fn addresses(node: u64) -> Addresses {
    let at = |port: u64| format!("10.0.0.{node}:{port}");
    Addresses { resp: at(7000 + node), grpc: at(7200 + node), metrics: at(7300 + node) }
}

fn member(node: u64) -> NewMember {
    NewMember {
        id: NodeId(node),
        name: format!("node-{node}"),
        addrs: addresses(node),
        zone: String::new(),
        region: String::new(),
        weight: 100,
        metadata_version: VERSION,
    }
}

/// Bootstraps a single-node cluster, and returns its Raft member.
async fn bootstrap() -> MetaRaft {
    let timing = Timing {
        heartbeat: Duration::from_millis(50),
        election_min: Duration::from_millis(200),
        election_max: Duration::from_millis(400),
        ..Timing::LAN
    };
    let options = Options {
        cluster: CLUSTER,
        node: ME.node,
        timing,
        snapshot_every: 1000,
        disk: MetadataDisk::new(Arc::new(MemoryDisk::new())),
        connector: Arc::new(RefusingConnector),
        probe: Arc::new(NoProbe),
        seeds: BTreeMap::new(),
        discovery_addrs: Vec::new(),
        addr: "10.0.0.1:7201".into(),
    };
    let meta = MetaRaft::start(options).await.unwrap();
    meta.initialize("10.0.0.1:7201").await.unwrap();
    let mut leadership = meta.leadership();
    while !leadership.is_me {
        leadership = meta.leadership_changed(leadership).await;
    }
    let create = Action::create_test_cluster(CLUSTER, PartitionCount::new(16).unwrap(), 2, member(1));
    let command = predis_meta::MetaCommand { at_ms: 1, actor: "test".to_owned(), action: create };
    meta.propose(&command, LIMIT).await.unwrap();
    meta
}

struct Client(RespClient<DuplexStream>);

impl Client {
    async fn raw(&mut self, bytes: &[u8]) {
        self.0.stream.write_all(bytes).await.unwrap();
    }

    async fn send(&mut self, line: &str) {
        self.0.send(&[line.split(' ').collect::<Vec<_>>()]).await.unwrap();
    }

    /// Returns the next reply, or `None` if the connection was closed.
    async fn try_reply(&mut self) -> Option<Reply> {
        match tokio::time::timeout(LIMIT, self.0.reply()).await.expect("a reply in time") {
            Err(ClientError::Protocol(error)) => panic!("invalid RESP: {error}"),
            reply => reply.ok(),
        }
    }

    async fn reply(&mut self) -> Reply {
        self.try_reply().await.expect("a reply before the connection closes")
    }

    /// Sends a command whose arguments are separated by spaces, and waits for the reply.
    async fn call(&mut self, line: &str) -> Reply {
        self.send(line).await;
        self.reply().await
    }

    async fn error(&mut self, line: &str) -> String {
        match self.call(line).await {
            Reply::Error(message) => message.into_owned(),
            other => panic!("{line} answered {other:?}"),
        }
    }

    /// Sends a command, and returns its reply as text.
    async fn text(&mut self, line: &str) -> String {
        text_of(&self.call(line).await)
    }

    async fn is_closed(&mut self) -> bool {
        self.try_reply().await.is_none()
    }
}

fn text_of(reply: &Reply) -> String {
    match reply {
        Reply::Bulk(bytes) | Reply::Verbatim { text: bytes, .. } => {
            String::from_utf8(bytes.to_vec()).unwrap()
        }
        Reply::Simple(text) => text.to_string(),
        Reply::Error(text) => text.to_string(),
        other => panic!("{other:?} is no text"),
    }
}

fn items(reply: Reply) -> Vec<Reply> {
    match reply {
        Reply::Array(items) | Reply::Set(items) => items,
        other => panic!("{other:?} is no array"),
    }
}

fn bulk(text: &str) -> Reply {
    Reply::bulk(text.to_owned())
}
