//! The items that are exported. Queues store them as JSON, so a field must not be renamed, and a new one needs a default.

use crate::{
    config::{EventKind, Tags},
    incident::{EventState, IncidentEvent, IncidentId},
    learning::{LearningEvent, LearningStep},
    series::{Scope, SeriesId, UnixSeconds},
};
use predis_proto::admin;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// Anything that can be offered to the exporters.
pub(crate) enum Item {
    Point(DataPoint),
    Event(Event),
    Span(Span),
}

/// What an API's queue holds.
pub(super) trait Record: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {
    const IS_SPAN: bool = false;

    /// Returns the record in an item, if the item is of this kind.
    fn from_item(item: &Item) -> Option<&Self>;

    /// Returns the record's timestamp, or `None` if it never becomes too old to send.
    fn timestamp(&self) -> Option<UnixSeconds>;
}

/// The value of a series at one poll.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct DataPoint {
    pub(crate) at: UnixSeconds,
    pub(crate) series: SeriesId,
    pub(crate) value: f64,
}

impl DataPoint {
    /// Returns the name that vendors know the metric by.
    pub(super) fn metric_name(&self) -> String {
        format!("predis.{}", self.series.metric.name())
    }

    /// Returns `common`, together with a tag for the series' subject if it has one.
    pub(super) fn tags(&self, common: &Tags) -> Tags {
        let name = match self.series.metric.scope() {
            Scope::Cluster => return common.clone(),
            Scope::Node => "node",
            Scope::Region => "region",
            Scope::Tenant => "tenant",
            Scope::Command => "command",
            Scope::Policy => "policy",
            Scope::Tier => "tier",
            Scope::Direction => "direction",
            Scope::TenantAndPolicy | Scope::TenantAndTest | Scope::TenantAndPattern | Scope::Multiple => {
                "subject"
            }
        };
        with_tags(common, [(name, self.series.subject.as_str())])
    }
}

impl Record for DataPoint {
    fn from_item(item: &Item) -> Option<&DataPoint> {
        if let Item::Point(point) = item { Some(point) } else { None }
    }

    fn timestamp(&self) -> Option<UnixSeconds> {
        Some(self.at)
    }
}

/// An entry in the timeline of an incident, or a step of learning.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) at: UnixSeconds,
    /// The name of the incident's cause, such as `node-down`, or of the step, such as `drift`.
    pub(crate) cause: String,
    /// The affected node or tenant. Empty if the incident concerns the whole cluster.
    pub(crate) subject: String,
    pub(crate) state: EventState,
    pub(crate) message: String,
    /// `None` for learning, and for an event that an earlier release has queued.
    #[serde(default)]
    pub(crate) incident_id: Option<IncidentId>,
    /// `None` for an incident.
    #[serde(default)]
    pub(crate) learning: Option<LearningDetails>,
}

/// What only an event of learning has. Its tenant is the event's subject.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct LearningDetails {
    pub(super) step: LearningStep,
    pub(super) model: Option<String>,
    pub(super) reason: String,
}

impl From<IncidentEvent> for Item {
    fn from(event: IncidentEvent) -> Item {
        let IncidentEvent { id, at, cause, subject, state, text } = event;
        let cause = cause.to_string();
        Item::Event(Event { at, cause, subject, state, message: text, incident_id: Some(id), learning: None })
    }
}

impl From<LearningEvent> for Event {
    fn from(event: LearningEvent) -> Event {
        let LearningEvent { at, step, tenant, model, reason, text } = event;
        Event {
            at,
            cause: step.name().to_owned(),
            subject: tenant,
            // Receivers know only three states, and with any other they would open an alert that nothing closes.
            state: EventState::Resolved,
            message: text,
            incident_id: None,
            learning: Some(LearningDetails { step, model, reason }),
        }
    }
}

impl Event {
    pub(super) fn kind(&self) -> EventKind {
        if self.learning.is_some() { EventKind::Learning } else { EventKind::Incident }
    }

    pub(super) fn learning_step(&self) -> Option<LearningStep> {
        self.learning.as_ref().map(|details| details.step)
    }

    /// Returns `common`, together with tags for the cause, the subject, the state, and the incident or the tenant and model.
    pub(super) fn tags(&self, common: &Tags) -> Tags {
        let incident_id = self.incident_id.map(|id| id.to_string()).unwrap_or_default();
        let mut own = vec![
            ("cause", self.cause.as_str()),
            ("subject", self.subject.as_str()),
            ("state", self.state.as_str()),
            ("incident_id", incident_id.as_str()),
        ];
        if let Some(details) = &self.learning {
            own.extend([
                ("tenant", self.subject.as_str()),
                ("model", details.model.as_deref().unwrap_or_default()),
            ]);
        }
        with_tags(common, own)
    }

    /// Returns the tags and the reason, for APIs whose attributes may be free text.
    pub(super) fn attributes(&self, common: &Tags) -> Tags {
        with_tags(
            &self.tags(common),
            self.learning.as_ref().map(|details| ("reason", details.reason.as_str())),
        )
    }
}

impl Record for Event {
    fn from_item(item: &Item) -> Option<&Event> {
        if let Item::Event(event) = item { Some(event) } else { None }
    }

    fn timestamp(&self) -> Option<UnixSeconds> {
        Some(self.at)
    }
}

/// A node's span in a distributed trace. The ids are hexadecimal.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub(super) trace_id: String,
    pub(super) span_id: String,
    pub(super) parent_id: String,
    pub(super) name: String,
    pub(super) node_id: u64,
    /// Microseconds since the Unix epoch.
    pub(super) start_us: u64,
    pub(super) duration_us: u64,
    pub(super) is_error: bool,
}

impl From<&admin::Span> for Span {
    fn from(span: &admin::Span) -> Span {
        Span {
            trace_id: span.trace_id.clone(),
            span_id: span.span_id.clone(),
            parent_id: span.parent_id.clone(),
            name: span.name.clone(),
            node_id: span.node_id,
            start_us: span.start_us,
            duration_us: span.took_us,
            is_error: span.is_error,
        }
    }
}

impl Record for Span {
    const IS_SPAN: bool = true;

    fn from_item(item: &Item) -> Option<&Span> {
        if let Item::Span(span) = item { Some(span) } else { None }
    }

    fn timestamp(&self) -> Option<UnixSeconds> {
        Some(self.start_us as f64 / 1e6)
    }
}

/// Adds an item's own tags to the configured ones, which they override. Tags without a value are left out.
fn with_tags<'a>(common: &Tags, own: impl IntoIterator<Item = (&'a str, &'a str)>) -> Tags {
    let mut tags = common.clone();
    for (name, value) in own {
        if !value.is_empty() {
            tags.insert(name.to_owned(), value.to_owned());
        }
    }
    tags
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exporter::fixtures::event;

    #[test]
    fn an_event_that_was_queued_without_an_incident_id_is_read() {
        let stored = r#"{"at":1700000000.5,"cause":"node-down","subject":"node-3","state":"open","message":"node-3 is down"}"#;
        assert_eq!(serde_json::from_str::<Event>(stored).unwrap(), event(EventState::Open));
    }
}
