//! The JSON routes of the Incidents page.

use super::{
    record::IncidentId,
    tracker::AcknowledgeError,
    views::{DetailView, ListView},
};
use crate::web::{
    ApiError, Console, Done,
    access::{Permission, Viewer},
};
use axum::{
    Json, Router,
    body::Bytes,
    extract::{Path, State},
    http::StatusCode,
    routing::{get, post},
};
use predis_types::lock;
use serde::Deserialize;

const MAX_NOTE_CHARS: usize = 200;

pub(crate) fn routes() -> Router<Console> {
    Router::new()
        .route("/api/incidents", get(list))
        .route("/api/incidents/{id}", get(detail))
        .route("/api/incidents/{id}/acknowledge", post(acknowledge))
}

async fn list(_: Viewer, State(Console { ops, .. }): State<Console>) -> Json<ListView> {
    Json(ListView::new(&lock(&ops.incidents), &ops.config.rule, crate::now()))
}

async fn detail(
    _: Viewer,
    State(Console { ops, .. }): State<Console>,
    Path(id): Path<String>,
) -> Result<Json<DetailView>, ApiError> {
    let incidents = lock(&ops.incidents);
    let incident = incidents.journal().get(parse_id(&id)?).ok_or_else(|| not_found(&id))?;
    Ok(Json(DetailView::new(&incidents, incident, &ops.config.rule, crate::now())))
}

async fn acknowledge(
    viewer: Viewer,
    State(Console { ops, .. }): State<Console>,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<Json<Done>, ApiError> {
    viewer.require(Permission::Operate)?;
    let id = parse_id(&id)?;
    let note = parse_note(&body).map_err(ApiError::bad_request)?;
    let subject =
        note.as_ref().map_or_else(|| format!("incident {id}"), |note| format!("incident {id}: {note}"));
    let by = viewer.user().unwrap_or("an operator").to_owned();
    lock(&ops.incidents).acknowledge(id, crate::now(), by, note).map_err(|error| match error {
        AcknowledgeError::NotFound(id) => not_found(&id.to_string()),
        conflict => ApiError::new(StatusCode::CONFLICT, conflict.to_string()),
    })?;
    ops.audit.record(&viewer.actor(), "acknowledge_incident", &subject);
    Ok(Json(Done { message: format!("Incident {id} is acknowledged, and will not be escalated again.") }))
}

fn parse_id(text: &str) -> Result<IncidentId, ApiError> {
    text.parse().map(IncidentId).map_err(|_| not_found(text))
}

fn not_found(id: &str) -> ApiError {
    ApiError::not_found(format!("there is no incident {id:.40}"))
}

/// Returns the note of an acknowledgement. The body may be empty.
fn parse_note(body: &[u8]) -> Result<Option<String>, String> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Request {
        reason: Option<String>,
    }

    if body.is_empty() {
        return Ok(None);
    }
    let request: Request =
        serde_json::from_slice(body).map_err(|error| format!("invalid request: {error}"))?;
    let note = request.reason.as_deref().unwrap_or_default().trim();
    if note.chars().count() > MAX_NOTE_CHARS {
        return Err(format!("the note must not be longer than {MAX_NOTE_CHARS} characters"));
    }
    // The note is written to the log, where a line break could forge an entry.
    if note.contains(char::is_control) {
        return Err("the note must not contain line breaks or other control characters".to_owned());
    }
    Ok((!note.is_empty()).then(|| note.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_is_optional_short_and_on_one_line() {
        let note = |text: &str| parse_note(serde_json::json!({ "reason": text }).to_string().as_bytes());
        assert_eq!(parse_note(b""), Ok(None));
        assert_eq!(parse_note(b"{}"), Ok(None));
        assert_eq!(note("  "), Ok(None));
        assert_eq!(note(" <b>on it</b> "), Ok(Some("<b>on it</b>".to_owned())));
        assert!(note(&"ä".repeat(200)).is_ok());
        assert!(note(&"a".repeat(201)).unwrap_err().contains("200 characters"));
        assert!(note("a\nb").unwrap_err().contains("line breaks"));
        assert!(parse_note(br#"{"note": "a"}"#).unwrap_err().contains("expected `reason`"));
    }
}
