//! An incident, and the events in its timeline.

use super::{
    cause::{Cause, Diagnosis},
    thresholds::{Unit, abbreviate, label},
};
use crate::series::{SeriesId, UnixSeconds};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// Incidents are numbered from 1 in the order in which they were opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct IncidentId(pub(super) u64);

impl IncidentId {
    /// Returns the path of the incident's page in the console.
    pub(super) fn path(self) -> String {
        format!("/incidents/{self}")
    }
}

impl fmt::Display for IncidentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum State {
    Open,
    Escalated,
    /// An operator is handling the incident, so it is not escalated any more.
    Acknowledged,
    Resolved,
}

/// Something that is or was wrong with the cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Incident {
    pub(super) id: IncidentId,
    pub(super) cause: Cause,
    /// The name of a node or tenant, or empty.
    pub(super) subject: String,
    pub(super) began: UnixSeconds,
    pub(super) ended: Option<UnixSeconds>,
    pub(super) last_escalated: Option<UnixSeconds>,
    pub(super) acknowledged_by: Option<String>,
    /// The anomalous series, each with the value that it had before.
    pub(super) baselines: BTreeMap<SeriesId, f64>,
    /// Oldest first. Each entry is stored separately, to keep the stored values small.
    #[serde(skip)]
    pub(super) timeline: Vec<Entry>,
}

impl Incident {
    pub(super) fn new(id: IncidentId, diagnosis: Diagnosis, began: UnixSeconds) -> Incident {
        Incident {
            id,
            cause: diagnosis.cause,
            subject: diagnosis.subject,
            began,
            ended: None,
            last_escalated: None,
            acknowledged_by: None,
            baselines: BTreeMap::new(),
            timeline: Vec::new(),
        }
    }

    pub(super) fn diagnosis(&self) -> Diagnosis {
        self.cause.of(&self.subject)
    }

    pub(super) fn is_open(&self) -> bool {
        self.ended.is_none()
    }

    pub(super) fn state(&self) -> State {
        if self.ended.is_some() {
            State::Resolved
        } else if self.acknowledged_by.is_some() {
            State::Acknowledged
        } else if self.last_escalated.is_some() {
            State::Escalated
        } else {
            State::Open
        }
    }

    /// Returns a few words that name the cause and the subject.
    pub(super) fn title(&self) -> String {
        let title = self.cause.description().title;
        if self.subject.is_empty() { title.to_owned() } else { format!("{title}: {}", self.subject) }
    }

    /// Returns one sentence that says what opened the incident.
    pub(super) fn summary(&self) -> String {
        self.timeline.first().map_or_else(|| self.title(), |entry| entry.event.sentence(&self.subject))
    }

    /// Appends an event to the timeline, and updates the state to match.
    pub(super) fn apply(&mut self, at: UnixSeconds, event: Event) -> &Entry {
        match &event {
            Event::Anomaly { series, baseline, .. } => {
                self.baselines.insert(series.clone(), *baseline);
            }
            Event::Escalated { .. } => self.last_escalated = Some(at),
            Event::Acknowledged { by, .. } => self.acknowledged_by = Some(by.clone()),
            Event::Resolved | Event::BecameBaseline => self.ended = Some(at),
            Event::Observed { .. }
            | Event::DryRun { .. }
            | Event::Remediated { .. }
            | Event::RemediationFailed { .. }
            | Event::CannotRemediate { .. } => {}
        }
        let position = self.timeline.len();
        let number = self.timeline.last().map_or(0, |last| last.number + 1);
        self.timeline.push(Entry { number, at, event });
        &self.timeline[position]
    }
}

/// An event in a timeline.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Counts the incident's events from 0. Numbers are missing where a long timeline was shortened.
    pub(super) number: u32,
    pub(super) at: UnixSeconds,
    pub(super) event: Event,
}

/// What was observed or done. An `action` is a phrase such as "drain node-3".
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum Event {
    /// The cluster's status shows a problem.
    Observed {
        evidence: String,
    },
    Anomaly {
        series: SeriesId,
        value: f64,
        baseline: f64,
    },
    DryRun {
        action: String,
    },
    Remediated {
        action: String,
    },
    RemediationFailed {
        action: String,
        error: String,
    },
    /// A rule was due, but its action does not apply to the cluster as it is.
    CannotRemediate {
        reason: String,
    },
    Escalated {
        open_for_s: f64,
    },
    Acknowledged {
        by: String,
        note: Option<String>,
    },
    Resolved,
    /// The incident is closed because its anomaly has lasted so long that it counts as normal.
    BecameBaseline,
}

impl Event {
    /// Returns the text for the console. The incident's subject is a name, so it is never capitalized.
    pub(super) fn sentence(&self, subject: &str) -> String {
        match self {
            Event::Observed { evidence } => {
                let mut sentence = format!("{}.", evidence.trim_end_matches('.'));
                let begins_with_name = !subject.is_empty() && sentence.starts_with(subject);
                if let Some(first) = sentence.get_mut(..1).filter(|_| !begins_with_name) {
                    first.make_ascii_uppercase();
                }
                sentence
            }
            Event::Anomaly { series, value, baseline } => {
                let unit = Unit::of(series.metric);
                let verb = if value < baseline { "fell" } else { "rose" };
                format!(
                    "{} {verb} from {} to {}.",
                    label(series),
                    unit.format(*baseline),
                    unit.format(*value)
                )
            }
            Event::DryRun { action } => format!("A rule would {action}, but it is a dry run."),
            Event::Remediated { action } => format!("A rule ran its action: {action}."),
            Event::RemediationFailed { action, error } => format!("A rule could not {action}: {error}."),
            Event::CannotRemediate { reason } => format!("A rule could not act: {reason}."),
            Event::Escalated { open_for_s } if *open_for_s < 120.0 => {
                format!("Escalated after {open_for_s:.0} s.")
            }
            Event::Escalated { open_for_s } => format!("Escalated after {:.0} min.", open_for_s / 60.0),
            Event::Acknowledged { by, note: None } => format!("Acknowledged by {by}."),
            Event::Acknowledged { by, note: Some(note) } => format!("Acknowledged by {by}: {note}"),
            Event::Resolved => "Resolved.".to_owned(),
            Event::BecameBaseline => {
                "Closed, because the anomaly persists and is now the baseline.".to_owned()
            }
        }
    }
}

/// The text for the log and the exporters. Users' alerts match on it, so it must not change.
impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Observed { evidence } => f.write_str(evidence),
            Event::Anomaly { series, value, baseline } => {
                write!(f, "{series} is {} (baseline {})", abbreviate(*value), abbreviate(*baseline))
            }
            Event::DryRun { action } => write!(f, "dry run: would {action}"),
            Event::Remediated { action } => write!(f, "remediation: {action}"),
            Event::RemediationFailed { action, error } => write!(f, "could not {action}: {error}"),
            Event::CannotRemediate { reason } => write!(f, "cannot remediate: {reason}"),
            Event::Escalated { open_for_s } => write!(f, "escalated: open for {open_for_s:.0} s"),
            Event::Acknowledged { by, note: None } => write!(f, "acknowledged by {by}"),
            Event::Acknowledged { by, note: Some(note) } => write!(f, "acknowledged by {by}: {note}"),
            Event::Resolved => f.write_str("resolved"),
            Event::BecameBaseline => f.write_str("closed: the anomaly persists and is now the baseline"),
        }
    }
}

/// A new entry in an incident's timeline, to be logged and exported.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct IncidentEvent {
    pub(crate) id: IncidentId,
    pub(crate) at: UnixSeconds,
    pub(crate) cause: Cause,
    pub(crate) subject: String,
    pub(crate) state: EventState,
    pub(crate) text: String,
}

/// The `state` of an exported event. Receivers know only these three values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum EventState {
    Open,
    /// The event is an escalation.
    Escalated,
    Resolved,
}

impl EventState {
    pub(super) fn of(event: &Event) -> EventState {
        match event {
            Event::Escalated { .. } => EventState::Escalated,
            Event::Resolved | Event::BecameBaseline => EventState::Resolved,
            _ => EventState::Open,
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            EventState::Open => "open",
            EventState::Escalated => "escalated",
            EventState::Resolved => "resolved",
        }
    }
}
