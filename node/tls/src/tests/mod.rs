//! Tests TLS handshakes over in-memory pipes, with valid and invalid certificates and a manual clock.

mod authority;
mod files;
mod handshakes;
mod members;
mod reload;
mod renewal;
mod user_port;

use super::*;
use authority::{ALWAYS, Authority, Issued, Kind};
use predis_io::{Incoming, Pending};
use predis_types::ManualClock;
use rustls::{
    ClientConfig, RootCertStore, SupportedProtocolVersion,
    client::Resumption,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject},
};
use std::{io, net::SocketAddr};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    sync::mpsc,
};

/// The initial time of the manual clock, in seconds since the Unix epoch.
const NOW_S: u64 = 1_800_000_000;
const DAY_S: u64 = 86_400;

/// A listener that accepts the connections that a [`Dialer`] opens.
struct ChannelListener(mpsc::UnboundedReceiver<Incoming>);

impl Listener for ChannelListener {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(addr(1))
    }

    fn accept(&mut self) -> Pending<'_, io::Result<Incoming>> {
        Box::pin(async { self.0.recv().await.ok_or_else(|| io::ErrorKind::ConnectionAborted.into()) })
    }
}

fn addr(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

/// A node's TLS state, with its CA and the directory of its certificate files.
struct Fixture {
    directory: tempfile::TempDir,
    authority: Authority,
    clock: Arc<ManualClock>,
    access: Arc<Access>,
    tls: Arc<Tls>,
}

impl Fixture {
    fn new(clients: ClientCertificates) -> Fixture {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::new();
        std::fs::write(directory.path().join("ca.crt"), authority.pem()).unwrap();
        authority.issue(Kind::Member, ALWAYS).write(directory.path(), "node");
        let clock = Arc::new(ManualClock::new(NOW_S * 1000));
        let access = Arc::new(Access::new(clock.clone(), false));
        let tls = Tls::load(config(&directory, clients), clock.clone(), access.clone()).unwrap();
        Fixture { directory, authority, clock, access, tls }
    }

    /// Returns a TLS listener for `port`, and a dialer that connects to it.
    fn port(&self, port: Port) -> (Box<dyn Listener>, Dialer) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (self.tls.listener(port, Box::new(ChannelListener(receiver))), Dialer(sender))
    }

    fn issue(&self, kind: Kind) -> Issued {
        self.authority.issue(kind, ALWAYS)
    }

    /// Returns how many handshakes on `port` ended with `result`.
    fn count(&self, port: &str, result: &str) -> u64 {
        let counts = self.tls.handshakes().counts();
        counts.iter().find(|(p, r, _)| (*p, *r) == (port, result)).map_or(0, |(_, _, count)| *count)
    }

    /// Asserts that exactly one denial has been recorded, and returns its reason.
    fn denial_reason(&self) -> String {
        let denials = self.access.denials();
        let [entry] = denials.as_slice() else { panic!("{denials:?}") };
        assert_eq!(entry.denial.reason, predis_access::DenialReason::Certificate);
        assert_eq!(entry.denial.context, "resp");
        assert!(entry.denial.client.starts_with("127.0.0.1:"), "{entry:?}");
        entry.denial.object.clone()
    }
}

fn config(directory: &tempfile::TempDir, clients: ClientCertificates) -> TlsConfig {
    let path = |name| directory.path().join(name);
    TlsConfig { authority: path("ca.crt"), certificate: path("node.crt"), key: path("node.key"), clients }
}

/// Opens in-memory connections to a [`ChannelListener`].
struct Dialer(mpsc::UnboundedSender<Incoming>);

impl Dialer {
    /// Opens a connection and returns the client's end.
    fn connect(&self) -> DuplexStream {
        self.connect_with_buffer(64 * 1024)
    }

    /// Like `connect`, but the pipe buffers at most `bytes` in each direction.
    fn connect_with_buffer(&self, bytes: usize) -> DuplexStream {
        let (client, server) = tokio::io::duplex(bytes);
        self.0.send(Incoming::plain(Box::new(server), addr(2))).unwrap();
        client
    }
}

/// A TLS client, with the CA that it trusts and the certificate that it presents.
struct Client {
    trusted: String,
    presented: Option<Issued>,
    versions: &'static [&'static SupportedProtocolVersion],
    alpn: Vec<Vec<u8>>,
}

type ClientStream = tokio_rustls::client::TlsStream<DuplexStream>;

impl Client {
    fn new(authority: &Authority, presented: Option<Issued>) -> Client {
        Client { trusted: authority.pem(), presented, versions: rustls::ALL_VERSIONS, alpn: Vec::new() }
    }

    /// Runs the handshake, and expects a server certificate for `127.0.0.1`.
    async fn connect(&self, stream: DuplexStream) -> io::Result<ClientStream> {
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.trusted.as_bytes()).unwrap()).unwrap();
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(NOW_S * 1000));
        let builder = ClientConfig::builder_with_details(
            Arc::new(predis_net::crypto_provider()),
            Arc::new(time::NodeTime(clock)),
        );
        let builder = builder.with_protocol_versions(self.versions).unwrap().with_root_certificates(roots);
        let mut config = match &self.presented {
            None => builder.with_no_client_auth(),
            Some(Issued { certificate, key }) => builder
                .with_client_auth_cert(
                    vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()],
                    PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap(),
                )
                .unwrap(),
        };
        config.alpn_protocols = self.alpn.clone();
        config.resumption = Resumption::disabled();
        let name = ServerName::try_from("127.0.0.1").unwrap();
        tokio_rustls::TlsConnector::from(Arc::new(config)).connect(name, stream).await
    }
}

/// Asserts that data passes through the connection in both directions.
async fn ping_pong(server: &mut (impl predis_io::Stream + ?Sized), client: &mut ClientStream) {
    let mut received = [0; 4];
    client.write_all(b"ping").await.unwrap();
    client.flush().await.unwrap();
    server.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"ping");
    server.write_all(b"pong").await.unwrap();
    server.flush().await.unwrap();
    client.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"pong");
}
