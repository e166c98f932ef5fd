//! Sends HTTP requests with `reqwest`. Redirects are not followed, so credentials reach no other host.
//!
//! Requests go through the proxy that `HTTPS_PROXY`, `HTTP_PROXY` or `ALL_PROXY` names, unless `NO_PROXY` exempts their host.

use super::{api::Header, error::ExportError, proxy};
use crate::series::UnixSeconds;
use futures_util::future::BoxFuture;
use percent_encoding::percent_decode_str;
use reqwest::{Client, ClientBuilder, Method, Url, header::HeaderMap, redirect};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use std::{
    net::IpAddr,
    path::Path,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

/// Where Debian and Red Hat, and the systems derived from them, keep their CA certificates.
const SYSTEM_CA_FILES: [&str; 2] = ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt"];

/// The rest of a longer response body is ignored.
const MAX_RESPONSE_BYTES: usize = 64 * 1024;

const USER_AGENT: &str = concat!("predis/", env!("CARGO_PKG_VERSION"));

pub(super) struct Request {
    pub(super) headers: Vec<Header>,
    pub(super) body: String,
}

pub(super) struct Response {
    pub(super) status: u16,
    /// The pause that the `Retry-After` header asks for.
    pub(super) retry_after: Option<Duration>,
    pub(super) body: String,
}

impl Response {
    pub(super) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// Posts requests to one URL. Timeouts and retries are up to the caller.
pub(super) trait Transport: Send + Sync {
    fn post(&self, request: Request) -> BoxFuture<'_, Result<Response, ExportError>>;
}

/// A client for one URL.
pub(super) struct Http {
    client: Client,
    /// Has no user or password.
    url: Url,
    /// Made from the user and password that the configured URL had.
    authorization: Option<Header>,
}

impl Http {
    /// Validates the URL and loads the CA certificates, from `ca_file` or else from the system.
    pub(super) fn new(url: &str, has_credentials: bool, ca_file: Option<&Path>) -> Result<Http, ExportError> {
        let mut url = parse_url(url)?;
        let authorization = take_authorization(&mut url);
        let is_plain = url.scheme() == "http";
        if is_plain && !is_loopback(&url) && (has_credentials || authorization.is_some()) {
            return Err(ExportError::InsecureUrl);
        }
        // Plain HTTP needs CA certificates only for a proxy that is reached over TLS, so they may be missing.
        let roots = match load_roots(ca_file) {
            Err(_) if is_plain => RootCertStore::empty(),
            roots => roots?,
        };
        let mut builder = client_builder(roots);
        // Such a request may carry credentials in the clear, so it must stay on this machine.
        if is_plain && is_loopback(&url) {
            builder = builder.no_proxy();
        } else {
            proxy::check_variables(url.scheme(), |name| std::env::var(name).ok())?;
        }
        Ok(Http { client: builder.build()?, url, authorization })
    }

    /// Returns a client for a service that is only reachable from this machine, and therefore never through a proxy.
    pub(super) fn link_local(url: &str) -> Result<Http, ExportError> {
        let mut url = parse_url(url)?;
        let authorization = take_authorization(&mut url);
        Ok(Http { client: client_builder(RootCertStore::empty()).no_proxy().build()?, url, authorization })
    }

    /// Returns true if the URL had a user or password, so that no other `Authorization` header can be sent.
    pub(super) fn has_authorization(&self) -> bool {
        self.authorization.is_some()
    }

    /// Sends a request to another path on the URL's host.
    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        request: Request,
    ) -> Result<Response, ExportError> {
        let mut url = self.url.clone();
        url.set_path(path);
        self.send(method, url, request).await
    }

    async fn send(&self, method: Method, url: Url, request: Request) -> Result<Response, ExportError> {
        let mut headers = HeaderMap::new();
        for header in request.headers.iter().chain(&self.authorization) {
            header.append_to(&mut headers)?;
        }
        // Some servers reject a PUT without a length, which would be left out for an empty body.
        if method != Method::GET {
            headers.insert("content-length", request.body.len().into());
        }
        let response = self.client.request(method, url).headers(headers).body(request.body).send().await?;
        Ok(read_response(response).await)
    }
}

impl Transport for Http {
    fn post(&self, request: Request) -> BoxFuture<'_, Result<Response, ExportError>> {
        Box::pin(self.send(Method::POST, self.url.clone(), request))
    }
}

fn client_builder(roots: RootCertStore) -> ClientBuilder {
    let tls = ClientConfig::builder_with_provider(Arc::new(predis_net::crypto_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring has ciphers for the default versions of TLS")
        .with_root_certificates(roots)
        .with_no_client_auth();
    Client::builder()
        .tls_backend_preconfigured(tls)
        .redirect(redirect::Policy::none())
        .user_agent(USER_AGENT)
        // Many servers close an idle connection after about one poll interval, so reusing it would race with that.
        .pool_max_idle_per_host(0)
}

/// Parses an `http` or `https` URL. No error repeats any part of it.
pub(super) fn parse_url(text: &str) -> Result<Url, ExportError> {
    // The parser would encode or drop white space, and so hide a mistake such as two URLs in one file.
    if text.contains(char::is_whitespace) {
        return Err(ExportError::InvalidUrl("it contains white space".to_owned()));
    }
    let url = Url::parse(text).map_err(|error| ExportError::InvalidUrl(error.to_string()))?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(ExportError::InvalidUrl("it must begin with https:// or http://".to_owned()));
    }
    Ok(url)
}

/// Removes the user and password from a URL, and returns them as a header.
pub(super) fn take_authorization(url: &mut Url) -> Option<Header> {
    if url.username().is_empty() && url.password().is_none() {
        return None;
    }
    let decode = |text: &str| Vec::from_iter(percent_decode_str(text));
    let header = Header::basic_authorization(&decode(url.username()), &decode(url.password().unwrap_or("")));
    url.set_username("").and_then(|()| url.set_password(None)).expect("an HTTP URL has a host");
    Some(header)
}

/// Returns the `Host` header of requests to a URL.
pub(super) fn host_header(url: &Url) -> String {
    let host = url.host_str().unwrap_or_default();
    url.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"))
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default();
    host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

fn load_roots(ca_file: Option<&Path>) -> Result<RootCertStore, ExportError> {
    let system_file = || SYSTEM_CA_FILES.into_iter().map(Path::new).find(|path| path.exists());
    let path = ca_file.or_else(system_file).ok_or(ExportError::NoCaCertificates)?;
    let pem =
        std::fs::read(path).map_err(|error| ExportError::UnreadableFile { path: path.to_owned(), error })?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
    if roots.is_empty() {
        return Err(ExportError::invalid_file(path, "must contain at least one certificate in PEM format"));
    }
    Ok(roots)
}

async fn read_response(mut response: reqwest::Response) -> Response {
    let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
    let retry_after =
        header("retry-after").and_then(|value| retry_after(value, header("date"), crate::now()));
    // The status alone decides whether a batch was delivered, so an unreadable body is not an error.
    let mut body = Vec::new();
    while body.len() < MAX_RESPONSE_BYTES
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend_from_slice(&chunk);
    }
    body.truncate(MAX_RESPONSE_BYTES);
    Response {
        status: response.status().as_u16(),
        retry_after,
        body: String::from_utf8_lossy(&body).into_owned(),
    }
}

/// Reads `Retry-After`, which is a number of seconds or a date. A date is compared with the response's `Date` header if
/// there is one, because the server's clock may differ from ours.
fn retry_after(value: &str, date: Option<&str>, now: UnixSeconds) -> Option<Duration> {
    if let Ok(seconds) = value.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let server_time = date.and_then(|date| httpdate::parse_http_date(date).ok());
    let now = server_time.unwrap_or(UNIX_EPOCH + Duration::from_secs(now as u64));
    Some(httpdate::parse_http_date(value).ok()?.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::{AT, MockServer, file_with};

    fn json_request() -> Request {
        Request { headers: vec![Header::json_content()], body: "{}".to_owned() }
    }

    fn error_of(url: &str, has_credentials: bool) -> String {
        Http::new(url, has_credentials, None).err().expect("the URL is rejected").to_string()
    }

    #[test]
    fn credentials_need_tls_except_on_loopback() {
        for url in ["http://localhost:4318", "http://127.0.0.1", "http://ann:pw@[::1]:80/v1"] {
            assert!(Http::new(url, true, None).is_ok(), "{url}");
        }
        for url in
            ["http://collector.example", "http://localhost.example", "http://localhost@collector.example"]
        {
            assert!(error_of(url, true).starts_with("the URL must use https"), "{url}");
        }
        assert!(error_of("http://ann:pw@collector.example", false).starts_with("the URL must use https"));
        assert!(Http::new("http://collector.example", false, None).is_ok());
    }

    #[test]
    fn an_invalid_url_is_rejected_without_being_repeated() {
        for url in [
            "ftp://secret",
            "secret:1",
            "secret",
            "https://ann:secret@",
            "https://a:secret/",
            "http://a/b secret",
        ] {
            let error = error_of(url, false);
            assert!(error.starts_with("invalid URL: ") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn a_ca_file_without_certificates_is_named() {
        let file = file_with("not a certificate");
        let error = Http::new("https://localhost", false, Some(&file)).err().unwrap().to_string();
        assert_eq!(error, format!("{}: must contain at least one certificate in PEM format", file.display()));
    }

    #[tokio::test]
    async fn a_request_is_posted_and_its_response_is_read() {
        let server = MockServer::start(|_| (429, "slow".to_owned())).await;
        let http = Http::new(&format!("{}/hook?id=1", server.url), false, None).unwrap();
        let response = http.post(json_request()).await.unwrap();
        assert_eq!(response.status, 429);
        assert_eq!(response.retry_after, Some(MockServer::RETRY_AFTER));
        assert_eq!(response.body, "slow");

        let request = &server.requests()[0];
        assert_eq!((&*request.line, &*request.body), ("POST /hook?id=1", "{}"));
        assert_eq!(request.header("content-type"), Some("application/json"));
        assert_eq!(request.header("authorization"), None);
    }

    #[tokio::test]
    async fn a_user_and_password_in_the_url_become_basic_authorization() {
        let server = MockServer::start(|_| (200, String::new())).await;
        let url = server.url.replace("//", "//Aladdin:open%20sesame@");
        Http::new(&url, false, None).unwrap().post(json_request()).await.unwrap();
        let request = &server.requests()[0];
        // This is the example of RFC 7617.
        assert_eq!(request.header("authorization"), Some("Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ=="));
        assert_eq!(request.header("host"), server.url.strip_prefix("http://"));
    }

    #[tokio::test]
    async fn a_redirect_is_not_followed_and_a_long_body_is_cut() {
        let server = MockServer::start(|_| (307, "x".repeat(3 * MAX_RESPONSE_BYTES))).await;
        let response = Http::new(&server.url, false, None).unwrap().post(json_request()).await.unwrap();
        assert_eq!((response.status, response.body.len()), (307, MAX_RESPONSE_BYTES));
        assert_eq!(server.requests().len(), 1);
    }

    #[tokio::test]
    async fn a_connection_error_gives_its_cause_and_not_the_url() {
        // The socket keeps the port, but does not listen.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let url = format!("http://ann:secret@{}/secret", socket.local_addr().unwrap());
        let error =
            Http::new(&url, false, None).unwrap().post(json_request()).await.err().unwrap().to_string();
        assert!(error.contains("refused") && !error.contains("secret"), "{error}");
    }

    #[tokio::test]
    async fn an_unreachable_proxy_is_not_taken_for_the_destination() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        let proxy = reqwest::Proxy::all(format!("http://ann:secret@{address}")).unwrap();
        let http = Http {
            client: client_builder(RootCertStore::empty()).proxy(proxy).build().unwrap(),
            url: parse_url(&format!("https://{address}")).unwrap(),
            authorization: None,
        };
        let error = http.post(json_request()).await.err().unwrap().to_string();
        assert!(
            error.starts_with("cannot connect through the proxy: ") && error.contains("refused"),
            "{error}"
        );
        assert!(!error.contains("secret"), "{error}");
    }

    #[test]
    fn retry_after_is_seconds_or_a_date_on_the_servers_clock() {
        let seconds = |value, date| retry_after(value, date, AT).map(|pause| pause.as_secs());
        assert_eq!(seconds("120", None), Some(120));
        for date in
            ["Tue, 14 Nov 2023 22:14:00 GMT", "Tuesday, 14-Nov-23 22:14:00 GMT", "Tue Nov 14 22:14:00 2023"]
        {
            assert_eq!(seconds(date, None), Some(40), "{date}");
        }
        assert_eq!(seconds("Tue, 14 Nov 2023 20:00:30 GMT", Some("Tue, 14 Nov 2023 20:00:00 GMT")), Some(30));
        assert_eq!(seconds("Tue, 14 Nov 2023 20:00:30 GMT", Some("yesterday")), Some(0));
        for invalid in ["", "-1", "soon"] {
            assert_eq!(seconds(invalid, None), None, "{invalid}");
        }
    }
}
