//! A webhook, which receives each event as one JSON object.

use super::{
    Registry,
    api::{Api, DEFAULT_MAX_AGE, Exporter, Header, to_json},
    credentials::read_secret,
    error::{ExportError, SetupError},
    item::Event,
};
use crate::{
    config::{Tags, WebhookConfig},
    incident::EventState,
    series::UnixSeconds,
};
use serde::Serialize;

const NAME: &str = "webhook";

pub(super) fn register(config: &WebhookConfig, registry: &mut Registry<'_>) -> Result<(), SetupError> {
    let url = read_secret(&config.url_file).map_err(|cause| SetupError { name: NAME, cause })?;
    registry.add(Webhook { url, tags: registry.config.tags.clone() })
}

struct Webhook {
    url: String,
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
}

impl Exporter for Webhook {
    type Record = Event;

    fn api(&self) -> Api {
        let url = self.url.clone();
        Api { name: NAME, url, has_credentials: false, max_batch: 1, max_age: DEFAULT_MAX_AGE }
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
        })
    }

    fn headers(&self, _body: &str, _now: UnixSeconds) -> Result<Vec<Header>, ExportError> {
        Ok(vec![Header::json_content()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::{ENV, event, json_body, tags};
    use serde_json::json;

    #[test]
    fn an_event_is_one_object_with_a_text_for_chat_services() {
        let webhook = Webhook { url: String::new(), tags: tags() };
        let expected = json!({
            "text": "Predis, node-down node-3: node-3 is down", "at": 1_700_000_000.5,
            "cause": "node-down", "subject": "node-3", "state": "resolved", "tags": {"env": ENV},
        });
        assert_eq!(json_body(&webhook, &[event(EventState::Resolved)]), expected);
        assert_eq!(webhook.api().max_batch, 1);
    }
}
