//! The routes of the Keys and Slow log pages.
//!
//! ```text
//! browse, value, command, slowlog --> Session (routes by partition) --> Connection --> a node's cluster port
//! hot                             --> the admin API
//! ```
//! Everything here runs with the viewer's credentials, never with those of `ops`, so the nodes decide what is allowed. No
//! connection outlives its request.
//!
//! The smart client is not used, because it holds every reply in memory as a whole and shares connections between calls. A
//! reply can have a gigabyte, so [`reply`] keeps only its beginning, and browsing needs CLIENT NO-TOUCH on its connections.

mod browse;
mod command;
mod connection;
mod error;
mod hot;
mod login;
mod reply;
mod scan;
mod session;
mod slowlog;
mod text;
mod value;

use crate::web::Console;
use axum::{
    Router,
    routing::{get, post},
};

/// Returns the routes of the Keys and Slow log pages.
pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/keys", get(browse::keys))
        .route("/api/keys/keyspace", get(browse::keyspace))
        .route("/api/keys/tenants", get(browse::tenants))
        .route("/api/keys/value", get(value::value))
        .route("/api/keys/hot", get(hot::hot_keys))
        .route("/api/keys/commands", get(command::table))
        .route("/api/keys/command", post(command::execute))
        .route("/api/slowlog", get(slowlog::slow_log))
}
