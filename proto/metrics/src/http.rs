//! The HTTP port: `/metrics`, `/healthz`, `/servingz`, `/readyz`.
//!
//! The content comes from an implementation of [`Pages`].

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::{body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use predis_io::{Listener, Pending};
use std::{sync::Arc, time::Duration};
use tokio::{runtime::Handle, sync::watch, task::JoinSet};

/// The content of the HTTP endpoints.
pub trait Pages: Send + Sync + 'static {
    /// Renders the metrics in Prometheus's text format.
    fn metrics(&self) -> String;

    /// Returns `Ok` if clients may be sent to this node, even if some partitions are unavailable, or else the reason.
    fn serving(&self) -> Result<(), String>;

    /// Returns `Ok` if a write to any key would be accepted, or else the reason.
    fn ready(&self) -> Result<(), String>;

    /// Returns true if `id` identifies a directory of this node. `predis health` sends it, so that another node which has taken
    /// over the port cannot answer in this one's place.
    fn has_directory(&self, id: &str) -> bool;
}

/// The maximum number of open connections. Further ones wait to be accepted.
const MAX_CONNECTIONS: usize = 64;

/// The maximum lifetime of a connection. Scrapers and probes reconnect.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves HTTP until `stop` turns true. Metrics need the partitions' locks, so they are rendered on `data_runtime`, if any.
pub fn serve(
    pages: Arc<dyn Pages>,
    mut listener: Box<dyn Listener>,
    data_runtime: Option<Handle>,
    mut stop: watch::Receiver<bool>,
) -> Pending<'static, ()> {
    Box::pin(async move {
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                _ = stop.wait_for(|stop| *stop) => return,
                Some(_) = connections.join_next() => continue,
                accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => accepted,
            };
            match accepted {
                Ok(incoming) => {
                    connections.spawn(connection(pages.clone(), data_runtime.clone(), incoming.stream));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    })
}

async fn connection(pages: Arc<dyn Pages>, data_runtime: Option<Handle>, stream: predis_io::BoxedStream) {
    let service = service_fn(move |request: Request<Incoming>| {
        let pages = pages.clone();
        let data_runtime = data_runtime.clone().filter(|_| request.uri().path() == "/metrics");
        let response = async move { respond(pages.as_ref(), &request) };
        async move {
            if let Some(data_runtime) = data_runtime {
                data_runtime.spawn(response).await
            } else {
                Ok(response.await)
            }
        }
    });
    let serving = hyper::server::conn::http1::Builder::new()
        .max_buf_size(64 * 1024)
        .serve_connection(TokioIo::new(stream), service);
    // A client that disconnects or times out is not an error of the node.
    let _ = tokio::time::timeout(CONNECTION_TIMEOUT, serving).await;
}

fn respond(pages: &dyn Pages, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    const TEXT: &str = "text/plain; charset=utf-8";
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return page(
            StatusCode::METHOD_NOT_ALLOWED,
            TEXT,
            "method not allowed: use GET or HEAD\n".to_owned(),
        );
    }
    let directories = request.uri().query().and_then(|query| query.strip_prefix("directory="));
    if directories.is_some_and(|ids| !ids.split(',').any(|id| pages.has_directory(id))) {
        let text = "not ready: the server at this address is still starting, or uses another directory\n";
        return page(StatusCode::SERVICE_UNAVAILABLE, TEXT, text.to_owned());
    }
    match request.uri().path() {
        "/metrics" => page(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", pages.metrics()),
        "/healthz" => page(StatusCode::OK, TEXT, "ok\n".to_owned()),
        "/servingz" => match pages.serving() {
            Ok(()) => page(StatusCode::OK, TEXT, "serving\n".to_owned()),
            Err(reason) => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("not serving: {reason}\n")),
        },
        "/readyz" => match pages.ready() {
            Ok(()) => page(StatusCode::OK, TEXT, "ready\n".to_owned()),
            Err(reason) => page(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("not ready: {reason}\n")),
        },
        _ => page(
            StatusCode::NOT_FOUND,
            TEXT,
            "not found: the paths are /metrics, /healthz, /servingz and /readyz\n".to_owned(),
        ),
    }
}

fn page(status: StatusCode, content_type: &'static str, text: String) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(Bytes::from(text)));
    *response.status_mut() = status;
    response.headers_mut().insert(http::header::CONTENT_TYPE, http::HeaderValue::from_static(content_type));
    response
}
