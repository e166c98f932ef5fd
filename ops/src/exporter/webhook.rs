//! A webhook, which receives each event as one JSON object.

use super::{
    Registry,
    api::{Api, DEFAULT_MAX_AGE, Exporter, Header, to_json},
    credentials::read_secret,
    error::{ExportError, SetupError},
    item::Event,
};
use crate::{
    config::{EventKind, Tags, WebhookConfig},
    incident::{EventState, IncidentId},
    series::UnixSeconds,
};
use serde::Serialize;

const NAME: &str = "webhook";

pub(super) fn register(config: &WebhookConfig, registry: &mut Registry<'_>) -> Result<(), SetupError> {
    let url = read_secret(&config.url_file).map_err(|cause| SetupError { name: NAME, cause })?;
    registry.add(Webhook { url, kinds: config.events.clone(), tags: registry.config.tags.clone() })
}

struct Webhook {
    url: String,
    kinds: Vec<EventKind>,
    tags: Tags,
}

#[derive(Serialize)]
struct Payload<'a> {
    /// Chat services display this field, so it makes sense without the others.
    text: String,
    at: UnixSeconds,
    cause: &'a str,
    subject: &'a str,
    state: EventState,
    tags: &'a Tags,
    kind: EventKind,
    incident_id: Option<IncidentId>,
    #[serde(flatten)]
    learning: Option<LearningFields<'a>>,
}

#[derive(Serialize)]
struct LearningFields<'a> {
    tenant: &'a str,
    model: Option<&'a str>,
    reason: &'a str,
}

impl Exporter for Webhook {
    type Record = Event;

    fn api(&self) -> Api {
        let url = self.url.clone();
        Api { name: NAME, url, has_credentials: false, max_batch: 1, max_age: DEFAULT_MAX_AGE }
    }

    fn has_secret_path(&self) -> bool {
        true
    }

    fn accepts(&self, event: &Event) -> bool {
        self.kinds.contains(&event.kind())
    }

    fn encode(&self, batch: &[Event]) -> String {
        let event = batch.first().expect("a batch is never empty");
        to_json(&Payload {
            text: format!("Predis, {} {}: {}", event.cause, event.subject, event.message),
            at: event.at,
            cause: &event.cause,
            subject: &event.subject,
            state: event.state,
            tags: &self.tags,
            kind: event.kind(),
            incident_id: event.incident_id,
            learning: event.learning.as_ref().map(|details| LearningFields {
                tenant: &event.subject,
                model: details.model.as_deref(),
                reason: &details.reason,
            }),
        })
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        Ok(vec![Header::json_content()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::{ENV, event_with_id, json_body, rollback, tags};
    use serde_json::json;

    fn webhook() -> Webhook {
        Webhook { url: String::new(), kinds: vec![EventKind::Incident], tags: tags() }
    }

    #[test]
    fn an_event_is_one_object_with_a_text_for_chat_services() {
        let expected = json!({
            "text": "Predis, node-down node-3: node-3 is down", "at": 1_700_000_000.5,
            "cause": "node-down", "subject": "node-3", "state": "open", "tags": {"env": ENV},
            "kind": "incident", "incident_id": 7,
        });
        assert_eq!(json_body(&webhook(), &[event_with_id()]), expected);
        assert_eq!(webhook().api().max_batch, 1);
    }

    #[test]
    fn a_learning_event_has_every_field_of_an_incident_and_opens_no_alert() {
        let expected = json!({
            "text": "Predis, model-rolled-back shop: Model abc123 was rolled back: fewer hits", "at": 1_700_000_000.5,
            "cause": "model-rolled-back", "subject": "shop", "state": "resolved", "tags": {"env": ENV},
            "kind": "learning", "incident_id": null, "tenant": "shop", "model": "abc123", "reason": "fewer hits",
        });
        assert_eq!(json_body(&webhook(), &[rollback()]), expected);
    }

    #[test]
    fn only_the_configured_kinds_of_events_are_accepted() {
        assert!(webhook().accepts(&event_with_id()) && !webhook().accepts(&rollback()));
    }
}
