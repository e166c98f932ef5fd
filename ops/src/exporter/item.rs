//! The items that are exported. Queues store them as JSON, so a field must not be renamed, and a new one needs a default.

use crate::{
    config::Tags,
    incident::{EventState, IncidentEvent},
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
            Scope::Tenant => "tenant",
            Scope::Command => "command",
            Scope::Policy => "policy",
            Scope::Tier => "tier",
            Scope::Direction => "direction",
            Scope::TenantAndPolicy | Scope::TenantAndTest | Scope::Multiple => "subject",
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

/// An entry in the timeline of an incident.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) at: UnixSeconds,
    /// The name of the incident's cause, such as `node-down`.
    pub(crate) cause: String,
    /// The affected node or tenant. Empty if the incident concerns the whole cluster.
    pub(crate) subject: String,
    pub(crate) state: EventState,
    pub(crate) message: String,
}

impl From<IncidentEvent> for Item {
    fn from(event: IncidentEvent) -> Item {
        let IncidentEvent { at, cause, subject, state, text } = event;
        Item::Event(Event { at, cause: cause.to_string(), subject, state, message: text })
    }
}

impl Event {
    /// Returns `common`, together with tags for the cause, the subject and the state.
    pub(super) fn tags(&self, common: &Tags) -> Tags {
        let state = self.state.as_str();
        with_tags(common, [("cause", &*self.cause), ("subject", &*self.subject), ("state", state)])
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
