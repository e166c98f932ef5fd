//! The forecasts of memory, throughput and connections.

use crate::{
    forecast::{self, Projection},
    series::{Metric, TimeRange, UnixSeconds},
    watch::Ops,
    web::{Console, access::Viewer},
};
use axum::{Json, extract::State};
use serde::Serialize;
use std::sync::Arc;
use tokio::sync::Mutex;

/// How long forecasts are reused. Their backtests are too slow to repeat for every request.
const MAX_AGE_S: f64 = 15.0;

/// A cache that has evicted a key within this time counts as full.
const EVICTING_WITHIN_S: f64 = 300.0;

/// The latest forecasts, and when they were made.
#[derive(Default)]
pub(crate) struct ForecastCache(Mutex<Option<(UnixSeconds, Vec<Projection>)>>);

impl ForecastCache {
    pub(super) async fn get(&self, ops: &Arc<Ops>) -> Vec<Projection> {
        let now = crate::now();
        let mut cached = self.0.lock().await;
        match &*cached {
            Some((at, projections)) if (0.0..MAX_AGE_S).contains(&(now - at)) => projections.clone(),
            _ => cached.insert((now, project(ops, now).await)).1.clone(),
        }
    }
}

async fn project(ops: &Ops, now: UnixSeconds) -> Vec<Projection> {
    let poll = ops.latest();
    let history = ops.store.history();
    let evictions = history.recent(&Metric::Evictions.id());
    let is_evicting = evictions.iter().any(|point| point.value > 0.0 && now - point.at < EVICTING_WITHIN_S);
    let limits = [
        (Metric::MemoryBytes, poll.snapshot.memory_limit_bytes()),
        (Metric::Calls, None),
        (Metric::Connections, poll.snapshot.sum("predis_max_clients")),
    ];
    let mut projections = Vec::new();
    for (metric, limit) in limits {
        let hourly = history.hourly(&metric.id(), TimeRange { from: 0.0, to: now }).await;
        let points = if hourly.len() >= forecast::MIN_POINTS { hourly } else { history.recent(&metric.id()) };
        projections.push(forecast::project(
            metric.id(),
            &points,
            limit,
            is_evicting && metric == Metric::MemoryBytes,
        ));
    }
    projections
}

#[derive(Serialize)]
pub(super) struct ForecastsView {
    forecasts: Vec<Projection>,
}

/// `GET /api/forecasts`
pub(super) async fn list(State(console): State<Console>, _: Viewer) -> Json<ForecastsView> {
    Json(ForecastsView { forecasts: console.forecasts.get(&console.ops).await })
}
