//! Tests reloading certificates while connections are open.

use super::{files::reload_error, *};
use std::fs;

impl Fixture {
    /// Connects as a client that trusts the given CA. Returns both ends, and the certificate that the node presented.
    async fn connect_trusting(&self, trusted: &Authority) -> (Incoming, ClientStream, Vec<u8>) {
        let (mut listener, dialer) = self.port(Port::Resp);
        let client = Client::new(trusted, None);
        let attempt = dialer.connect();
        let (accepted, connected) = tokio::join!(listener.accept(), client.connect(attempt));
        let incoming = accepted.unwrap();
        let stream = connected.unwrap();
        let certificate = stream.get_ref().1.peer_certificates().unwrap()[0].to_vec();
        (incoming, stream, certificate)
    }
}

#[tokio::test]
async fn a_reload_affects_only_new_connections() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let (mut server, mut client, old) = fixture.connect_trusting(&fixture.authority).await;
    fixture
        .authority
        .issue(Kind::Member, ALWAYS.start..NOW_S + DAY_S)
        .write(fixture.directory.path(), "node");
    assert_eq!(fixture.connect_trusting(&fixture.authority).await.2, old, "unchanged until the reload");
    assert_eq!(fixture.tls.expires_at_s(), 4_000_000_000);
    fixture.tls.reload().unwrap();
    assert_ne!(fixture.connect_trusting(&fixture.authority).await.2, old);
    assert_eq!(fixture.tls.expires_at_s(), (NOW_S + DAY_S) as i64);
    ping_pong(&mut server.stream, &mut client).await;
}

#[tokio::test]
async fn a_broken_file_keeps_the_old_certificate() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let (.., old) = fixture.connect_trusting(&fixture.authority).await;
    for name in ["node.key", "node.crt", "ca.crt"] {
        fs::write(fixture.directory.path().join(name), "-----BEGIN").unwrap();
        assert!(reload_error(&fixture).contains(name));
        assert_eq!(fixture.connect_trusting(&fixture.authority).await.2, old);
    }
    // The reload also fails if only one of the certificate and the key has been replaced so far.
    fs::write(fixture.directory.path().join("ca.crt"), fixture.authority.pem()).unwrap();
    let next = fixture.issue(Kind::Member);
    next.write(fixture.directory.path(), "node");
    fs::write(fixture.directory.path().join("node.crt"), fixture.issue(Kind::Member).certificate).unwrap();
    assert!(reload_error(&fixture).contains("do not match"));
    assert_eq!(fixture.connect_trusting(&fixture.authority).await.2, old);
    next.write(fixture.directory.path(), "node");
    fixture.tls.reload().unwrap();
    assert_ne!(fixture.connect_trusting(&fixture.authority).await.2, old);
}

#[tokio::test]
async fn the_ca_can_be_rotated() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let next = Authority::new();
    let ca = fixture.directory.path().join("ca.crt");
    fs::write(&ca, format!("{}{}", fixture.authority.pem(), next.pem())).unwrap();
    fixture.tls.reload().unwrap();
    next.issue(Kind::Member, ALWAYS).write(fixture.directory.path(), "node");
    fixture.tls.reload().unwrap();
    fixture.connect_trusting(&next).await;
    fs::write(&ca, next.pem()).unwrap();
    fixture.tls.reload().unwrap();
    fixture.connect_trusting(&next).await;
    // Certificates that the old CA has signed are now rejected.
    fixture.issue(Kind::Member).write(fixture.directory.path(), "node");
    assert!(reload_error(&fixture).contains("is not signed by this cluster's CA"));
}
