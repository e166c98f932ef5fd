//! The console's HTTP routes. The browser builds every page from the JSON API, with the scripts in `web/`.

pub(crate) mod access;
pub(crate) mod assets;
pub(crate) mod csv;
mod error;
mod range;
mod views;

pub(crate) use error::ApiError;
pub(crate) use range::Range;

use crate::{audit, incident, keys, learning, metrics, rollouts, savings, watch::Ops};
use access::{Access, ConsoleOptions};
use axum::{Router, routing::get};
use serde::Serialize;
use std::sync::Arc;
use tokio::net::TcpListener;

/// The paths of the pages. `SECTIONS` in `web/app.js` has the same.
const PAGES: [&str; 18] = [
    "/",
    "/nodes",
    "/nodes/{name}",
    "/tenants",
    "/tenants/{name}",
    "/commands",
    "/commands/{name}",
    "/slowlog",
    "/keys",
    "/learning",
    "/learning/{model}",
    "/incidents",
    "/incidents/{id}",
    "/rollouts",
    "/rollouts/{number}",
    "/audit",
    "/savings",
    "/roi",
];

/// What every route can use.
#[derive(Clone)]
pub(crate) struct Console {
    pub(crate) ops: Arc<Ops>,
    pub(crate) access: Arc<Access>,
    forecasts: Arc<views::ForecastCache>,
}

impl Console {
    pub(crate) fn new(ops: Arc<Ops>, access: Arc<Access>) -> Console {
        Console { ops, access, forecasts: Arc::default() }
    }
}

/// The reply to an action.
#[derive(Debug, Serialize)]
pub(crate) struct Done {
    /// Says what was done, for the viewer.
    pub(crate) message: String,
}

/// Serves the console until the future is dropped.
pub(crate) async fn serve(ops: Arc<Ops>, listener: TcpListener, options: ConsoleOptions) {
    let access = match listener.local_addr() {
        Ok(addr) => Arc::new(Access::new(options, addr)),
        Err(error) => return tracing::error!(%error, "cannot serve the console"),
    };
    access.serve(router(Console::new(ops, access.clone())), listener).await;
}

/// Returns all routes, without the guards that [`Access::serve`] puts around them.
pub(crate) fn router(console: Console) -> Router {
    let pages = PAGES.iter().fold(Router::new(), |router, path| router.route(path, get(access::page)));
    pages
        .route("/assets/{*path}", get(assets::file))
        .route("/metrics", get(metrics::page))
        .merge(access::routes())
        .merge(views::routes())
        .merge(keys::routes())
        .merge(learning::routes())
        .merge(incident::routes())
        .merge(rollouts::routes())
        .merge(audit::routes())
        .merge(savings::routes())
        .fallback(async || ApiError::not_found("not found; the console is at /"))
        .with_state(console)
}
