//! The console: pages, and the same as JSON. Each request is judged by the cluster, by the viewer's own token.

mod chart;
mod views;

use crate::{roi, snapshot::answer, watch::Ops};
use axum::{
    Router,
    extract::State,
    http::{HeaderMap, Method, StatusCode, Uri},
    response::{Html, IntoResponse, Redirect, Response},
};
use minijinja::Environment;
use predis_client::AdminChannel;
use predis_proto::admin::{
    InsightsRequest, ListAuditRequest, SampledKey, audit_client::AuditClient, cluster_client::ClusterClient,
};
use predis_types::{Secret, TokenDigest, lock};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Mutex},
};
use tonic::{Code, Status};

const HEADERS: [(&str, &str); 3] = [
    (
        "content-security-policy",
        "default-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
];

/// So many sessions are kept, each for so many seconds.
const SESSIONS: usize = 256;
const SESSION: f64 = 12.0 * 3600.0;

/// Whom the cluster has let in lately, and so still sees what is known while no node answers.
struct Session {
    id: TokenDigest,
    token: Option<Secret>,
    since: f64,
}

struct Console {
    ops: Arc<Ops>,
    pages: Environment<'static>,
    sessions: Mutex<VecDeque<Session>>,
    /// How its cookie begins: browsers do not keep those of two ports apart.
    cookie: String,
}

pub(crate) async fn serve(ops: Arc<Ops>, listener: tokio::net::TcpListener) {
    let mut pages = Environment::new();
    for (name, text) in [
        ("frame.html", include_str!("../../pages/frame.html")),
        ("cluster.html", include_str!("../../pages/cluster.html")),
        ("roi.html", include_str!("../../pages/roi.html")),
        ("login.html", include_str!("../../pages/login.html")),
    ] {
        pages.add_template(name, text).expect("the pages are sound");
    }
    pages.add_filter("short", |value: Option<f64>| value.map_or("missing".to_owned(), crate::short));
    pages.add_filter("utc", |at: f64| crate::utc(at, "%m-%d %T"));
    let handle =
        async |State(console): State<Arc<Console>>,
               method: Method,
               uri: Uri,
               headers: HeaderMap,
               body: String| (HEADERS, console.handle(&method, &uri, &headers, &body).await);
    let routes = Router::new().fallback(handle).with_state(Arc::new(Console {
        ops,
        pages,
        sessions: Mutex::default(),
        cookie: format!("predis_session_{}=", listener.local_addr().map_or(0, |addr| addr.port())),
    }));
    if let Err(error) = axum::serve(listener, routes).await {
        tracing::error!(%error, "the console's HTTP server stopped");
    }
}

/// Another site must neither post here nor, by a name that it points at loopback, read.
fn is_foreign(host: &str, origin: Option<&str>) -> bool {
    let name =
        host.trim_end_matches(char::is_numeric).strip_suffix(':').unwrap_or(host).trim_matches(['[', ']']);
    name != "localhost" && name.parse::<std::net::IpAddr>().is_err()
        || origin.is_some_and(|origin| origin.split("://").nth(1) != Some(host))
}

impl Console {
    async fn handle(&self, method: &Method, uri: &Uri, headers: &HeaderMap, body: &str) -> Response {
        let header = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let host = header("host").unwrap_or_default();
        if is_foreign(host, header("origin")) {
            return (
                StatusCode::FORBIDDEN,
                "forbidden: open the console at localhost or an IP address; cross-origin requests \
                 are rejected\n",
            )
                .into_response();
        }
        let form: BTreeMap<String, String> = form_urlencoded::parse(body.as_bytes()).into_owned().collect();
        let cookie =
            header("cookie").and_then(|all| all.split("; ").find_map(|one| one.strip_prefix(&self.cookie)));
        let bearer = header("authorization").and_then(|value| value.strip_prefix("Bearer "));
        let (id, is_api) = (
            TokenDigest::of(bearer.or(cookie).unwrap_or_default().as_bytes()),
            uri.path().starts_with("/api/"),
        );
        match (method.as_str(), uri.path()) {
            ("GET", "/style.css") => {
                return ([("content-type", "text/css")], include_str!("../../pages/style.css"))
                    .into_response();
            }
            ("GET", "/fresh.js") => {
                return ([("content-type", "text/javascript")], include_str!("../../pages/fresh.js"))
                    .into_response();
            }
            ("GET", "/favicon.ico") => return StatusCode::NO_CONTENT.into_response(),
            ("POST", "/login") => {
                return self.log_in(Secret::new(form.get("token").map_or("", |token| token.trim()))).await;
            }
            ("POST", "/logout") => {
                lock(&self.sessions).retain(|session| !session.id.matches(&id));
                return Redirect::to("/").into_response();
            }
            ("GET", "/" | "/roi" | "/api/cluster" | "/api/roi" | "/api/series") | ("POST", "/roi") => {}
            _ => {
                return (
                    StatusCode::NOT_FOUND,
                    "not found; the available paths are /, /roi, /api/cluster, /api/roi and /api/series\n",
                )
                    .into_response();
            }
        }
        let seen = match self.admit(id, bearer.map(Secret::new)).await {
            Ok(seen) => seen,
            Err(status) if is_api => {
                let is_away = status.code() == Code::Unavailable;
                let code = if is_away { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::UNAUTHORIZED };
                return (code, status.message().to_owned()).into_response();
            }
            Err(status) => {
                return self.refuse((status.code() != Code::Unauthenticated).then(|| status.message()));
            }
        };
        if method == Method::POST {
            let assumed = self.assume(&form).map(|()| Redirect::to("/roi"));
            return assumed.map_err(|rule| (StatusCode::BAD_REQUEST, rule)).into_response();
        }
        let (page, mut view) = self.view(uri, seen).await;
        if is_api {
            return ([("content-type", "application/json")], view.to_string()).into_response();
        }
        view["logged_in"] = cookie.is_some().into();
        self.page(page, &view)
    }

    /// The template of a page, and what it shows.
    async fn view(&self, uri: &Uri, seen: Option<(AdminChannel, Vec<SampledKey>)>) -> (&'static str, Value) {
        match uri.path() {
            "/api/series" => ("", json!(lock(&self.ops.state).history)),
            "/roi" | "/api/roi" => {
                let state = lock(&self.ops.state);
                ("roi.html", roi::figures(&state.history, &state.assumptions, crate::now()))
            }
            _ => {
                let (channel, keys) = seen.unzip();
                let audit = async {
                    answer(AuditClient::new(channel?).list(ListAuditRequest { limit: 200 })).await.ok()
                }
                .await;
                (
                    "cluster.html",
                    views::cluster(
                        &self.ops,
                        &keys.unwrap_or_default(),
                        audit.map(|reply| reply.changes),
                        uri.query() == Some("weeks"),
                    ),
                )
            }
        }
    }

    /// Asks the cluster as the viewer; nothing of it, if no node answers and the viewer was let in before.
    async fn admit(
        &self,
        id: TokenDigest,
        token: Option<Secret>,
    ) -> Result<Option<(AdminChannel, Vec<SampledKey>)>, Status> {
        lock(&self.sessions).retain(|session| crate::now() - session.since < SESSION);
        let known = lock(&self.sessions)
            .iter()
            .find(|session| session.id.matches(&id))
            .map(|session| session.token.clone());
        let addr =
            lock(&self.ops.state).asked.as_ref().map_or(&self.ops.cluster.addr, |(addr, _)| addr).clone();
        let (is_known, token) = (known.is_some(), known.unwrap_or(token));
        let asked = async {
            let channel = self.ops.cluster.connect_as(&addr, token.as_ref()).await?;
            answer(ClusterClient::new(channel.clone()).insights(InsightsRequest::default()))
                .await
                .map(|reply| Some((channel, reply.keys)))
        };
        let (asked, mut sessions) = (asked.await, lock(&self.sessions));
        match asked.as_ref().map_err(Status::code) {
            Err(Code::Unauthenticated | Code::PermissionDenied) => {
                sessions.retain(|session| !session.id.matches(&id))
            }
            Err(_) if is_known => return Ok(None),
            Ok(_) if !is_known => sessions.push_front(Session { id, token, since: crate::now() }),
            _ => {}
        }
        sessions.truncate(SESSIONS);
        asked
    }

    async fn log_in(&self, token: Secret) -> Response {
        let Ok(bits) = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new()) else {
            return self.refuse(Some("cannot create a session: the system's random number generator failed"));
        };
        let id = data_encoding::HEXLOWER.encode(&bits.expose());
        match self.admit(TokenDigest::of(id.as_bytes()), Some(token)).await {
            Ok(_) => (
                [("set-cookie", format!("{}{id}; HttpOnly; SameSite=Strict; Path=/", self.cookie))],
                Redirect::to("/"),
            )
                .into_response(),
            Err(status) => self.refuse(Some(status.message())),
        }
    }

    fn assume(&self, form: &BTreeMap<String, String>) -> Result<(), String> {
        let given = roi::ASSUMPTIONS
            .iter()
            .filter_map(|(name, _)| Some((name, form.get(*name).filter(|text| !text.trim().is_empty())?)));
        let numbers = given.map(|(name, text)| {
            let number = text.trim().parse().ok().filter(|number| (0.0..1e15).contains(number));
            number
                .map(|number| ((*name).to_owned(), number))
                .ok_or(format!("{name} must be a non-negative number below 1e15, got {text:?}"))
        });
        lock(&self.ops.state).assumptions = numbers.collect::<Result<_, _>>()?;
        self.ops.save()
    }

    fn refuse(&self, why: Option<&str>) -> Response {
        (StatusCode::UNAUTHORIZED, self.page("login.html", &json!({"why": why}))).into_response()
    }

    fn page(&self, name: &str, view: &Value) -> Response {
        let page = self.pages.get_template(name).and_then(|page| page.render(view));
        page.map(Html).map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())).into_response()
    }
}
