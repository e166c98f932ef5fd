//! The events that charts show as markers. Incidents, learning and rollouts each contribute theirs.

use crate::series::UnixSeconds;
use serde::Serialize;

/// Something that happened at a moment, or during a span of time.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Marker {
    pub(crate) source: Source,
    pub(crate) at: UnixSeconds,
    /// The end of a span. For one that has not ended, it is the present.
    pub(crate) until: Option<UnixSeconds>,
    /// What the chart's legend calls events like this.
    pub(crate) kind: &'static str,
    pub(crate) text: String,
    pub(crate) tone: Tone,
    /// The path of the console's page that has the details.
    pub(crate) link: Option<String>,
}

/// The part of the system that an event comes from. A chart selects its markers by this.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Source {
    Incident,
    Learning,
    Rollout,
}

/// How an event should strike the viewer, which decides its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Tone {
    Good,
    Info,
    Warn,
    Bad,
}
