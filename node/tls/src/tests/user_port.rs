//! Tests `tls-port` in standalone mode.

use super::{renewal::next_poll, *};
use predis_settings::{TlsAuthClients, TlsSettings};
use std::os::unix::fs::PermissionsExt;

/// Writes the files of a server that is not a member, with a key that everyone can read.
fn settings(
    directory: &tempfile::TempDir,
    authority: &Authority,
    auth_clients: TlsAuthClients,
) -> TlsSettings {
    let path = |name| directory.path().join(name);
    std::fs::write(path("ca.crt"), authority.pem()).unwrap();
    authority.issue(Kind::Server, ALWAYS).write(directory.path(), "redis");
    std::fs::set_permissions(path("redis.key"), std::fs::Permissions::from_mode(0o644)).unwrap();
    TlsSettings {
        cert_file: Some(path("redis.crt")),
        key_file: Some(path("redis.key")),
        ca_cert_file: Some(path("ca.crt")),
        auth_clients,
        ..TlsSettings::default()
    }
}

fn load(settings: &TlsSettings) -> Result<UserTls, TlsError> {
    UserTls::load(settings, Arc::new(ManualClock::new(NOW_S * 1000)))
}

/// Returns true if the client completes a handshake and can then talk to the server.
async fn is_admitted(tls: &Arc<UserTls>, client: &Client) -> bool {
    let (sender, receiver) = mpsc::unbounded_channel();
    let dialer = Dialer(sender);
    let mut listener = tls.listener(Box::new(ChannelListener(receiver)));
    let serve = async {
        let mut stream = listener.accept().await.unwrap().stream;
        stream.write_all(b"+").await.unwrap();
        stream.flush().await.unwrap();
        std::future::pending().await
    };
    let request = async { client.connect(dialer.connect()).await?.read_u8().await };
    tokio::select! {
        () = serve => false,
        read = request => read.is_ok(),
    }
}

#[tokio::test]
async fn tls_auth_clients_decides_who_needs_a_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let clients = [
        None,
        Some(authority.issue(Kind::Client, ALWAYS)),
        Some(Authority::new().issue(Kind::Client, ALWAYS)),
    ]
    .map(|certificate| Client::new(&authority, certificate));
    for (auth_clients, expected) in [
        (TlsAuthClients::Yes, [false, true, false]),
        (TlsAuthClients::Optional, [true, true, false]),
        (TlsAuthClients::No, [true, true, true]),
    ] {
        let tls = Arc::new(load(&settings(&directory, &authority, auth_clients)).unwrap());
        for (index, client) in clients.iter().enumerate() {
            assert_eq!(is_admitted(&tls, client).await, expected[index], "{auth_clients:?}, client {index}");
        }
    }
}

#[tokio::test]
async fn new_files_replace_the_certificate() {
    let directory = tempfile::tempdir().unwrap();
    let old = Authority::new();
    let new = Authority::new();
    let tls = Arc::new(load(&settings(&directory, &old, TlsAuthClients::No)).unwrap());
    let client = Client::new(&new, None);
    assert!(!is_admitted(&tls, &client).await);
    tls.replace_with(&load(&settings(&directory, &new, TlsAuthClients::No)).unwrap());
    assert!(is_admitted(&tls, &client).await);
}

#[tokio::test(start_paused = true)]
async fn only_a_valid_certificate_replaces_the_one_in_use() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let tls = Arc::new(load(&settings(&directory, &authority, TlsAuthClients::No)).unwrap());
    let client = Client::new(&authority, None);
    assert!(is_admitted(&tls, &client).await);
    let mismatched =
        Issued { key: authority.issue(Kind::Server, ALWAYS).key, ..authority.issue(Kind::Server, ALWAYS) };
    for invalid in [
        authority.issue(Kind::Server, ALWAYS.start..NOW_S - 1),
        authority.issue(Kind::Server, NOW_S + 1..NOW_S + DAY_S),
        Authority::new().issue(Kind::Server, ALWAYS),
        mismatched,
    ] {
        invalid.write(directory.path(), "redis");
        next_poll().await;
        assert!(tls.is_reload_failing());
        assert!(is_admitted(&tls, &client).await);
    }
    authority.issue(Kind::Server, ALWAYS.start..NOW_S + DAY_S).write(directory.path(), "redis");
    next_poll().await;
    assert_eq!((tls.expires_at_s(), tls.is_reload_failing()), ((NOW_S + DAY_S) as i64, false));
}

#[tokio::test(start_paused = true)]
async fn the_files_that_config_set_names_are_followed_and_need_not_be_from_the_clients_ca() {
    let first = tempfile::tempdir().unwrap();
    let second = tempfile::tempdir().unwrap();
    let public = Authority::new();
    let tls = Arc::new(load(&settings(&first, &Authority::new(), TlsAuthClients::No)).unwrap());
    let moved = settings(&second, &Authority::new(), TlsAuthClients::No);
    public.issue(Kind::Server, ALWAYS).write(second.path(), "redis");
    tls.replace_with(&load(&moved).unwrap());
    assert!(is_admitted(&tls, &Client::new(&public, None)).await);
    public.issue(Kind::Server, ALWAYS.start..NOW_S + DAY_S).write(second.path(), "redis");
    next_poll().await;
    assert_eq!(tls.expires_at_s(), (NOW_S + DAY_S) as i64);
}

#[test]
fn an_error_names_the_directive() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let valid = settings(&directory, &authority, TlsAuthClients::Yes);
    authority.issue(Kind::Server, ALWAYS).write(directory.path(), "other");
    let path = |name| Some(directory.path().join(name));
    for (settings, directive, problem) in [
        (
            TlsSettings { ca_cert_file: None, ..valid.clone() },
            "tls-ca-cert-file",
            "unless tls-auth-clients is no",
        ),
        (TlsSettings { cert_file: path("missing"), ..valid.clone() }, "tls-cert-file", "cannot be read"),
        (
            TlsSettings { key_file: path("other.key"), ..valid.clone() },
            "tls-key-file",
            "must be the private key of",
        ),
    ] {
        let error = load(&settings).err().unwrap().to_string();
        assert!(error.starts_with(directive) && error.contains(problem), "{error}");
    }
    assert!(load(&TlsSettings { ca_cert_file: None, auth_clients: TlsAuthClients::No, ..valid }).is_ok());
}
