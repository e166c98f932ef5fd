//! Tests mutual TLS between cluster members.

use super::*;
use predis_io::Peer;
use rustls::ServerConfig;
use std::sync::Mutex;

/// A connector that ignores the address and returns its pipe, at most once.
struct PipeConnector(Mutex<Option<DuplexStream>>);

impl Connector for PipeConnector {
    fn connect(&self, _: &str) -> Pending<'static, io::Result<predis_io::BoxedStream>> {
        let stream = self.0.lock().unwrap().take();
        Box::pin(async {
            stream.map(|s| Box::new(s) as _).ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
        })
    }
}

impl Fixture {
    /// Connects the node to a server with the certificate `presented`. Returns the node's error message on failure.
    async fn connect_to_server(&self, presented: Issued) -> Result<(), String> {
        let (client, server) = tokio::io::duplex(64 * 1024);
        let connector = self.tls.connector(Arc::new(PipeConnector(Mutex::new(Some(client)))));
        let config = ServerConfig::builder_with_provider(Arc::new(predis_net::crypto_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![CertificateDer::from_pem_slice(presented.certificate.as_bytes()).unwrap()],
                PrivateKeyDer::from_pem_slice(presented.key.as_bytes()).unwrap(),
            )
            .unwrap();
        let accepting = tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(server);
        let (connected, accepted) = tokio::join!(connector.connect("10.0.0.9:7379"), accepting);
        let mut connected = connected.map_err(|error| error.to_string())?;
        let mut accepted = accepted.unwrap();
        accepted.write_all(b"x").await.unwrap();
        accepted.flush().await.unwrap();
        assert_eq!(connected.read_u8().await.unwrap(), b'x');
        Ok(())
    }
}

#[tokio::test]
async fn members_authenticate_each_other_at_any_address() {
    let fixture = Fixture::new(ClientCertificates::Required);
    let (mut listener, dialer) = fixture.port(Port::Grpc);
    let connector = fixture.tls.connector(Arc::new(PipeConnector(Mutex::new(Some(dialer.connect())))));
    let (accepted, connected) = tokio::join!(listener.accept(), connector.connect("node-7.example:7379"));
    let mut connected = connected.unwrap();
    let mut incoming = accepted.unwrap();
    assert_eq!(incoming.peer, Peer::Member);
    connected.write_all(b"x").await.unwrap();
    connected.flush().await.unwrap();
    assert_eq!(incoming.stream.read_u8().await.unwrap(), b'x');
    incoming.stream.write_all(b"y").await.unwrap();
    incoming.stream.flush().await.unwrap();
    assert_eq!(connected.read_u8().await.unwrap(), b'y');
    assert_eq!((fixture.count("grpc", "completed"), fixture.count("members", "completed")), (1, 1));
}

#[tokio::test]
async fn a_server_without_a_valid_member_certificate_is_rejected() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    assert_eq!(fixture.connect_to_server(fixture.issue(Kind::Member)).await, Ok(()));
    for (presented, expected) in [
        (fixture.issue(Kind::Server), "is not a member certificate"),
        (Authority::new().issue(Kind::Member, ALWAYS), "is not signed by this cluster's CA"),
        (fixture.authority.issue(Kind::Member, 0..NOW_S - 3 * DAY_S), "expired 3 days ago"),
    ] {
        let message = fixture.connect_to_server(presented).await.unwrap_err();
        assert!(message.contains("TLS") && message.contains(expected), "{message}");
    }
    assert_eq!((fixture.count("members", "completed"), fixture.count("members", "refused")), (1, 3));
}

#[tokio::test]
async fn a_rejection_by_the_peer_is_counted_on_the_first_read() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let other = Fixture::new(ClientCertificates::Optional);
    // This node trusts the other node's CA, but not the other way round.
    let both = format!("{}{}", fixture.authority.pem(), other.authority.pem());
    std::fs::write(fixture.directory.path().join("ca.crt"), both).unwrap();
    fixture.tls.reload().unwrap();
    let (mut listener, dialer) = other.port(Port::Grpc);
    let connector = fixture.tls.connector(Arc::new(PipeConnector(Mutex::new(Some(dialer.connect())))));
    let attempt = async {
        let mut stream = connector.connect("10.0.0.9:7379").await.unwrap();
        stream.read_u8().await.unwrap_err()
    };
    tokio::select! {
        _ = listener.accept() => panic!("accepted"),
        _ = attempt => {}
    }
    assert_eq!((fixture.count("members", "rejected"), fixture.count("members", "completed")), (1, 0));
    assert_eq!(other.count("grpc", "refused"), 1);
}

#[tokio::test]
async fn a_failed_connect_is_not_counted_as_a_handshake() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let connector = fixture.tls.connector(Arc::new(PipeConnector(Mutex::new(None))));
    let error = connector.connect("10.0.0.9:7379").await.err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    assert_eq!(fixture.tls.handshakes().counts(), []);
}
