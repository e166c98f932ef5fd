//! Tests which clients the listener accepts, and that handshakes run concurrently.

use super::{
    listener::{HANDSHAKE_TIMEOUT, MAX_HANDSHAKES},
    *,
};
use futures_util::FutureExt;
use predis_io::Peer;
use std::time::Duration;

static TLS12_ONLY: [&SupportedProtocolVersion; 1] = [&rustls::version::TLS12];
static TLS13_ONLY: [&SupportedProtocolVersion; 1] = [&rustls::version::TLS13];

/// Connects `client`, asserts that the connection works, and returns how the listener identified the peer.
async fn expect_accepted(listener: &mut Box<dyn Listener>, dialer: &Dialer, client: Client) -> Peer {
    let connecting = dialer.connect();
    let (accepted, connected) = tokio::join!(listener.accept(), client.connect(connecting));
    let mut incoming = accepted.unwrap();
    ping_pong(&mut incoming.stream, &mut connected.unwrap()).await;
    incoming.peer
}

/// Connects `client`, asserts that it is denied, and returns the recorded reason.
async fn expect_denied(fixture: &Fixture, client: Client) -> String {
    let (mut listener, dialer) = fixture.port(Port::Resp);
    let attempt = dialer.connect();
    let client = async {
        // In TLS 1.3, a client learns that its certificate was rejected only on its first read.
        let Ok(mut stream) = client.connect(attempt).await else { return };
        let read = stream.read(&mut [0; 1]).await;
        assert!(!matches!(read, Ok(1..)), "{read:?}");
    };
    tokio::select! {
        biased;
        _ = listener.accept() => panic!("accepted"),
        () = client => {}
    }
    fixture.denial_reason()
}

#[tokio::test]
async fn the_certificate_identifies_the_peer() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let (mut listener, dialer) = fixture.port(Port::Resp);
    for (presented, expected) in [
        (None, Peer::Unverified),
        (Some(fixture.issue(Kind::Client)), Peer::Client),
        (Some(fixture.issue(Kind::Member)), Peer::Member),
    ] {
        for versions in [&TLS12_ONLY, &TLS13_ONLY] {
            let client = Client { versions, ..Client::new(&fixture.authority, presented.clone()) };
            assert_eq!(expect_accepted(&mut listener, &dialer, client).await, expected);
        }
    }
    assert_eq!(fixture.count("resp", "completed"), 6);
    assert_eq!(fixture.access.denials(), []);
}

#[tokio::test]
async fn a_client_without_a_required_certificate_is_denied() {
    let fixture = Fixture::new(ClientCertificates::Required);
    let (mut listener, dialer) = fixture.port(Port::Resp);
    let client = Client::new(&fixture.authority, Some(fixture.issue(Kind::Client)));
    assert_eq!(expect_accepted(&mut listener, &dialer, client).await, Peer::Client);
    let message = expect_denied(&fixture, Client::new(&fixture.authority, None)).await;
    assert!(message.contains("presented no certificate"), "{message}");
    assert_eq!((fixture.count("resp", "completed"), fixture.count("resp", "refused")), (1, 1));
}

#[tokio::test]
async fn an_invalid_certificate_is_denied_even_if_none_is_required() {
    let yesterday = NOW_S - DAY_S;
    let tomorrow = NOW_S + DAY_S;
    let other = Authority::new();
    type Make<'a> = &'a dyn Fn(&Fixture) -> Issued;
    let cases: [(Make<'_>, &str); 5] = [
        (&|_| other.issue(Kind::Client, ALWAYS), "is not signed by this cluster's CA"),
        (&|_| other.issue(Kind::Member, ALWAYS), "is not signed by this cluster's CA"),
        (&|fixture| fixture.authority.issue(Kind::Client, 0..yesterday - DAY_S), "expired 2 days ago"),
        (
            &|fixture| fixture.authority.issue(Kind::Client, tomorrow..tomorrow + DAY_S),
            "is not valid for another 24 h",
        ),
        (&|fixture| fixture.issue(Kind::Server), "is not valid for this purpose"),
    ];
    for (make, expected) in cases {
        let fixture = Fixture::new(ClientCertificates::Optional);
        let message = expect_denied(&fixture, Client::new(&fixture.authority, Some(make(&fixture)))).await;
        assert!(message.contains(expected), "{message}");
        assert_eq!((fixture.count("resp", "completed"), fixture.count("resp", "refused")), (0, 1));
    }
}

#[tokio::test]
async fn expiry_is_checked_against_the_nodes_clock() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let (mut listener, dialer) = fixture.port(Port::Resp);
    let issued = fixture.authority.issue(Kind::Client, NOW_S - DAY_S..NOW_S + DAY_S);
    let client = || Client::new(&fixture.authority, Some(issued.clone()));
    assert_eq!(expect_accepted(&mut listener, &dialer, client()).await, Peer::Client);
    fixture.clock.advance_ms((DAY_S + 60) * 1000);
    let message = expect_denied(&fixture, client()).await;
    assert!(message.contains("expired 60 s ago"), "{message}");
}

#[tokio::test]
async fn a_client_that_does_not_trust_the_node_is_counted_without_a_denial() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let (mut listener, dialer) = fixture.port(Port::Metrics);
    let attempt = dialer.connect();
    let client = Client::new(&Authority::new(), None);
    tokio::select! {
        _ = listener.accept() => panic!("accepted"),
        connected = client.connect(attempt) => assert!(connected.is_err()),
    }
    tokio::select! {
        biased;
        _ = listener.accept() => panic!("accepted"),
        () = tokio::task::yield_now() => {}
    }
    assert_eq!(fixture.count("metrics", "rejected"), 1);
    assert_eq!(fixture.access.denials(), []);
}

#[tokio::test]
async fn plaintext_gets_a_tls_alert() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let (mut listener, dialer) = fixture.port(Port::Resp);
    let mut plain = dialer.connect();
    let exchange = async {
        plain.write_all(b"*1\r\n$4\r\nPING\r\n").await.unwrap();
        let mut message = Vec::new();
        plain.read_to_end(&mut message).await.unwrap();
        message
    };
    tokio::select! {
        _ = listener.accept() => panic!("accepted"),
        message = exchange => assert_eq!(message[0], 21, "an alert record: {message:?}"),
    }
    assert_eq!(fixture.count("resp", "protocol"), 1);
}

#[tokio::test]
async fn each_port_negotiates_only_its_own_alpn_protocol() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    for (port, offered, expected) in [
        (Port::Grpc, "h2", Some("h2")),
        (Port::Metrics, "http/1.1", Some("http/1.1")),
        (Port::Resp, "h2", None),
    ] {
        let (mut listener, dialer) = fixture.port(port);
        let client = Client { alpn: vec![offered.into()], ..Client::new(&fixture.authority, None) };
        let attempt = dialer.connect();
        let (_accepted, connected) = tokio::join!(listener.accept(), client.connect(attempt));
        let negotiated = connected.unwrap().get_ref().1.alpn_protocol().map(<[u8]>::to_vec);
        assert_eq!(negotiated.as_deref(), expected.map(str::as_bytes));
    }
    let (mut listener, dialer) = fixture.port(Port::Grpc);
    let client = Client { alpn: vec!["http/1.1".into()], ..Client::new(&fixture.authority, None) };
    let attempt = dialer.connect();
    tokio::select! {
        _ = listener.accept() => panic!("accepted"),
        connected = client.connect(attempt) => assert!(connected.is_err()),
    }
}

#[tokio::test(start_paused = true)]
async fn silent_clients_time_out_and_delay_others_only_at_the_limit() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let (mut listener, dialer) = fixture.port(Port::Resp);
    let mut silent: Vec<_> = (0..MAX_HANDSHAKES - 1).map(|_| dialer.connect()).collect();
    let started = tokio::time::Instant::now();
    expect_accepted(&mut listener, &dialer, Client::new(&fixture.authority, None)).await;
    assert_eq!(started.elapsed(), Duration::ZERO, "one more handshake is allowed");

    // At the limit of concurrent handshakes, a new client waits until the silent ones time out.
    silent.push(dialer.connect());
    expect_accepted(&mut listener, &dialer, Client::new(&fixture.authority, None)).await;
    assert_eq!(started.elapsed(), HANDSHAKE_TIMEOUT);
    assert_eq!(fixture.count("resp", "timed_out"), MAX_HANDSHAKES as u64);
    for stream in &mut silent {
        assert_eq!(stream.read(&mut [0; 1]).await.unwrap(), 0, "closed");
    }
}

#[tokio::test]
async fn accept_is_cancel_safe() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let (mut listener, dialer) = fixture.port(Port::Resp);
    let client = Client::new(&fixture.authority, None);
    let mut connecting = Box::pin(client.connect(dialer.connect_with_buffer(64)));
    let mut drops = 0;
    let mut connected = None;
    let mut incoming = loop {
        // The client advances as far as the pipe's buffer allows. Then an `accept` future is polled once and dropped.
        if connected.is_none() {
            connected = (&mut connecting).now_or_never();
        }
        if let Some(accepted) = listener.accept().now_or_never() {
            break accepted.unwrap();
        }
        drops += 1;
        tokio::task::yield_now().await;
    };
    assert!(drops > 10, "the handshake takes more than a few polls: {drops}");
    let connected = match connected {
        Some(connected) => connected,
        None => connecting.await,
    };
    ping_pong(&mut incoming.stream, &mut connected.unwrap()).await;
}

#[tokio::test]
async fn an_accept_error_is_propagated() {
    let fixture = Fixture::new(ClientCertificates::Optional);
    let (mut listener, dialer) = fixture.port(Port::Resp);
    assert_eq!(listener.local_addr().unwrap(), addr(1));
    drop(dialer);
    assert_eq!(listener.accept().await.err().unwrap().kind(), io::ErrorKind::ConnectionAborted);
}
