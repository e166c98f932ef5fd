//! The checks that every request passes before it is routed, and the headers that every reply carries.

use super::{
    ConsoleOptions,
    hosts::{Host, HostName},
};
use axum::{
    Router,
    body::{Body, Bytes},
    extract::{Request, State},
    http::{HeaderMap, HeaderValue, Method, StatusCode, header},
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// The largest request body. Bodies are read before the login is checked, so all connections together must stay small.
const MAX_BODY_BYTES: usize = 128 << 10;

/// How long a client may take to send a request's body.
const BODY_TIMEOUT: Duration = Duration::from_secs(20);

/// A handler may set any of these itself, as the assets do with `cache-control`.
const SECURITY_HEADERS: [(&str, &str); 7] = [
    (
        "content-security-policy",
        "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; object-src 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    // With `no-referrer`, browsers would post the console's own forms with `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// The headers that show that a request has come through a proxy.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// Where a request may have come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// Only from this machine.
    Loopback,
    /// From anywhere, directly or through a proxy.
    Network,
}

/// What the guard has found out about a request. It is stored in the request's extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Arrival {
    pub(super) reach: Reach,
    /// Whether the client uses HTTPS, either to the console or to a proxy in front of it.
    pub(super) is_https: bool,
}

/// Why a request is not routed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Rejection {
    #[error("forbidden: the request has no valid Host header")]
    InvalidHost,
    #[error(
        "forbidden: the host name {0} is not allowed; start `predis ops` with --allow-host {0}, list it in a \
         standalone server's console-hosts, or open the console at localhost or an IP address"
    )]
    UnknownHost(HostName),
    #[error("forbidden: cross-origin requests are rejected")]
    CrossOrigin,
    #[error("the request body is larger than {} KiB", MAX_BODY_BYTES >> 10)]
    BodyTooLarge,
    #[error("the request body did not arrive within {} seconds", BODY_TIMEOUT.as_secs())]
    BodyTimeout,
    #[error("the request body is incomplete or malformed")]
    BodyUnreadable,
}

impl IntoResponse for Rejection {
    fn into_response(self) -> Response {
        let status = match self {
            Rejection::InvalidHost | Rejection::UnknownHost(_) | Rejection::CrossOrigin => {
                StatusCode::FORBIDDEN
            }
            Rejection::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Rejection::BodyTimeout => StatusCode::REQUEST_TIMEOUT,
            Rejection::BodyUnreadable => StatusCode::BAD_REQUEST,
        };
        (status, format!("{self}\n")).into_response()
    }
}

/// The rules for requests to one listener.
#[derive(Clone)]
pub(super) struct Guard {
    allowed_hosts: Arc<[HostName]>,
    /// Whether every request counts as coming from the network.
    is_exposed: bool,
    has_tls: bool,
}

impl Guard {
    pub(super) fn new(options: &ConsoleOptions, addr: SocketAddr) -> Guard {
        // An allowed name on a loopback listener means that there is a proxy. A proxy may rewrite `Host` and add no header
        // of its own, so its requests cannot be told from local ones.
        let is_exposed = !addr.ip().to_canonical().is_loopback() || !options.allowed_hosts.is_empty();
        Guard {
            allowed_hosts: options.allowed_hosts.as_slice().into(),
            is_exposed,
            has_tls: options.tls.is_some(),
        }
    }

    /// Puts all routes of `router`, and its fallback, behind this guard.
    pub(super) fn protect(&self, router: Router) -> Router {
        router.layer(middleware::from_fn_with_state(self.clone(), handle))
    }

    fn inspect(&self, method: &Method, headers: &HeaderMap) -> Result<Arrival, Rejection> {
        let host = text(headers, "host").and_then(Host::parse).ok_or(Rejection::InvalidHost)?;
        // Otherwise another site could read the console, by pointing a name of its own at this address (DNS rebinding).
        if let Host::Name(name) = &host
            && !self.allowed_hosts.contains(name)
        {
            return Err(Rejection::UnknownHost(name.clone()));
        }
        if is_cross_origin(method, headers) {
            return Err(Rejection::CrossOrigin);
        }
        let is_proxied = PROXY_HEADERS.iter().any(|name| headers.contains_key(*name));
        let is_local = !self.is_exposed && !is_proxied && host == Host::Loopback;
        let is_https = self.has_tls
            || first_value(headers, "x-forwarded-proto")
                .is_some_and(|scheme| scheme.eq_ignore_ascii_case("https"))
            || text(headers, "origin").is_some_and(|origin| origin.starts_with("https://"));
        Ok(Arrival { reach: if is_local { Reach::Loopback } else { Reach::Network }, is_https })
    }

    async fn admit(&self, request: Request) -> Result<Request, Rejection> {
        let (mut parts, body) = request.into_parts();
        parts.extensions.insert(self.inspect(&parts.method, &parts.headers)?);
        Ok(Request::from_parts(parts, Body::from(read_body(body).await?)))
    }
}

async fn handle(State(guard): State<Guard>, request: Request, next: Next) -> Response {
    let mut response = match guard.admit(request).await {
        Ok(request) => next.run(request).await,
        Err(rejection) => rejection.into_response(),
    };
    for (name, value) in SECURITY_HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}

async fn read_body(body: Body) -> Result<Bytes, Rejection> {
    match tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, MAX_BODY_BYTES).collect()).await {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(Rejection::BodyTooLarge),
        Ok(Err(_)) => Err(Rejection::BodyUnreadable),
        Err(_) => Err(Rejection::BodyTimeout),
    }
}

/// Returns true if a page of another origin has made a browser send this request. A link from elsewhere does not count, and
/// neither does a request from a script, which has none of these headers.
fn is_cross_origin(method: &Method, headers: &HeaderMap) -> bool {
    // The browser's own verdict holds behind any proxy, but it is only sent to HTTPS and loopback origins.
    match text(headers, "sec-fetch-site") {
        Some("same-origin") => return false,
        Some("none") | None => {}
        Some(_) if method.is_safe() => {}
        Some(_) => return true,
    }
    if !headers.contains_key(header::ORIGIN) {
        return false;
    }
    let Some((_, origin)) = text(headers, "origin").and_then(|origin| origin.split_once("://")) else {
        return true;
    };
    // Another origin cannot forge `X-Forwarded-Host`: that needs a CORS preflight, which the console never grants.
    let own_hosts = [text(headers, "host"), first_value(headers, "x-forwarded-host")];
    !own_hosts.into_iter().flatten().any(|host| host.eq_ignore_ascii_case(origin))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Returns the first item of a header to which each proxy appends, which describes the client's own request.
fn first_value<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    text(headers, name)?.split(',').next().map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::routing::{get, post};
    use tower::ServiceExt;

    const LOCAL: (&str, &str) = ("host", "127.0.0.1:8889");
    const NAMED: (&str, &str) = ("host", "console.example");

    fn guard(listen: &str, names: &[&str]) -> Guard {
        let allowed_hosts = names.iter().map(|name| name.parse().unwrap()).collect();
        Guard::new(&ConsoleOptions { allowed_hosts, ..ConsoleOptions::default() }, listen.parse().unwrap())
    }

    fn loopback() -> Guard {
        guard("127.0.0.1:8889", &[])
    }

    fn proxied() -> Guard {
        guard("127.0.0.1:8889", &["console.example"])
    }

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), HeaderValue::from_bytes(value.as_bytes()).unwrap()))
            .collect()
    }

    fn reach(guard: &Guard, pairs: &[(&str, &str)]) -> Result<Reach, Rejection> {
        guard.inspect(&Method::GET, &headers(pairs)).map(|arrival| arrival.reach)
    }

    async fn send(request: axum::http::request::Builder, body: Body) -> Response {
        let router = Router::new()
            .route("/", post(async |body: Bytes| body.len().to_string()))
            .route("/asset", get(async || ([("cache-control", "no-cache")], "")));
        loopback().protect(router).oneshot(request.body(body).unwrap()).await.unwrap()
    }

    #[test]
    fn only_listed_names_are_allowed() {
        let rejection = reach(&loopback(), &[NAMED]).unwrap_err();
        assert!(rejection.to_string().contains("--allow-host console.example"), "{rejection}");
        assert_eq!(reach(&proxied(), &[("host", "Console.Example:8443")]), Ok(Reach::Network));
        for host in ["other.example", "a.console.example", "console.example.other"] {
            assert_eq!(
                reach(&proxied(), &[("host", host)]),
                Err(Rejection::UnknownHost(host.parse().unwrap()))
            );
        }
        assert_eq!(reach(&proxied(), &[]), Err(Rejection::InvalidHost));
        assert!(reach(&loopback(), &[NAMED, ("x-forwarded-host", "localhost")]).is_err());
    }

    #[test]
    fn a_request_is_local_only_if_nothing_suggests_otherwise() {
        assert_eq!(reach(&loopback(), &[LOCAL]), Ok(Reach::Loopback));
        assert_eq!(reach(&guard("[::1]:8889", &[]), &[("host", "localhost:9000")]), Ok(Reach::Loopback));

        assert_eq!(reach(&guard("0.0.0.0:8889", &[]), &[LOCAL]), Ok(Reach::Network));
        assert_eq!(reach(&proxied(), &[LOCAL]), Ok(Reach::Network));
        assert_eq!(reach(&loopback(), &[("host", "192.0.2.1:8889")]), Ok(Reach::Network));
        for name in PROXY_HEADERS {
            assert_eq!(reach(&loopback(), &[LOCAL, (name, "x")]), Ok(Reach::Network), "{name}");
        }
    }

    #[test]
    fn posts_from_the_console_and_from_scripts_pass() {
        let own_origin = ("origin", "https://console.example");
        let cases: [&[(&str, &str)]; 5] = [
            &[LOCAL],
            &[LOCAL, ("origin", "http://127.0.0.1:8889")],
            &[NAMED, own_origin],
            &[LOCAL, own_origin, ("sec-fetch-site", "same-origin")],
            &[LOCAL, own_origin, ("x-forwarded-host", "console.example, inner.example")],
        ];
        for case in cases {
            assert!(proxied().inspect(&Method::POST, &headers(case)).is_ok(), "{case:?}");
        }
    }

    #[test]
    fn posts_from_other_origins_are_rejected() {
        let cases: [&[(&str, &str)]; 8] = [
            &[LOCAL, ("origin", "http://other.example")],
            &[LOCAL, ("origin", "http://127.0.0.1:3000")],
            &[LOCAL, ("origin", "null")],
            &[LOCAL, ("origin", "http://é.example")],
            &[LOCAL, ("sec-fetch-site", "cross-site")],
            &[NAMED, ("origin", "https://console.example:8443")],
            &[NAMED, ("origin", "http://console.example"), ("sec-fetch-site", "same-site")],
            &[NAMED, ("origin", "https://other.example"), ("sec-fetch-site", "none")],
        ];
        for case in cases {
            assert_eq!(
                proxied().inspect(&Method::POST, &headers(case)),
                Err(Rejection::CrossOrigin),
                "{case:?}"
            );
        }
    }

    #[test]
    fn another_site_may_link_to_a_page_but_not_fetch_it() {
        let link = [LOCAL, ("sec-fetch-site", "cross-site")];
        assert_eq!(reach(&loopback(), &link), Ok(Reach::Loopback));
        let fetch = [LOCAL, ("sec-fetch-site", "cross-site"), ("origin", "https://other.example")];
        assert_eq!(reach(&loopback(), &fetch), Err(Rejection::CrossOrigin));
    }

    #[test]
    fn https_is_recognized_behind_a_proxy() {
        let is_https =
            |pairs: &[(&str, &str)]| proxied().inspect(&Method::POST, &headers(pairs)).unwrap().is_https;
        assert!(is_https(&[NAMED, ("x-forwarded-proto", "https")]));
        assert!(is_https(&[NAMED, ("origin", "https://console.example")]));
        assert!(!is_https(&[NAMED, ("origin", "http://console.example"), ("x-forwarded-proto", "http")]));
    }

    #[tokio::test]
    async fn every_reply_has_the_security_headers() {
        let cases = [
            (Request::post("/").header("host", "localhost"), StatusCode::OK),
            (Request::get("/missing").header("host", "localhost"), StatusCode::NOT_FOUND),
            (Request::get("/missing").header("host", "other.example"), StatusCode::FORBIDDEN),
        ];
        for (request, status) in cases {
            let response = send(request, Body::empty()).await;
            assert_eq!(response.status(), status);
            for (name, value) in SECURITY_HEADERS {
                assert_eq!(response.headers()[name], value);
            }
        }
        let asset = send(Request::get("/asset").header("host", "localhost"), Body::empty()).await;
        assert_eq!(asset.headers()["cache-control"], "no-cache");
    }

    #[tokio::test(start_paused = true)]
    async fn bodies_are_limited_in_size_and_time() {
        let status = async |body| send(Request::post("/").header("host", "localhost"), body).await.status();
        assert_eq!(status(Body::from(vec![0; MAX_BODY_BYTES])).await, StatusCode::OK);
        assert_eq!(status(Body::from(vec![0; MAX_BODY_BYTES + 1])).await, StatusCode::PAYLOAD_TOO_LARGE);
        let endless = futures_util::stream::pending::<std::io::Result<Bytes>>();
        assert_eq!(status(Body::from_stream(endless)).await, StatusCode::REQUEST_TIMEOUT);
    }
}
