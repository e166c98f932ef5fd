//! Tests of three nodes with mutual TLS over real sockets: they serve, reject invalid certificates, and survive a CA rotation.

#[allow(dead_code, reason = "shared with the tests beside the code")]
#[path = "../../tls/src/tests/authority.rs"]
mod authority;

use authority::{ALWAYS, Authority, Issued, Kind};
use predis_io::{BoxedStream, Connector, Pending, RespClient};
use predis_node::{
    BootstrapConfig, Node, NodeConfig, Profile, Start, boot, system,
    tls::{ClientCertificates, TlsConfig},
};
use predis_proto::{
    admin::{StatusRequest, cluster_client::ClusterClient},
    node::{RenewRequest, node_client::NodeClient},
    raft::{Envelope, raft_client::RaftClient},
};
use predis_raft::{CallError, Channels};
use predis_resp::Reply;
use predis_types::PartitionCount;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
};
use std::{fs, io, path::Path, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tonic::Code;

/// The timeout for each step, which allows for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A TLS client with a trusted CA and an optional certificate.
#[derive(Clone)]
struct Client(Arc<ClientConfig>);

impl Client {
    fn new(ca: &Authority, presented: Option<Issued>) -> Client {
        let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate(&ca.pem())).unwrap();
        let builder = ClientConfig::builder_with_provider(Arc::new(predis_net::crypto_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        Client(Arc::new(match presented {
            None => builder.with_no_client_auth(),
            Some(issued) => {
                let key = PrivateKeyDer::from_pem_slice(issued.key.as_bytes()).unwrap();
                builder.with_client_auth_cert(vec![certificate(&issued.certificate)], key).unwrap()
            }
        }))
    }

    async fn open(&self, addr: &str) -> io::Result<impl predis_io::Stream + use<>> {
        let stream = TcpStream::connect(addr).await?;
        let name = ServerName::try_from("127.0.0.1").unwrap();
        tokio_rustls::TlsConnector::from(self.0.clone()).connect(name, stream).await
    }

    /// Sends bytes and reads until the other side closes.
    async fn request(&self, addr: &str, bytes: &str) -> io::Result<String> {
        let exchange = async {
            let mut stream = self.open(addr).await?;
            stream.write_all(bytes.as_bytes()).await?;
            stream.flush().await?;
            let mut reply = Vec::new();
            stream.read_to_end(&mut reply).await?;
            Ok(String::from_utf8(reply).unwrap())
        };
        tokio::time::timeout(TIMEOUT, exchange).await.unwrap()
    }
}

impl Connector for Client {
    fn connect(&self, addr: &str) -> Pending<'static, io::Result<BoxedStream>> {
        let client = self.clone();
        let addr = addr.to_owned();
        Box::pin(async move { Ok(Box::new(client.open(&addr).await?) as BoxedStream) })
    }
}

fn config(directory: &Path, number: usize, start: Start) -> NodeConfig {
    let any = || "127.0.0.1:0".to_owned();
    let path = |name: &str| directory.join(name);
    NodeConfig {
        name: format!("node-{number}"),
        commit: None,
        listen: any(),
        proxy_listen: None,
        grpc: any(),
        metrics: any(),
        advertise: Default::default(),
        group: predis_node::config::DEFAULT_GROUP.to_owned(),
        zone: String::new(),
        region: String::new(),
        weight: 100,
        memory_bytes: None,
        host_memory_bytes: None,
        tls: Some(TlsConfig {
            authority: path("ca.crt"),
            certificate: path(&format!("node-{number}.crt")),
            key: path(&format!("node-{number}.key")),
            clients: ClientCertificates::Required,
        }),
        start,
        max_clients: 100,
        timeout_s: 0,
        query_buffer_bytes: predis_node::config::DEFAULT_QUERY_BUFFER_BYTES,
        client_memory_limit: predis_node::config::ClientMemoryLimit::Automatic,
        exposed: false,
        access: Default::default(),
        standalone: None,
        profile: Profile::lan(),
    }
}

async fn start(directory: &Path, number: usize, start: Start) -> Node {
    let io = system::open(&directory.join(format!("data-{number}"))).unwrap();
    boot(config(directory, number, start), io).await.unwrap()
}

/// Waits until every node is ready, and sees `members` members as up.
async fn ready(nodes: &[Node], members: usize) {
    let polling = async {
        while !nodes.iter().all(|node| {
            let state = node.meta().published().state;
            node.ready().is_ok() && state.nodes().values().filter(|member| member.is_up()).count() == members
        }) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, polling).await.unwrap();
}

/// Starts a cluster of three nodes, and waits until it is ready.
async fn cluster(directory: &Path, ca: &Authority) -> Vec<Node> {
    fs::write(directory.join("ca.crt"), ca.pem()).unwrap();
    for number in 1..=3 {
        ca.issue(Kind::Member, ALWAYS).write(directory, &format!("node-{number}"));
    }
    let partitions = PartitionCount::new(16).unwrap();
    let bootstrap = BootstrapConfig { partitions, ..BootstrapConfig::default() };
    let mut nodes = vec![start(directory, 1, Start::Bootstrap(bootstrap)).await];
    let seed = vec![nodes[0].addresses().grpc.clone()];
    for number in 2..=3 {
        nodes.push(start(directory, number, Start::Join(seed.clone())).await);
    }
    ready(&nodes, 3).await;
    nodes
}

/// Sends a write to every node until exactly one accepts it. Retries are needed because the partition may be moving, or a lease
/// may lapse.
async fn wait_for_write(nodes: &[Node], client: &Client) {
    let serving = async {
        loop {
            let mut accepted = 0;
            for node in nodes {
                let reply =
                    client.request(&node.addresses().resp, "SET key value\r\nQUIT\r\n").await.unwrap();
                accepted += usize::from(reply.starts_with("+OK"));
            }
            if accepted == 1 {
                return;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, serving).await.unwrap();
}

async fn metrics(node: &Node, client: &Client) -> String {
    let request = "GET /metrics HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    client.request(&node.addresses().metrics, request).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn mutual_tls_admits_only_valid_certificates() {
    let directory = tempfile::tempdir().unwrap();
    let ca = Authority::new();
    let nodes = cluster(directory.path(), &ca).await;
    let client = Client::new(&ca, Some(ca.issue(Kind::Client, ALWAYS)));
    wait_for_write(&nodes, &client).await;
    let ready = "GET /readyz HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
    let reply = client.request(&nodes[2].addresses().metrics, ready).await.unwrap();
    assert!(reply.starts_with("HTTP/1.1 200"), "{reply}");

    let past = 0..1_600_000_000;
    for (presented, trusted) in [
        (None, &ca),
        (Some(Authority::new().issue(Kind::Client, ALWAYS)), &ca),
        (Some(ca.issue(Kind::Client, past)), &ca),
        (Some(ca.issue(Kind::Client, ALWAYS)), &Authority::new()),
    ] {
        let untrusted = Client::new(trusted, presented);
        for addr in [&nodes[0].addresses().resp, &nodes[0].addresses().grpc, &nodes[0].addresses().metrics] {
            assert!(untrusted.request(addr, "PING\r\n").await.is_err(), "{addr}");
        }
    }
    let page = metrics(&nodes[0], &client).await;
    for (port, result, count) in [("resp", "refused", 3), ("grpc", "rejected", 1), ("metrics", "refused", 3)]
    {
        let line = format!("predis_tls_handshakes_total{{port=\"{port}\",result=\"{result}\"}} {count}\n");
        assert!(page.contains(&line), "{line}{page}");
    }
    for node in nodes {
        node.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn client_certificates_cannot_call_member_rpcs() {
    let directory = tempfile::tempdir().unwrap();
    let ca = Authority::new();
    let nodes = cluster(directory.path(), &ca).await;
    let addr = nodes[0].addresses().grpc.clone();
    let call = |kind| Channels::new(Arc::new(Client::new(&ca, Some(ca.issue(kind, ALWAYS)))));
    let code = |called: Result<(), CallError>| match called {
        Ok(()) => Code::Ok,
        Err(CallError::Failed { status, .. }) => status.code(),
        Err(error) => panic!("{error}"),
    };
    let client = call(Kind::Client);
    let member = call(Kind::Member);
    let status = client.call(&addr, TIMEOUT, |channel| async move {
        ClusterClient::new(channel).status(StatusRequest { stale: true, copying: false }).await
    });
    assert_eq!(status.await.unwrap().nodes.len(), 3);

    // A member certificate passes authorization, and the call then fails because it is addressed to another node or cluster.
    for (channels, expected) in [(&client, Code::PermissionDenied), (&member, Code::FailedPrecondition)] {
        let vote = channels.call(&addr, TIMEOUT, |channel| async move {
            RaftClient::new(channel).vote(Envelope { to: 99, ..Envelope::default() }).await
        });
        assert_eq!(code(vote.await.map(|_| ())), expected);
        let renewal = channels.call(&addr, TIMEOUT, |channel| async move {
            let request = RenewRequest { cluster: "none".to_owned(), ..RenewRequest::default() };
            NodeClient::new(channel).renew(request).await
        });
        assert_eq!(code(renewal.await.map(|_| ())), expected);
    }
    for node in nodes {
        node.shutdown().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ca_can_be_rotated_while_the_cluster_runs() {
    let directory = tempfile::tempdir().unwrap();
    let old = Authority::new();
    let new = Authority::new();
    let mut nodes = cluster(directory.path(), &old).await;
    let old_client = Client::new(&old, Some(old.issue(Kind::Client, ALWAYS)));
    let mut open = RespClient::new(old_client.open(&nodes[0].addresses().resp).await.unwrap());
    let reload = |nodes: &[Node]| nodes.iter().for_each(|node| node.reload_certificates().unwrap());

    let ca = directory.path().join("ca.crt");
    fs::write(&ca, format!("{}{}", old.pem(), new.pem())).unwrap();
    reload(&nodes);
    wait_for_write(&nodes, &old_client).await;
    for number in 1..=3 {
        new.issue(Kind::Member, ALWAYS).write(directory.path(), &format!("node-{number}"));
    }
    reload(&nodes);
    let new_client = Client::new(&new, Some(new.issue(Kind::Client, ALWAYS)));
    wait_for_write(&nodes, &new_client).await;
    fs::write(&ca, new.pem()).unwrap();
    reload(&nodes);
    wait_for_write(&nodes, &new_client).await;

    // Existing connections keep working, but a client of the old CA can no longer connect.
    assert_eq!(open.call(&["PING"]).await.unwrap(), Reply::simple("PONG"));
    assert!(old_client.request(&nodes[0].addresses().resp, "PING\r\n").await.is_err());

    // A half-written file is an error, and changes nothing.
    fs::write(directory.path().join("node-1.crt"), "-----BEGIN CERT").unwrap();
    assert!(nodes[0].reload_certificates().unwrap_err().to_string().contains("node-1.crt"));
    wait_for_write(&nodes, &new_client).await;

    // A new member can join with a certificate from the new CA.
    new.issue(Kind::Member, ALWAYS).write(directory.path(), "node-4");
    let seed = vec![nodes[1].addresses().grpc.clone()];
    nodes.push(start(directory.path(), 4, Start::Join(seed)).await);
    ready(&nodes, 4).await;
    wait_for_write(&nodes, &new_client).await;
    let page = metrics(&nodes[3], &new_client).await;
    assert!(page.contains("predis_tls_handshakes_total{port=\"members\",result=\"completed\"}"), "{page}");
    for node in nodes {
        node.shutdown().await.unwrap();
    }
}
