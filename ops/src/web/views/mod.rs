//! The routes that describe the cluster itself: its health, series, nodes, tenants and commands.

mod cluster;
mod cluster_charts;
mod commands;
mod forecasts;
mod health;
mod history;
mod nodes;
mod tenants;

pub(super) use forecasts::ForecastCache;

use super::Console;
use axum::{
    Router,
    routing::{get, post},
};

pub(super) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/summary", get(health::summary))
        .route("/api/history", get(history::history))
        .route("/api/events", get(history::events))
        .route("/api/series", get(history::all_series))
        .route("/api/forecasts", get(forecasts::list))
        .route("/api/nodes", get(nodes::list))
        .route("/api/nodes/{id}/mode", post(nodes::set_mode))
        .route("/api/partitions", get(nodes::partitions))
        .route("/api/tenants", get(tenants::list))
        .route("/api/commands", get(commands::list))
        .route("/api/cluster", get(cluster::overview))
}
