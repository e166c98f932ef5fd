//! The HTTP routes of the Savings page.

use super::{
    comparison::{DAY_S, Period},
    origin,
    prices::{Baseline, Form, Prices, Problem},
    report::{Measurements, Report},
    roi::{self, Roi},
    timeline::Timeline,
    usage,
};
use crate::{
    series::{Metric, TimeRange},
    web::{
        ApiError, Console, Done, Range,
        access::{Permission, Viewer},
        csv,
    },
};
use axum::{
    Json, Router,
    body::Bytes,
    extract::{FromRequestParts, State},
    http::{StatusCode, request::Parts},
    response::{IntoResponse, Redirect, Response},
    routing::{get, post},
};
use serde::{
    Deserialize, Serialize,
    de::{IntoDeserializer, value},
};
use std::collections::BTreeMap;

/// Traffic follows the week, so rates are averaged over one unless the request has a range.
const DEFAULT_RANGE_S: f64 = 7.0 * DAY_S;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/savings", get(get_report))
        .route("/api/savings.csv", get(get_csv))
        .route("/api/savings/timeline", get(get_timeline))
        .route("/api/savings/prices", post(post_prices))
        .route("/api/roi", get(get_roi))
        .route("/roi", post(post_roi))
}

fn default_range() -> TimeRange {
    let now = crate::now();
    TimeRange { from: now - DEFAULT_RANGE_S, to: now }
}

/// What a request asks for, and the prices at that time.
struct Selection {
    prices: Prices,
    baseline: Baseline,
    period: Period,
    range: TimeRange,
}

impl FromRequestParts<Console> for Selection {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, console: &Console) -> Result<Selection, ApiError> {
        let query: BTreeMap<String, String> =
            form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes()).into_owned().collect();
        let has_range = ["last_s", "from", "to"].iter().any(|name| query.contains_key(*name));
        let prices = console.ops.savings.prices();
        Ok(Selection {
            baseline: choice(&query, "baseline")?.unwrap_or(prices.baseline),
            period: choice(&query, "period")?.unwrap_or_default(),
            range: if has_range {
                Range::from_request_parts(parts, console).await?.0
            } else {
                default_range()
            },
            prices,
        })
    }
}

/// Reads a query parameter whose value is the name of an enum's variant.
fn choice<'a, T: Deserialize<'a>>(
    query: &'a BTreeMap<String, String>,
    name: &str,
) -> Result<Option<T>, ApiError> {
    let parsed = query.get(name).map(|text| T::deserialize(text.as_str().into_deserializer()));
    parsed.transpose().map_err(|error: value::Error| ApiError::bad_request(format!("{name}: {error}")))
}

async fn report(console: &Console, selection: &Selection) -> Report {
    let history = console.ops.store.history();
    let Selection { prices, baseline, period, range } = selection;
    let measurements = Measurements {
        means: usage::means(history, *baseline, *range).await,
        curve: usage::lru_curve(history, *range).await,
        patterns: origin::patterns(history, *range).await,
        period: usage::points(history, *baseline, *range).await.period(),
    };
    Report::new(measurements, prices, *baseline, *period)
}

async fn get_report(State(console): State<Console>, _: Viewer, selection: Selection) -> Json<Report> {
    Json(report(&console, &selection).await)
}

async fn get_csv(State(console): State<Console>, _: Viewer, selection: Selection) -> Response {
    csv::download("predis-savings.csv", report(&console, &selection).await.to_csv())
}

async fn get_timeline(State(console): State<Console>, _: Viewer, selection: Selection) -> Json<Timeline> {
    let Selection { prices, baseline, period, range } = selection;
    let history = console.ops.store.history();
    let means = usage::means(history, baseline, range).await;
    let points = usage::points(history, baseline, range).await;
    Json(Timeline::new(&points, &means.usage, &prices, baseline, period))
}

/// The reply to a form that was not saved.
#[derive(Serialize)]
struct Rejected {
    problems: Vec<Problem>,
}

async fn post_prices(
    State(console): State<Console>,
    viewer: Viewer,
    body: Bytes,
) -> Result<Response, ApiError> {
    viewer.require(Permission::Operate)?;
    let form: Form = serde_json::from_slice(&body)
        .map_err(|error| ApiError::bad_request(format!("the body is not a valid form of prices: {error}")))?;
    let prices = match form.parse() {
        Ok(prices) => prices,
        Err(problems) => {
            return Ok((StatusCode::UNPROCESSABLE_ENTITY, Json(Rejected { problems })).into_response());
        }
    };
    save(&console, &viewer, |_| prices);
    let message = match console.ops.store.error() {
        None => "Saved the prices.".to_owned(),
        Some(error) => format!("The prices are in use, but may be lost at a restart: {error}"),
    };
    Ok(Json(Done { message }).into_response())
}

async fn get_roi(State(console): State<Console>, _: Viewer) -> Json<Roi> {
    let history = console.ops.store.history();
    let range = default_range();
    let means = usage::means(history, Baseline::NoCache, range).await;
    let hits_beyond_lru = usage::hits_beyond_lru(history, range).await;
    let gpu_utilization = usage::mean(history, Metric::GpuUtilization.id(), range).await;
    Json(Roi::new(&means, hits_beyond_lru, gpu_utilization, &console.ops.savings.prices()))
}

async fn post_roi(State(console): State<Console>, viewer: Viewer, body: Bytes) -> Result<Redirect, ApiError> {
    viewer.require(Permission::Operate)?;
    let values = roi::parse_form(&body).map_err(ApiError::bad_request)?;
    save(&console, &viewer, |previous| {
        let mut prices = previous.clone();
        prices.values.retain(|field, _| !roi::FIELDS.contains(field));
        prices.values.extend(values);
        prices
    });
    match console.ops.store.error() {
        None => Ok(Redirect::to("/roi")),
        Some(error) => {
            Err(ApiError::bad_request(format!("the prices are in use, but cannot be stored: {error}")))
        }
    }
}

fn save(console: &Console, viewer: &Viewer, change: impl FnOnce(&Prices) -> Prices) {
    let changes = console.ops.savings.update(change);
    console.ops.audit.record(&viewer.actor(), "set-prices", &changes);
}
