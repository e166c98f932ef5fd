//! A group of members in one process, joined by pipes that can be cut.

use super::faulty_disk::FaultyDisk;
use crate::{
    metadata::MetaRaft,
    options::{Options, Timing},
    transport::Accepted,
};
use predis_io::{BoxedStream, Connector, Pending};
use predis_meta::{
    Ack, Action, Addresses, ClusterInfo, Expect, MetaCommand, NewMember, NewTenant, TenantPlacement,
    TenantSettings, VERSION,
};
use predis_types::{
    ClusterId, Incarnation, NodeId, PartitionCount, TenantId,
    probe::{Event, Probe},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::mpsc,
    time::Instant,
};

pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// An in-process network that connects to listeners by address.
#[derive(Clone, Default)]
pub(super) struct TestNetwork {
    listeners: Arc<Mutex<BTreeMap<String, mpsc::UnboundedSender<BoxedStream>>>>,
    cut: Arc<Mutex<BTreeSet<String>>>,
    slow: Arc<Mutex<BTreeMap<String, Duration>>>,
    /// The size of each Raft message that has been sent.
    pub(super) sent_bytes: Arc<Mutex<Vec<usize>>>,
}

impl Probe for TestNetwork {
    fn event(&self, event: Event) {
        if let Event::Sent { size_bytes, .. } = event {
            self.sent_bytes.lock().unwrap().push(size_bytes);
        }
    }
}

impl TestNetwork {
    /// Delays the replies of the member at address `name`, on connections that are opened from now on.
    pub(super) fn slow_down(&self, name: &str, delay: Duration) {
        self.slow.lock().unwrap().insert(name.to_owned(), delay);
    }

    /// Refuses new connections to the address `name` if `cut` is true, and otherwise allows them again.
    pub(super) fn cut(&self, name: &str, cut: bool) {
        let mut cuts = self.cut.lock().unwrap();
        if cut {
            cuts.insert(name.to_owned())
        } else {
            cuts.remove(name)
        };
    }

    fn listen(&self, name: &str) -> mpsc::UnboundedReceiver<BoxedStream> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.listeners.lock().unwrap().insert(name.to_owned(), sender);
        receiver
    }
}

impl Connector for TestNetwork {
    fn connect(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>> {
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        let connected = (|| {
            if self.cut.lock().unwrap().contains(addr) {
                return Err(refused());
            }
            let (near, far) = tokio::io::duplex(1 << 20);
            let listeners = self.listeners.lock().unwrap();
            let listener = listeners.get(addr).ok_or_else(refused)?;
            listener.send(Box::new(far)).map_err(|_| refused())?;
            let slow = self.slow.lock().unwrap().get(addr).copied();
            Ok(match slow {
                Some(delay) => delay_replies(near, delay),
                None => Box::new(near),
            })
        })();
        Box::pin(std::future::ready(connected))
    }
}

/// Wraps a connection so that incoming bytes arrive after `delay`.
fn delay_replies(stream: DuplexStream, delay: Duration) -> BoxedStream {
    let (near, relay) = tokio::io::duplex(1 << 20);
    let (mut from_server, mut to_server) = tokio::io::split(stream);
    let (mut from_client, mut to_client) = tokio::io::split(relay);
    let (sender, mut delayed) = mpsc::unbounded_channel();
    tokio::spawn(async move { tokio::io::copy(&mut from_client, &mut to_server).await });
    tokio::spawn(async move {
        let mut bytes = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from_server.read(&mut bytes).await {
            sender.send((Instant::now() + delay, bytes[..count].to_vec())).unwrap();
        }
    });
    tokio::spawn(async move {
        while let Some((at, bytes)) = delayed.recv().await {
            tokio::time::sleep_until(at).await;
            if to_client.write_all(&bytes).await.is_err() {
                // The client has gone. Keep draining the queue, so that the sending task does not panic.
                while delayed.recv().await.is_some() {}
            }
        }
    });
    Box::new(near)
}

pub(super) struct Group {
    pub(super) network: TestNetwork,
    pub(super) members: Vec<MetaRaft>,
    pub(super) disks: Vec<FaultyDisk>,
}

pub(super) fn name(node: u64) -> String {
    format!("node-{node}:1")
}

impl Group {
    /// Starts `count` members. The first one bootstraps the cluster.
    pub(super) async fn start(count: u64) -> Group {
        Group::start_at(count, VERSION).await
    }

    /// Like [`Group::start`], with members that read metadata only up to `version`.
    pub(super) async fn start_at(count: u64, version: u32) -> Group {
        let mut group = Group { network: TestNetwork::default(), members: Vec::new(), disks: Vec::new() };
        for node in 1..=count {
            let disk = FaultyDisk::default();
            disk.read_up_to(version);
            group.members.push(group.member(node, &disk).await);
            group.disks.push(disk);
        }
        group.members[0].initialize(&name(1)).await.unwrap();
        group.wait_until_leader(0).await;
        group.members[0].propose(&create_cluster(version), TIMEOUT).await.unwrap();
        for node in 2..=count {
            group.members[0].add_learner(NodeId(node), &name(node)).await.unwrap();
        }
        if count >= 3 {
            group.members[0].set_voters(&(1..=count).map(NodeId).collect()).await.unwrap();
        }
        group
    }

    pub(super) async fn member(&self, node: u64, disk: &FaultyDisk) -> MetaRaft {
        self.member_at(&name(node), node, disk, &[]).await
    }

    /// Starts a member that listens at `addr`, and also looks for its peers at `discovery_addrs`.
    pub(super) async fn member_at(
        &self,
        addr: &str,
        node: u64,
        disk: &FaultyDisk,
        discovery_addrs: &[String],
    ) -> MetaRaft {
        let timing = Timing {
            heartbeat: Duration::from_millis(50),
            reply_timeout: Duration::from_millis(50),
            election_min: Duration::from_millis(200),
            election_max: Duration::from_millis(400),
            ..Timing::LAN
        };
        let options = Options {
            cluster: ClusterId(7),
            node: NodeId(node),
            timing,
            snapshot_every: 20,
            disk: crate::MetadataDisk::new(Arc::new(disk.clone())),
            connector: Arc::new(self.network.clone()),
            probe: Arc::new(self.network.clone()),
            seeds: BTreeMap::new(),
            discovery_addrs: discovery_addrs.to_vec(),
            addr: addr.to_owned(),
        };
        let member = MetaRaft::start(options).await.unwrap();
        let listener = self.network.listen(addr);
        let incoming = futures_util::stream::unfold(listener, |mut listener| async {
            listener.recv().await.map(|stream| (Ok::<_, io::Error>(Accepted { stream, info: () }), listener))
        });
        let service = member.service();
        tokio::spawn({
            let member = member.clone();
            async move { tokio::join!(member.announce_address(TIMEOUT), member.run_elections()) }
        });
        tokio::spawn(async move {
            let _ = tonic::transport::Server::builder()
                .add_service(service)
                .serve_with_incoming(Box::pin(incoming))
                .await;
        });
        member
    }

    /// Waits until `member` is the leader.
    pub(super) async fn wait_until_leader(&self, member: usize) {
        let mut seen = self.members[member].leadership();
        while !seen.is_me {
            seen = self.members[member].leadership_changed(seen).await;
        }
    }

    /// Waits until one of `members` is the leader, and returns it.
    pub(super) async fn leader_among(&self, members: &[usize]) -> usize {
        let waits = members.iter().map(|&member| {
            Box::pin(async move {
                self.wait_until_leader(member).await;
                member
            })
        });
        futures_util::future::select_all(waits).await.0
    }
}

pub(super) fn command(action: Action) -> MetaCommand {
    MetaCommand { at_ms: 1, actor: "test".to_owned(), action }
}

pub(super) fn set(key: &str, value: &str) -> MetaCommand {
    let key = key.to_owned();
    let value = Some(value.to_owned());
    command(Action::SetConfig { key, value, expect: Expect::Any })
}

pub(super) fn create_cluster(metadata_version: u32) -> MetaCommand {
    let addrs = Addresses { resp: "a:1".into(), grpc: name(1), metrics: "a:3".into() };
    let settings = TenantSettings::unlimited(Ack::Async, "lru");
    MetaCommand {
        at_ms: 1,
        actor: "test".to_owned(),
        action: Action::CreateCluster {
            info: ClusterInfo {
                id: ClusterId(7),
                created_at_ms: 1,
                partitions: PartitionCount::new(4).unwrap(),
                copies: 2,
                hash_key: [1, 2],
            },
            founder: NewMember {
                id: NodeId(1),
                name: "one".into(),
                addrs,
                zone: String::new(),
                region: String::new(),
                weight: 100,
                metadata_version,
            },
            incarnation: Incarnation(1),
            tenant: NewTenant {
                id: TenantId(0),
                name: "default".into(),
                placement: TenantPlacement::Spread,
                settings,
            },
            placement: vec![vec![NodeId(1)]; 4],
            config: BTreeMap::new(),
            users: Vec::new(),
        },
    }
}
