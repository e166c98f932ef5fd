//! Sends one HTTP POST on a connection of its own. Redirects are not followed, so credentials reach no other host.

use super::{api::Header, error::ExportError};
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::{Uri, body::Incoming};
use hyper_util::rt::TokioIo;
use predis_client::{Connector, Tcp, Tls};
use std::{error::Error, net::IpAddr, path::Path, time::Duration};

/// Where Debian and Red Hat, and the systems derived from them, keep their CA certificates.
const SYSTEM_CA_FILES: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// A longer response body is ignored.
const MAX_RESPONSE_BYTES: usize = 64 * 1024;

pub(super) struct Request {
    pub(super) headers: Vec<Header>,
    pub(super) body: String,
}

pub(super) struct Response {
    pub(super) status: u16,
    /// The `Retry-After` header, if it is a number of seconds.
    pub(super) retry_after: Option<Duration>,
    pub(super) body: String,
}

/// Posts requests to one URL. Timeouts and retries are up to the caller.
pub(super) trait Transport: Send + Sync {
    fn post(&self, request: Request) -> BoxFuture<'_, Result<Response, ExportError>>;
}

/// HTTP/1.1, with or without TLS.
pub(super) struct Http {
    uri: Uri,
    /// `HOST:PORT`.
    addr: String,
    tls: Option<Tls>,
}

impl Http {
    /// Validates the URL and loads the CA certificates, from `ca_file` or else from the system.
    pub(super) fn new(url: &str, has_credentials: bool, ca_file: Option<&Path>) -> Result<Http, ExportError> {
        let uri: Uri = url.parse()?;
        let host = uri.host().unwrap_or_default();
        let tls = match uri.scheme_str() {
            Some("https") => Some(load_tls(ca_file)?),
            Some("http") if is_loopback(host) || !has_credentials => None,
            _ => return Err(ExportError::InsecureUrl),
        };
        let default_port = if tls.is_some() { 443 } else { 80 };
        let addr = format!("{host}:{}", uri.port_u16().unwrap_or(default_port));
        Ok(Http { uri, addr, tls })
    }

    async fn exchange(&self, request: Request) -> Result<Response, Box<dyn Error + Send + Sync>> {
        let path = self.uri.path_and_query().map_or("/", |path| path.as_str());
        let mut builder = hyper::Request::post(path).header("host", host_header(&self.uri));
        for header in request.headers {
            builder = builder.header(header.name, header.value);
        }
        let request = builder.body(request.body)?;

        let mut stream = Tcp.connect(&self.addr).await?;
        if let Some(tls) = &self.tls {
            stream = tls.resp(&self.addr, stream).await?;
        }
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
        // The connection makes progress only while it is polled, and ends when `sender` is dropped.
        let response = async move { Ok(read_response(sender.send_request(request).await?).await) };
        let (response, _closed) = tokio::join!(response, connection);
        response
    }
}

impl Transport for Http {
    fn post(&self, request: Request) -> BoxFuture<'_, Result<Response, ExportError>> {
        Box::pin(async move { self.exchange(request).await.map_err(ExportError::Connection) })
    }
}

/// Returns the `Host` header of requests to a URI.
pub(super) fn host_header(uri: &Uri) -> &str {
    uri.authority().map_or("", |authority| authority.as_str())
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn load_tls(ca_file: Option<&Path>) -> Result<Tls, ExportError> {
    let system_file = || SYSTEM_CA_FILES.into_iter().map(Path::new).find(|path| path.exists());
    let file = ca_file.or_else(system_file).ok_or(ExportError::NoCaCertificates)?;
    Ok(Tls::read(file, None)?)
}

async fn read_response(response: hyper::Response<Incoming>) -> Response {
    let (head, body) = response.into_parts();
    let retry_after_s = head.headers.get("retry-after").and_then(|value| value.to_str().ok()?.parse().ok());
    // The status alone decides whether a batch was delivered, so an unreadable body is not an error.
    let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await;
    let body = body.map(|body| body.to_bytes()).unwrap_or_default();
    Response {
        status: head.status.as_u16(),
        retry_after: retry_after_s.map(Duration::from_secs),
        body: String::from_utf8_lossy(&body).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::TcpListener,
    };

    #[test]
    fn credentials_need_tls_except_on_loopback() {
        for url in ["http://localhost:4318", "http://127.0.0.1", "http://[::1]:80/v1"] {
            assert!(Http::new(url, true, None).is_ok(), "{url}");
        }
        for url in ["http://collector.example", "http://localhost.example", "ftp://localhost", "localhost:1"]
        {
            assert!(matches!(Http::new(url, true, None), Err(ExportError::InsecureUrl)), "{url}");
        }
        assert_eq!(Http::new("http://collector.example", false, None).unwrap().addr, "collector.example:80");
    }

    #[tokio::test]
    async fn a_request_is_posted_and_its_response_is_read() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut received = Vec::new();
            while !received.ends_with(b"{}") {
                received.push(stream.read_u8().await.unwrap());
            }
            let reply = b"HTTP/1.1 429 -\r\nretry-after: 7\r\ncontent-length: 4\r\n\r\nslow";
            stream.write_all(reply).await.unwrap();
            String::from_utf8(received).unwrap()
        };
        let http = Http::new(&format!("http://{addr}/hook?id=1"), false, None).unwrap();
        let request = Request { headers: vec![Header::json_content()], body: "{}".to_owned() };
        let (received, response) = tokio::join!(server, http.post(request));

        let head = format!("POST /hook?id=1 HTTP/1.1\r\nhost: {addr}\r\ncontent-type: application/json\r\n");
        assert_eq!(received, format!("{head}content-length: 2\r\n\r\n{{}}"));
        let response = response.unwrap();
        assert_eq!(response.status, 429);
        assert_eq!(response.retry_after, Some(Duration::from_secs(7)));
        assert_eq!(response.body, "slow");
    }
}
