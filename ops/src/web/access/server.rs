//! The HTTP server: accepts connections, terminates TLS, and disconnects slow clients.

use super::{ConsoleTls, stall::StallTimeout};
use axum::Router;
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use std::{io, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;

/// The size of a connection's buffers, which also limits the headers of a request.
const BUFFER_BYTES: usize = 64 << 10;

/// The pause after `accept` has failed, which usually means that the process has no file descriptors left.
const ACCEPT_BACKOFF: Duration = Duration::from_secs(1);

/// The first byte of a TLS connection.
const TLS_HANDSHAKE: u8 = 0x16;

const USE_HTTPS: &str = "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
                         this console uses TLS: open it with https://\n";

/// What clients may hold of the server.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// Further clients wait in the listener's backlog. A browser opens up to six connections.
    max_connections: usize,
    /// How long a client may take for the TLS handshake, for the headers of its next request, or to accept more of a reply.
    client_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { max_connections: 256, client_timeout: Duration::from_secs(20) }
    }
}

/// Serves `router` until the future is dropped.
pub(super) async fn serve(router: Router, listener: TcpListener, tls: Option<&ConsoleTls>, limits: Limits) {
    let mut renewal = JoinSet::new();
    if let Some(tls) = tls {
        renewal.spawn(tls.clone().keep_renewed());
    }
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < limits.max_connections => match accepted {
                Ok((stream, _)) => {
                    let acceptor = tls.map(ConsoleTls::acceptor);
                    connections.spawn(serve_connection(stream, acceptor, router.clone(), limits.client_timeout));
                }
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    tracing::warn!(%error, "the console cannot accept a connection");
                    sleep(ACCEPT_BACKOFF).await;
                }
            },
        }
    }
}

/// Serves one client. Its errors concern only that client, so they are not logged.
async fn serve_connection(
    mut stream: TcpStream,
    acceptor: Option<TlsAcceptor>,
    router: Router,
    limit: Duration,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let Some(acceptor) = acceptor else {
        return serve_http(StallTimeout::new(stream, limit), router, limit).await;
    };
    let mut first_byte = [0];
    timeout(limit, stream.peek(&mut first_byte)).await??;
    if first_byte != [TLS_HANDSHAKE] {
        return timeout(limit, reject_plain_http(&mut stream)).await?;
    }
    let stream = timeout(limit, acceptor.accept(StallTimeout::new(stream, limit))).await??;
    serve_http(stream, router, limit).await
}

async fn reject_plain_http(stream: &mut TcpStream) -> io::Result<()> {
    stream.write_all(USE_HTTPS.as_bytes()).await?;
    stream.shutdown().await?;
    // Closing a socket with unread data resets the connection, and the client would lose the reply.
    tokio::io::copy(stream, &mut tokio::io::sink()).await.map(drop)
}

async fn serve_http(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    router: Router,
    limit: Duration,
) -> io::Result<()> {
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limit)
        .max_buf_size(BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router));
    connection.await.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::web::access::ConsoleTlsError;
    use axum::routing::get;
    use rustls::{ClientConfig, RootCertStore};
    use rustls_pki_types::CertificateDer;
    use std::{fs, net::SocketAddr, path::Path, sync::Arc};
    use tokio::io::AsyncReadExt;
    use tokio_rustls::TlsConnector;

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";

    /// A server that gives up on a client quickly, and serves one at a time.
    const IMPATIENT: Limits = Limits { max_connections: 1, client_timeout: Duration::from_millis(300) };

    async fn start(tls: Option<ConsoleTls>, limits: Limits) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let router = Router::new().route("/", get(async || "hello"));
        tokio::spawn(async move { serve(router, listener, tls.as_ref(), limits).await });
        addr
    }

    async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<String> {
        stream.write_all(REQUEST).await?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply).await.map(|_| reply)
    }

    /// Writes a new self-signed certificate and its key into `folder`.
    fn issue(folder: &Path) -> CertificateDer<'static> {
        let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        fs::write(folder.join("crt"), issued.cert.pem()).unwrap();
        fs::write(folder.join("key"), issued.signing_key.serialize_pem()).unwrap();
        issued.cert.der().clone()
    }

    fn load(folder: &Path) -> Result<ConsoleTls, ConsoleTlsError> {
        ConsoleTls::load(&folder.join("crt"), &folder.join("key"))
    }

    async fn get_over_tls(addr: SocketAddr, trusted: &CertificateDer<'static>) -> io::Result<String> {
        let mut roots = RootCertStore::empty();
        roots.add(trusted.clone()).unwrap();
        let config = ClientConfig::builder_with_provider(Arc::new(predis_net::crypto_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let stream = TcpStream::connect(addr).await?;
        exchange(TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), stream).await?)
            .await
    }

    #[tokio::test]
    async fn a_renewed_certificate_is_served_once_its_key_matches() {
        let folder = tempfile::tempdir().unwrap();
        let old = issue(folder.path());
        let old_key = fs::read(folder.path().join("key")).unwrap();
        let tls = load(folder.path()).unwrap();
        let addr = start(Some(tls.clone()), Limits::default()).await;
        assert!(!tls.renew().unwrap());

        issue(folder.path());
        fs::write(folder.path().join("key"), old_key).unwrap();
        assert!(matches!(tls.renew(), Err(ConsoleTlsError::Unusable { .. })));
        assert!(get_over_tls(addr, &old).await.unwrap().ends_with("hello"));

        let new = issue(folder.path());
        tls.renew().unwrap();
        assert!(get_over_tls(addr, &new).await.unwrap().ends_with("hello"));
        assert!(get_over_tls(addr, &old).await.is_err());
    }

    #[test]
    fn unusable_files_are_named() {
        let folder = tempfile::tempdir().unwrap();
        assert!(
            matches!(load(folder.path()), Err(ConsoleTlsError::Unreadable { path, .. }) if path.ends_with("crt"))
        );
        issue(folder.path());
        fs::write(folder.path().join("key"), "no key").unwrap();
        assert!(matches!(load(folder.path()), Err(ConsoleTlsError::NoKey(path)) if path.ends_with("key")));
        fs::write(folder.path().join("crt"), "").unwrap();
        assert!(
            matches!(load(folder.path()), Err(ConsoleTlsError::NoCertificate(path)) if path.ends_with("crt"))
        );
    }

    #[tokio::test]
    async fn plain_http_to_a_tls_port_gets_an_explanation() {
        let folder = tempfile::tempdir().unwrap();
        issue(folder.path());
        let addr = start(Some(load(folder.path()).unwrap()), Limits::default()).await;
        let reply = exchange(TcpStream::connect(addr).await.unwrap()).await.unwrap();
        assert!(reply.starts_with("HTTP/1.1 400") && reply.contains("https://"), "{reply}");
    }

    #[tokio::test]
    async fn a_client_that_never_finishes_its_request_makes_way() {
        let addr = start(None, IMPATIENT).await;
        let mut slow = TcpStream::connect(addr).await.unwrap();
        slow.write_all(b"GET / HTTP/1.1\r\nhost: local").await.unwrap();
        assert!(exchange(TcpStream::connect(addr).await.unwrap()).await.unwrap().ends_with("hello"));
        assert_eq!(slow.read(&mut [0]).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn a_client_that_never_finishes_its_handshake_is_disconnected() {
        let folder = tempfile::tempdir().unwrap();
        issue(folder.path());
        let addr = start(Some(load(folder.path()).unwrap()), IMPATIENT).await;
        for beginning in [&[][..], &[TLS_HANDSHAKE]] {
            let mut slow = TcpStream::connect(addr).await.unwrap();
            slow.write_all(beginning).await.unwrap();
            assert_eq!(slow.read(&mut [0]).await.unwrap(), 0);
        }
    }
}
