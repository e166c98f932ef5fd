//! Stored series and events, for charts.

use crate::{
    markers::Marker,
    series::{Metric, Point, Scope, SeriesId, TimeRange, UnixSeconds},
    store::History,
    web::{ApiError, Console, Range, access::Viewer},
};
use axum::{
    Json,
    body::Body,
    extract::{RawQuery, State},
    http::header::CONTENT_TYPE,
    response::IntoResponse,
};
use futures_util::{StreamExt, stream};
use serde::Serialize;

/// The most points that one series has in a reply. A chart is hardly wider than this.
const MAX_POINTS: usize = 720;

/// The most series that one request may name.
const MAX_SELECTORS: usize = 32;

/// The most series that a `*` selects. More lines than this cannot be told apart.
const MAX_MATCHES: usize = 8;

/// The number of points from which series are ranked for a `*`.
const RANKING_POINTS: usize = 60;

/// The most events in a reply. The latest are kept.
const MAX_EVENTS: usize = 200;

#[derive(Serialize)]
pub(super) struct HistoryView {
    #[serde(flatten)]
    range: TimeRange,
    /// The time of the first poll in the range.
    first_at: Option<UnixSeconds>,
    step_s: f64,
    is_averaged: bool,
    /// Whether older points may be missing because the disk could not be read.
    is_partial: bool,
    /// The number of series that a `*` matched beyond those returned.
    omitted: usize,
    series: Vec<SeriesView>,
}

#[derive(Serialize)]
struct SeriesView {
    id: SeriesId,
    /// The `series` parameter that selected it.
    selector: SeriesId,
    /// The part of the id that the selector's `*` stands for, or else the id's subject.
    subject: String,
    points: Vec<Point>,
}

/// `GET /api/history?series=ID&series=ID`
pub(super) async fn history(
    State(console): State<Console>,
    _: Viewer,
    Range(range): Range,
    RawQuery(query): RawQuery,
) -> Result<Json<HistoryView>, ApiError> {
    let history = console.ops.store.history();
    let mut series = Vec::new();
    let mut omitted = 0;
    for selector in parse_selectors(&query.unwrap_or_default())? {
        let prefix = selector.subject.strip_suffix('*');
        let ids = match prefix {
            Some(prefix) => {
                let mut matches = rank_matches(history, &selector, prefix, range).await;
                omitted += matches.len().saturating_sub(MAX_MATCHES);
                matches.truncate(MAX_MATCHES);
                matches.sort();
                matches
            }
            None => vec![selector.clone()],
        };
        series.extend(ids.into_iter().map(|id| SeriesView {
            subject: id.subject[prefix.map_or(0, str::len)..].to_owned(),
            id,
            selector: selector.clone(),
            points: Vec::new(),
        }));
    }

    // Every successful poll measures the nodes that are up, so that series shows when the history begins.
    let ids: Vec<SeriesId> =
        series.iter().map(|view| view.id.clone()).chain([Metric::NodesUp.id()]).collect();
    let found = history.query(&ids, range, MAX_POINTS).await;
    let first_at = found.series.last().and_then(|(_, points)| points.first()).map(|point| point.at);
    for (view, (_, points)) in series.iter_mut().zip(found.series) {
        view.points = points;
    }
    Ok(Json(HistoryView {
        range,
        first_at,
        step_s: found.step_s,
        is_averaged: found.is_averaged,
        is_partial: found.is_partial,
        omitted,
        series,
    }))
}

fn parse_selectors(query: &str) -> Result<Vec<SeriesId>, ApiError> {
    let mut selectors = Vec::new();
    for (_, text) in form_urlencoded::parse(query.as_bytes()).filter(|(name, _)| name == "series") {
        let selector = text.parse::<SeriesId>().map_err(|error| ApiError::bad_request(error.to_string()))?;
        if selector.subject.is_empty() && selector.metric.scope() != Scope::Cluster {
            return Err(ApiError::bad_request(format!(
                "{selector} has several series: ask for {selector}/NAME or {selector}/*"
            )));
        }
        selectors.push(selector);
    }
    if selectors.is_empty() || selectors.len() > MAX_SELECTORS {
        return Err(ApiError::bad_request(format!(
            "name 1 to {MAX_SELECTORS} series, as in ?series=calls&series=errors"
        )));
    }
    Ok(selectors)
}

/// Returns the series of the selector's metric whose subject begins with `prefix`. If there are too many to show, those
/// with the highest peaks in the range come first.
async fn rank_matches(
    history: &History,
    selector: &SeriesId,
    prefix: &str,
    range: TimeRange,
) -> Vec<SeriesId> {
    let mut ids = history.ids();
    ids.retain(|id| id.metric == selector.metric && id.subject.starts_with(prefix));
    if ids.len() <= MAX_MATCHES {
        return ids;
    }
    let peak = |points: &[Point]| points.iter().map(|point| point.value).fold(f64::MIN, f64::max);
    let mut series = history.query(&ids, range, RANKING_POINTS).await.series;
    series.retain(|(_, points)| !points.is_empty());
    series.sort_by(|(_, first), (_, second)| peak(second).total_cmp(&peak(first)));
    series.into_iter().map(|(id, _)| id).collect()
}

#[derive(Serialize)]
pub(super) struct EventsView {
    events: Vec<Marker>,
}

/// `GET /api/events`
pub(super) async fn events(
    State(console): State<Console>,
    _: Viewer,
    Range(range): Range,
) -> Json<EventsView> {
    let mut events = console.ops.markers(range);
    events.sort_by(|first, second| first.at.total_cmp(&second.at));
    events.drain(..events.len().saturating_sub(MAX_EVENTS));
    Json(EventsView { events })
}

/// `GET /api/series`. The reply has many megabytes in a large cluster, so it is sent one series at a time.
pub(super) async fn all_series(State(console): State<Console>, _: Viewer) -> impl IntoResponse {
    let ids = console.ops.store.history().exported_ids();
    let members = stream::iter(ids).enumerate().then(move |(index, id)| {
        let ops = console.ops.clone();
        async move {
            let series = serde_json::to_string(&ops.store.history().legacy_series(&id).await)?;
            let separator = if index == 0 { "" } else { "," };
            serde_json::to_string(&id).map(|name| format!("{separator}{name}:{series}"))
        }
    });
    let text = |text: &str| stream::iter([Ok(text.to_owned())]);
    ([(CONTENT_TYPE, "application/json")], Body::from_stream(text("{").chain(members).chain(text("}"))))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        series::{Metric, Signals},
        store::Store,
    };

    #[test]
    fn a_bad_selector_is_rejected_with_its_cause() {
        assert_eq!(
            parse_selectors("last_s=5&series=tenant_reads%2F*"),
            Ok(vec![Metric::TenantReads.of("*")])
        );
        for (query, cause) in
            [("", "name 1 to"), ("series=call", "no metric"), ("series=tenant_reads", "tenant_reads/*")]
        {
            assert!(parse_selectors(query).unwrap_err().message.contains(cause), "{query}");
        }
    }

    #[tokio::test]
    async fn a_wildcard_ranks_series_by_their_peak() {
        let store = Store::in_memory();
        let now = crate::now();
        let mut signals = Signals::new(5.0);
        for number in 0..20 {
            signals.set(Metric::NodeCalls.of(format!("blue-{number}")), f64::from(number));
        }
        signals.set(Metric::NodeCalls.of("green-1"), 1e6);
        store.history().record(now, &signals);
        let range = TimeRange { from: now - 60.0, to: now + 1.0 };
        let ranked = rank_matches(store.history(), &Metric::NodeCalls.of("blue*"), "blue", range).await;
        assert_eq!(ranked.len(), 20);
        assert_eq!(ranked[..2], [Metric::NodeCalls.of("blue-19"), Metric::NodeCalls.of("blue-18")]);
    }
}
