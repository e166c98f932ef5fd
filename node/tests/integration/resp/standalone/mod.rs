//! Standalone mode, on nodes that boot as in production. The disk and the user's port are in memory, so that a test can choose
//! the address of a client and needs no free port. The internal ports are on loopback.

mod access;
mod limits;
mod nodes;
mod persistence;
mod settings;

use super::*;
use predis_io::{Binder, MemoryDirectory};
use predis_node::{
    BootError, BootstrapConfig, ControlRuntime, Io, Node, NodeConfig, Profile, Start, boot,
    config::{DEFAULT_GROUP, DEFAULT_QUERY_BUFFER_BYTES, StandaloneConfig},
    system,
};
use predis_types::{Secret, lock};
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

/// The address on which the user's port listens by default.
const USER_PORT: &str = "0.0.0.0:6379";
/// An address that is always in use.
const TAKEN: &str = "0.0.0.0:1";
const REMOTE: [u8; 4] = [192, 0, 2, 7];
const LOOPBACK: [u8; 4] = [127, 0, 0, 1];
const NOAUTH: &str = "NOAUTH Authentication required.";
const WRONGPASS: &str = "WRONGPASS invalid username-password pair or user is disabled.";
/// How long a test waits for something that nodes do by themselves.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A machine without IPv6, on which the sockets of the user's port are pipes.
#[derive(Default)]
struct Network(Mutex<BTreeMap<String, mpsc::UnboundedSender<Incoming>>>);

impl Binder for Network {
    fn bind<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>> {
        system::Tcp.bind(addr)
    }

    fn bind_one_family<'a>(&'a self, addr: &'a str) -> Pending<'a, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            if addr.starts_with('[') {
                return Err(io::ErrorKind::AddrNotAvailable.into());
            }
            if addr == TAKEN {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            let (sender, receiver) = mpsc::unbounded_channel();
            lock(&self.0).insert(addr.to_owned(), sender);
            Ok(Box::new(Doors(receiver)) as Box<dyn Listener>)
        })
    }
}

/// A running node in standalone mode.
struct Instance {
    node: Node,
    network: Arc<Network>,
    internal_token: Secret,
}

/// What a test starts a node with.
struct Launch {
    start: Start,
    config: StandaloneConfig,
    log: MemoryDirectory,
    internal_token: Secret,
}

fn founding() -> BootstrapConfig {
    BootstrapConfig {
        partitions: PartitionCount::new(4).unwrap(),
        placement: TenantPlacement::Colocated,
        policy: "noeviction".to_owned(),
        ..BootstrapConfig::default()
    }
}

impl Launch {
    /// A node that bootstraps a cluster, with these lines of a `redis.conf`.
    fn new(directives: &[&str]) -> Launch {
        static NEXT_TOKEN: AtomicU8 = AtomicU8::new(100);
        let internal_token = users::token(NEXT_TOKEN.fetch_add(1, Relaxed));
        let mut config = StandaloneConfig::default();
        for line in directives {
            let (name, value) = line.split_once(' ').unwrap_or((line, ""));
            config.set(name, value.as_bytes()).unwrap();
        }
        Launch {
            start: Start::Bootstrap(founding()),
            config,
            log: MemoryDirectory::default(),
            internal_token,
        }
    }

    fn joining(self, member: &Instance) -> Launch {
        Launch { start: Start::Join(vec![member.node.addresses().grpc.clone()]), ..self }
    }

    async fn boot(self, disk: &Arc<MemoryDisk>) -> Result<Instance, BootError> {
        let any_port = || "127.0.0.1:0".to_owned();
        let config = NodeConfig {
            name: format!("node-{}", &self.internal_token.digest().to_string()[..8]),
            commit: None,
            listen: any_port(),
            proxy_listen: None,
            grpc: any_port(),
            metrics: any_port(),
            advertise: Default::default(),
            group: DEFAULT_GROUP.to_owned(),
            zone: String::new(),
            region: String::new(),
            weight: 100,
            memory_bytes: None,
            host_memory_bytes: None,
            tls: None,
            start: self.start,
            max_clients: 100,
            timeout_s: 0,
            query_buffer_bytes: DEFAULT_QUERY_BUFFER_BYTES,
            client_memory_limit: predis_node::config::ClientMemoryLimit::Automatic,
            exposed: false,
            access: predis_node::config::AccessConfig {
                internal_token: Some(self.internal_token.clone()),
                ..Default::default()
            },
            standalone: Some(self.config),
            profile: Profile::lan(),
        };
        let network = Arc::new(Network::default());
        let seed = u64::from_str_radix(&self.internal_token.digest().to_string()[..16], 16).unwrap();
        let io = Io {
            machine_memory_bytes: None,
            binder: network.clone(),
            connector: Arc::new(system::Tcp),
            clock: Arc::new(system::SystemClock),
            rng: Mutex::new(Box::new(SplitMix64::new(seed))),
            disk: disk.clone(),
            data_directory: disk.clone(),
            log_directory: Arc::new(self.log),
            rdb_directory: disk.clone(),
            scratch_directory: Arc::new(MemoryDirectory::default()),
            worker: Arc::new(system::Threads),
            control: Some(ControlRuntime::start().unwrap()),
            device: None,
            unixsocket: None,
            rings: predis_device::Rings::new(0),
            probe: Arc::new(NoProbe),
        };
        Ok(Instance { node: boot(config, io).await?, network, internal_token: self.internal_token })
    }

    async fn run(self, disk: &Arc<MemoryDisk>) -> Instance {
        let instance = self.boot(disk).await.unwrap();
        eventually("the node is ready", async || instance.node.status().started().is_ok()).await;
        instance
    }
}

impl Instance {
    /// Connects to a socket of the user's port, or returns `None` if nothing listens there.
    fn connect(&self, addr: &str, from: [u8; 4]) -> Option<Client> {
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        lock(&self.network.0).get(addr)?.send(Incoming::plain(Box::new(far), (from, 50_000).into())).ok()?;
        Some(Client(RespClient::new(near)))
    }

    fn client(&self) -> Client {
        self.connect(USER_PORT, LOOPBACK).unwrap()
    }

    async fn client_with(&self, password: &str) -> Client {
        let mut client = self.client();
        assert_eq!(client.call(&format!("AUTH {password}")).await, Reply::ok());
        client
    }

    /// Connects to the internal RESP port.
    async fn internal_client(&self) -> Client {
        let mut socket = tokio::net::TcpStream::connect(&self.node.addresses().resp).await.unwrap();
        let (near, mut far) = tokio::io::duplex(PIPE_BYTES);
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut socket, &mut far).await });
        Client(RespClient::new(near))
    }

    fn serving(&self) -> Arc<NodeState> {
        self.node.status().running().unwrap().serving.clone()
    }

    fn server(&self) -> Arc<Server> {
        self.node.status().running().unwrap().server.clone()
    }

    /// Commits an action, and waits until authentication on this node follows it.
    async fn agree(&self, action: Action) {
        let serving = self.serving();
        serving.propose("test", action).await.unwrap();
        serving.access.update(&serving.meta.published());
    }

    /// Stops the node as SIGTERM does.
    async fn stop(self) {
        self.node.retire().await;
        self.node.shutdown().await.unwrap();
    }
}

fn disk() -> Arc<MemoryDisk> {
    Arc::new(MemoryDisk::new())
}

async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap_or_else(|_| panic!("timed out waiting until {what}"));
}

async fn config_get(client: &mut Client, name: &str) -> String {
    let pair = items(client.call(&format!("CONFIG GET {name}")).await);
    assert_eq!(pair.len(), 2, "{name}");
    text_of(&pair[1])
}

/// Sends CONFIG SET with a value that may contain spaces.
async fn config_set(client: &mut Client, name: &str, value: &str) -> Reply {
    let mut request = BytesMut::new();
    encode_command(&["CONFIG", "SET", name, value], &mut request);
    client.raw(&request).await;
    client.reply().await
}

#[tokio::test]
async fn the_users_port_looks_like_one_redis() {
    let disk = disk();
    let instance = Launch::new(&[]).run(&disk).await;
    let mut client = instance.client();
    assert_eq!(client.call("MSET a 1 b 2").await, Reply::ok());
    assert_eq!(client.call("RENAME a c").await, Reply::ok());
    assert_eq!(items(client.call("MGET b c").await), [bulk("2"), bulk("1")]);
    let info = client.text("INFO").await;
    for line in ["redis_mode:standalone", "cluster_enabled:0", "tcp_port:6379", "maxmemory_policy:noeviction"]
    {
        assert!(info.lines().any(|found| found == line), "{line} in {info}");
    }
    assert!(items(client.call("HELLO 2").await).contains(&bulk("standalone")));
    assert_eq!(client.error("CLUSTER INFO").await, "ERR This instance has cluster support disabled");
    assert_eq!(items(client.call("ROLE").await)[0], bulk("master"));
    instance.stop().await;
}

#[tokio::test]
async fn a_client_that_connects_during_the_start_keeps_its_connection() {
    let disk = disk();
    let instance = Launch::new(&[]).boot(&disk).await.unwrap();
    let mut client = instance.client();
    assert_eq!(client.call("SET a 1").await, Reply::ok());
    eventually("the node is ready", async || instance.node.ready().is_ok()).await;
    assert_eq!(client.call("GET a").await, bulk("1"));
    instance.stop().await;
}

#[tokio::test]
async fn clients_get_loading_until_the_import_has_finished() {
    const LOADING: &str = "LOADING Redis is loading the dataset in memory";
    let disk = disk();
    let mut launch = Launch::new(&["requirepass p"]);
    launch.config.is_loading = true;
    let instance = launch.run(&disk).await;
    let mut client = instance.client();
    assert_eq!(client.error("GET a").await, NOAUTH);
    assert_eq!(client.call("AUTH p").await, Reply::ok());
    client.raw(b"PING\r\nSELECT 0\r\nSET a 2\r\n").await;
    for expected in [Reply::error(LOADING), Reply::ok(), Reply::error(LOADING)] {
        assert_eq!(client.reply().await, expected);
    }
    assert_eq!(client.error(&format!("SET a {}", "x".repeat(1 << 20))).await, LOADING);
    assert_eq!(client.call("MULTI").await, Reply::ok());
    assert_eq!(client.text("SET a 3").await, "QUEUED");
    assert_eq!(client.error("EXEC").await, format!("EXECABORT Transaction discarded because of: {LOADING}"));

    let mut importer = instance.internal_client().await;
    assert_eq!(
        importer.call(&format!("AUTH default {}", instance.internal_token.expose())).await,
        Reply::ok()
    );
    assert_eq!(importer.call("SET a 1 NX").await, Reply::ok());
    assert!(instance.node.ready().is_err());
    instance.node.finish_loading();
    assert!(instance.node.ready().is_ok());
    assert_eq!(client.call("GET a").await, bulk("1"));
    instance.stop().await;
}
