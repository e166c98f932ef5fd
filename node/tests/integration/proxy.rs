//! The proxy endpoint of a cluster of two nodes, over real sockets: pipelines, WAIT and INFO.

use predis_io::RespClient;
use predis_meta::TenantPlacement;
use predis_node::{BootstrapConfig, Node, NodeConfig, Profile, Start, boot, system};
use predis_resp::Reply;
use predis_types::{PartitionCount, Rng, SplitMix64};
use std::{path::Path, time::Duration};
use tokio::net::TcpStream;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a free loopback address. A connection in TIME_WAIT keeps the system from giving its port to another test.
pub(crate) fn reserved_address() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let _client = std::net::TcpStream::connect(address).unwrap();
    drop(listener.accept().unwrap());
    address.to_string()
}

/// A node and the address of its proxy endpoint.
pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) proxy: String,
}

impl Member {
    pub(crate) async fn start(directory: &Path, name: &str, region: &str, start: Start) -> Member {
        let any = || "127.0.0.1:0".to_owned();
        let proxy = reserved_address();
        let config = NodeConfig {
            name: name.to_owned(),
            commit: None,
            listen: any(),
            proxy_listen: Some(proxy.clone()),
            grpc: any(),
            metrics: any(),
            advertise: Default::default(),
            group: predis_node::config::DEFAULT_GROUP.to_owned(),
            zone: String::new(),
            region: region.to_owned(),
            weight: 100,
            memory_bytes: None,
            host_memory_bytes: None,
            tls: None,
            start,
            max_clients: 100,
            timeout_s: 0,
            query_buffer_bytes: predis_node::config::DEFAULT_QUERY_BUFFER_BYTES,
            client_memory_limit: predis_node::config::ClientMemoryLimit::Automatic,
            exposed: false,
            profile: Profile::lan(),
            access: Default::default(),
            standalone: None,
        };
        let node = boot(config, system::open(&directory.join(name)).unwrap()).await.unwrap();
        until(|| node.ready().is_ok()).await;
        Member { node, proxy }
    }

    /// Returns true if this node has half of the primaries, and every partition has its replica in sync.
    pub(crate) fn is_settled(&self) -> bool {
        let Some(running) = self.node.status().running() else { return false };
        let topology = running.serving.topology.load();
        let own =
            topology.owners.iter().filter(|owner| owner.primary == Some(running.serving.node())).count();
        2 * own == topology.owners.len() && topology.owners.iter().all(|owner| owner.replicas.len() == 1)
    }

    /// Returns the number of commands that this node's proxy has forwarded.
    pub(crate) fn forwarded(&self) -> u64 {
        self.node.status().running().unwrap().server.stats().forwarded()
    }

    /// Returns the number of socket reads on this node that returned data.
    fn reads(&self) -> u64 {
        self.node.status().running().unwrap().server.stats().reads()
    }
}

pub(crate) async fn until(condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting).await.unwrap();
}

pub(crate) async fn two_nodes(directory: &Path, placement: TenantPlacement) -> [Member; 2] {
    let bootstrap = BootstrapConfig {
        partitions: PartitionCount::new(4).unwrap(),
        placement,
        ..BootstrapConfig::default()
    };
    let first = Member::start(directory, "first", "", Start::Bootstrap(bootstrap)).await;
    let second =
        Member::start(directory, "second", "", Start::Join(vec![first.node.addresses().grpc.clone()])).await;
    until(|| first.is_settled() && second.is_settled()).await;
    [first, second]
}

pub(crate) struct Client(RespClient<TcpStream>);

impl Client {
    pub(crate) async fn connect(addr: &str) -> Client {
        Client(RespClient::new(TcpStream::connect(addr).await.unwrap()))
    }

    /// Sends commands in one write, and returns their replies.
    pub(crate) async fn pipeline(&mut self, lines: &[&str]) -> Vec<Reply> {
        let commands: Vec<Vec<_>> = lines.iter().map(|line| line.split(' ').collect()).collect();
        self.0.send(&commands).await.unwrap();
        let mut replies = Vec::new();
        for _ in lines {
            replies.push(tokio::time::timeout(TIMEOUT, self.0.reply()).await.unwrap().unwrap());
        }
        replies
    }

    pub(crate) async fn call(&mut self, line: &str) -> Reply {
        self.pipeline(&[line]).await.remove(0)
    }

    /// Returns the values of some fields of INFO.
    pub(crate) async fn info<const N: usize>(&mut self, names: [&str; N]) -> [String; N] {
        let Reply::Bulk(text) = self.call("INFO").await else { panic!("INFO replies with a string") };
        let text = String::from_utf8_lossy(&text);
        names.map(|name| {
            let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
            value.unwrap_or_else(|| panic!("no {name} in {text}")).to_owned()
        })
    }
}

/// Makes the node's partitions unavailable to other nodes' proxies, without failing the node.
pub(crate) async fn pause(member: &Member) {
    let reply = Client::connect(&member.node.addresses().resp).await.call("CLIENT PAUSE 60000").await;
    assert_eq!(reply, Reply::ok());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sharded_tenant_sees_one_server() {
    let directory = tempfile::tempdir().unwrap();
    let members = two_nodes(directory.path(), TenantPlacement::Spread).await;
    let mut client = Client::connect(&members[0].proxy).await;

    // Each of these keys is in another partition. No partition has two replicas, so a WAIT for two that covers a write can only
    // end at its timeout, whereas one without writes ends at once.
    let timeout = Duration::from_millis(30);
    let mut writes = vec!["FLUSHALL".to_owned(), "MSET b 1 c 1 d 1 a 1".to_owned()];
    for key in ["b", "c", "d", "a"] {
        writes.push(format!("SET {key} 1 EX 1000"));
        writes.push(format!("EVAL redis.call('rpush',KEYS[1],1,2) 1 {{{key}}}list"));
        writes.push(format!("BLPOP {{{key}}}list 1"));
        writes.push(format!("MULTI;INCR {key};EXEC"));
    }
    for write in &writes {
        let replies = client.pipeline(&write.split(';').collect::<Vec<_>>()).await;
        assert!(!replies.iter().any(Reply::is_error), "{write}: {replies:?}");
        let started = tokio::time::Instant::now();
        client.call(&format!("WAIT 2 {}", timeout.as_millis())).await;
        assert!(started.elapsed() >= timeout, "WAIT does not cover {write}");
        assert_eq!(client.call("WAIT 1 0").await, Reply::Integer(1), "{write}");
    }
    assert_eq!(client.call("WAIT 2 0").await, Reply::Integer(1), "nothing is pending");

    client.pipeline(&["SELECT 2", "MSET a 1 b 1 c 1", "EXPIRE a 1000", "EXPIRE b 1000"]).await;
    for member in &members {
        let mut client = Client::connect(&member.proxy).await;
        let [first, third, missing] = client.info(["db0", "db2", "keyspace_missing_partitions"]).await;
        assert_eq!(client.call("DBSIZE").await, Reply::Integer(8));
        assert!(first.starts_with("keys=8,expires=4,avg_ttl=9"), "{first}");
        assert!(third.starts_with("keys=3,expires=2,"), "{third}");
        assert_eq!(missing, "0");
    }

    pause(&members[1]).await;
    let [keys, missing] = client.info(["db0", "keyspace_missing_partitions"]).await;
    assert!(keys.starts_with("keys=4,") && missing == "2", "{keys}, {missing} partitions missing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_colocated_tenant_sees_the_same_server_on_every_node() {
    let directory = tempfile::tempdir().unwrap();
    let mut members = two_nodes(directory.path(), TenantPlacement::Colocated).await;
    Client::connect(&members[0].proxy).await.call("GET missing").await;
    if members[0].forwarded() > 0 {
        members.reverse();
    }
    let [primary, replica] = &members;

    let script = "EVAL return(redis.call('incr','n')) 0";
    let mut client = Client::connect(&replica.proxy).await;
    for lines in [["INCR n"; 100].to_vec(), ["INCR n", script].repeat(50)] {
        // The first pipeline opens the connection between the nodes.
        client.pipeline(&lines).await;
        client.call("DEL n").await;
        let reads_before = primary.reads();
        assert_eq!(client.pipeline(&lines).await, (1..=100).map(Reply::Integer).collect::<Vec<_>>());
        let reads = primary.reads() - reads_before;
        assert!(reads < 10, "the primary needed {reads} reads for one pipeline");
    }
    assert_eq!(client.call("WAIT 1 0").await, Reply::Integer(1));

    let mut local = Client::connect(&primary.proxy).await;
    let replies =
        local.pipeline(&["GET n", "PING", "MULTI", "INCR n", "EXEC", script, "GET n", "WAIT 1 0"]).await;
    assert_eq!(replies[6..], [Reply::bulk("102"), Reply::Integer(1)]);
    assert_eq!(primary.forwarded(), 0);

    let fields = ["keyspace_hits", "keyspace_misses", "db0", "used_memory", "expired_keys", "evicted_keys"];
    let on_primary = local.info(fields).await;
    assert_eq!(on_primary[..3], ["2", "1", "keys=1,expires=0,avg_ttl=0"]);
    assert_eq!(client.info(fields).await, on_primary);
    assert_eq!(client.call("CONFIG RESETSTAT").await, Reply::ok());
    assert_eq!(client.info(["keyspace_hits"]).await, ["0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mixed_pipelines_get_the_replies_of_one_server() {
    let directory = tempfile::tempdir().unwrap();
    let members = two_nodes(directory.path(), TenantPlacement::Spread).await;
    let mut client = Client::connect(&members[0].proxy).await;
    // Each key is in another partition. The large values are sent without a copy, and two of them end a local batch.
    let keys = ["a", "b", "c", "d"];
    let large = keys.map(|key| key.repeat(600_000));
    for (key, value) in keys.iter().zip(&large) {
        assert_eq!(client.call(&format!("SET {{{key}}}large {value}")).await, Reply::ok());
    }
    let mut counters = [0; 4];
    let mut wrong_types = 0;
    let mut rng = SplitMix64::new(1);
    for _ in 0..200 {
        let mut lines = Vec::new();
        let mut expected = Vec::new();
        for _ in 0..=rng.below(8) {
            let index = rng.below(4) as usize;
            let key = keys[index];
            match rng.below(5) {
                0 => {
                    lines.push(format!("GET {{{key}}}large"));
                    expected.push(Reply::Bulk(large[index].clone().into()));
                }
                1 => {
                    wrong_types += 1;
                    lines.push(format!("LPOP {{{key}}}large"));
                    expected.push(Reply::error(
                        "WRONGTYPE Operation against a key holding the wrong kind of value",
                    ));
                }
                _ => {
                    counters[index] += 1;
                    lines.push(format!("INCR {key}"));
                    expected.push(Reply::Integer(counters[index]));
                }
            }
        }
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        assert!(client.pipeline(&lines).await == expected, "{lines:?}");
    }
    assert_eq!(client.info(["errorstat_WRONGTYPE"]).await, [format!("count={wrong_types}")]);
}
