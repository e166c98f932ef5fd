//! The older JSON form of incidents: it is imported from a JSON state file, and is still part of `/api/cluster`.

use super::{
    cause::Cause,
    journal::Journal,
    record::{Event, Incident, IncidentId, State},
    rules::{RuleId, Run},
};
use crate::series::{SeriesId, TimeRange, UnixSeconds};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The fields that both uses share.
#[derive(Serialize, Deserialize)]
struct LegacyIncident {
    cause: Cause,
    subject: String,
    began: UnixSeconds,
    ended: Option<UnixSeconds>,
    /// The baselines of the anomalous series.
    series: BTreeMap<String, f64>,
    /// The timeline, as pairs of a time and a text.
    story: Vec<(UnixSeconds, String)>,
    escalated: Option<UnixSeconds>,
    /// The number of entries of `story` that have been logged and exported.
    told: usize,
}

/// An element of `incidents` in `/api/cluster`.
#[derive(Serialize)]
pub(crate) struct IncidentJson {
    id: IncidentId,
    state: State,
    #[serde(flatten)]
    legacy: LegacyIncident,
}

impl IncidentJson {
    pub(super) fn of(incident: &Incident) -> IncidentJson {
        let legacy = LegacyIncident {
            cause: incident.cause,
            subject: incident.subject.clone(),
            began: incident.began,
            ended: incident.ended,
            series: incident
                .baselines
                .iter()
                .map(|(series, baseline)| (series.to_string(), *baseline))
                .collect(),
            story: incident.timeline.iter().map(|entry| (entry.at, entry.event.to_string())).collect(),
            escalated: incident.last_escalated,
            told: incident.timeline.len(),
        };
        IncidentJson { id: incident.id, state: incident.state(), legacy }
    }

    pub(crate) fn cause(&self) -> Cause {
        self.legacy.cause
    }

    /// Returns true if the series was anomalous during the incident.
    pub(crate) fn was_found_in(&self, series: &SeriesId) -> bool {
        self.legacy.series.contains_key(&series.to_string())
    }

    /// Returns the time during which the incident was open.
    pub(crate) fn span(&self, now: UnixSeconds) -> TimeRange {
        TimeRange { from: self.legacy.began, to: self.legacy.ended.unwrap_or(now) }
    }
}

/// Adds the incidents and the rules' runs of a JSON state file. Importing the same file again adds nothing.
pub(super) fn import(journal: &mut Journal, state_file: &Value) {
    // The file has the newest incident first.
    for legacy in elements::<LegacyIncident>(&state_file["incidents"]["all"]).into_iter().rev() {
        let incident = convert(journal.next_id(legacy.began), legacy);
        let is_known =
            |other: &Incident| other.began == incident.began && other.diagnosis() == incident.diagnosis();
        if !journal.all().any(is_known) {
            journal.insert(incident);
        }
    }
    for (at, position) in elements::<(UnixSeconds, usize)>(&state_file["acts"]) {
        let run = Run { rule: RuleId::Position(position), at, was_dry_run: was_dry_run(journal, at) };
        if !journal.runs().any(|other| *other == run) {
            journal.add_run(run);
        }
    }
}

/// Decodes the elements of an array, and skips those that are damaged.
fn elements<'v, T: Deserialize<'v>>(array: &'v Value) -> Vec<T> {
    let decode = |element| {
        let warn =
            |error: &serde_json::Error| tracing::warn!(%error, "skipping a damaged entry of the state file");
        T::deserialize(element).inspect_err(warn).ok()
    };
    array.as_array().into_iter().flatten().filter_map(decode).collect()
}

fn convert(id: IncidentId, legacy: LegacyIncident) -> Incident {
    let mut incident = Incident::new(id, legacy.cause.of(legacy.subject), legacy.began);
    for (at, text) in legacy.story {
        incident.apply(at, parse(&text).unwrap_or(Event::Observed { evidence: text }));
    }
    incident.ended = legacy.ended;
    incident.last_escalated = legacy.escalated;
    let baselines =
        legacy.series.into_iter().filter_map(|(name, baseline)| Some((name.parse().ok()?, baseline)));
    incident.baselines = baselines.collect();
    incident
}

/// Returns the event that has this text. Anomalies are not recognized, because their text has only rounded values.
fn parse(text: &str) -> Option<Event> {
    let after = |prefix| text.strip_prefix(prefix).map(str::to_owned);
    let failure = || {
        let (action, error) = text.strip_prefix("could not ")?.split_once(": ")?;
        Some(Event::RemediationFailed { action: action.to_owned(), error: error.to_owned() })
    };
    let escalation = || {
        let open_for_s = text.strip_prefix("escalated: open for ")?.strip_suffix(" s")?.parse().ok()?;
        Some(Event::Escalated { open_for_s })
    };
    [Event::Resolved, Event::BecameBaseline]
        .into_iter()
        .find(|event| event.to_string() == text)
        .or_else(|| after("dry run: would ").map(|action| Event::DryRun { action }))
        .or_else(|| after("remediation: ").map(|action| Event::Remediated { action }))
        .or_else(|| after("cannot remediate: ").map(|reason| Event::CannotRemediate { reason }))
        .or_else(failure)
        .or_else(escalation)
}

/// The file does not say which runs were dry runs, but each run has left an event with the same time.
fn was_dry_run(journal: &Journal, at: UnixSeconds) -> bool {
    let events = || journal.all().flat_map(|incident| &incident.timeline).filter(|entry| entry.at == at);
    events().any(|entry| matches!(entry.event, Event::DryRun { .. }))
        && !events()
            .any(|entry| matches!(entry.event, Event::Remediated { .. } | Event::RemediationFailed { .. }))
}
