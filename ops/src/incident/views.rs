//! What the Incidents page shows, as JSON.

use super::{
    cause::{Cause, SubjectKind},
    record::{Event, Incident},
    rules::{self, Action, DEFAULT_ESCALATE_AFTER_S, Rule},
    thresholds::{Unit, label},
    tracker::{IncidentSummary, Incidents},
};
use crate::series::{Metric, Scope, SeriesId, TimeRange, UnixSeconds};
use serde::Serialize;
use std::collections::BTreeSet;

/// The charts show at least this much time before and after an incident.
const MIN_CONTEXT_S: f64 = 300.0;

/// The reply of `/api/incidents`.
#[derive(Serialize)]
pub(super) struct ListView {
    now: UnixSeconds,
    /// Newest first.
    incidents: Vec<IncidentSummary>,
    rules: Vec<RuleView>,
    default_escalate_after_s: u32,
}

impl ListView {
    pub(super) fn new(incidents: &Incidents, rules: &[Rule], now: UnixSeconds) -> ListView {
        ListView {
            now,
            incidents: incidents.journal().all().rev().map(IncidentSummary::of).collect(),
            rules: (0..rules.len()).map(|position| RuleView::new(incidents, rules, position)).collect(),
            default_escalate_after_s: DEFAULT_ESCALATE_AFTER_S,
        }
    }
}

#[derive(Serialize)]
struct RuleView {
    when: Cause,
    subject: Option<String>,
    action: Option<Action>,
    /// `None` if the action has no factor.
    factor: Option<f64>,
    after_s: u32,
    cooldown_s: u32,
    max_per_hour: usize,
    escalate_after_s: Option<u32>,
    dry_run: bool,
    /// Runs are kept for a day.
    last_run: Option<UnixSeconds>,
}

impl RuleView {
    fn new(incidents: &Incidents, rules: &[Rule], position: usize) -> RuleView {
        let rule = &rules[position];
        RuleView {
            when: rule.when,
            subject: rule.subject.clone(),
            action: rule.action,
            factor: rule.action.is_some_and(Action::uses_factor).then_some(rule.factor),
            after_s: rule.after_s,
            cooldown_s: rule.cooldown_s,
            max_per_hour: rule.max_per_hour,
            escalate_after_s: rule.escalate_after_s,
            dry_run: rule.dry_run,
            last_run: rules::counted_runs(rules, position, incidents.journal().runs())
                .into_iter()
                .reduce(f64::max),
        }
    }
}

/// The reply of `/api/incidents/{id}`.
#[derive(Serialize)]
pub(super) struct DetailView {
    now: UnixSeconds,
    #[serde(flatten)]
    summary: IncidentSummary,
    meaning: &'static str,
    advice: &'static str,
    acknowledged_by: Option<String>,
    next_escalation: Option<UnixSeconds>,
    /// The nodes and tenants that the incident names, or whose series are anomalous.
    affected: BTreeSet<Affected>,
    timeline: Vec<EntryView>,
    /// The number of events that were removed from the middle of the timeline.
    omitted_events: usize,
    /// The rules that apply to the incident.
    rules: Vec<RuleView>,
    chart_range: TimeRange,
    charts: Vec<ChartView>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Affected {
    kind: SubjectKind,
    name: String,
}

#[derive(Serialize)]
struct EntryView {
    at: UnixSeconds,
    text: String,
    #[serde(flatten)]
    event: Event,
}

#[derive(Serialize)]
struct ChartView {
    series: SeriesId,
    title: String,
    unit: Unit,
    /// `None` unless the series was anomalous.
    baseline: Option<f64>,
}

impl DetailView {
    pub(super) fn new(
        incidents: &Incidents,
        incident: &Incident,
        rules: &[Rule],
        now: UnixSeconds,
    ) -> DetailView {
        let description = incident.cause.description();
        let entries = incident.timeline.iter();
        let event_count = incident.timeline.last().map_or(0, |last| last.number as usize + 1);
        let applying = (0..rules.len()).filter(|position| rules[*position].applies_to(incident));
        DetailView {
            now,
            summary: IncidentSummary::of(incident),
            meaning: description.meaning,
            advice: description.advice,
            acknowledged_by: incident.acknowledged_by.clone(),
            next_escalation: rules::next_escalation(rules, incident),
            affected: affected(incident),
            timeline: entries
                .map(|entry| EntryView {
                    at: entry.at,
                    text: entry.event.sentence(&incident.subject),
                    event: entry.event.clone(),
                })
                .collect(),
            omitted_events: event_count.saturating_sub(incident.timeline.len()),
            rules: applying.map(|position| RuleView::new(incidents, rules, position)).collect(),
            chart_range: chart_range(incident, now),
            charts: charts(incident),
        }
    }
}

fn subject_kind(metric: Metric) -> Option<SubjectKind> {
    match metric.scope() {
        Scope::Node => Some(SubjectKind::Node),
        Scope::Tenant => Some(SubjectKind::Tenant),
        _ => None,
    }
}

fn affected(incident: &Incident) -> BTreeSet<Affected> {
    let named = |kind: Option<SubjectKind>, name: &str| {
        kind.filter(|_| !name.is_empty()).map(|kind| Affected { kind, name: name.to_owned() })
    };
    let of_series =
        incident.baselines.keys().filter_map(|series| named(subject_kind(series.metric), &series.subject));
    of_series.chain(named(incident.cause.subject_kind(), &incident.subject)).collect()
}

fn chart_range(incident: &Incident, now: UnixSeconds) -> TimeRange {
    let ended = incident.ended.unwrap_or(now);
    let context_s = MIN_CONTEXT_S.max((ended - incident.began) / 4.0);
    TimeRange { from: incident.began - context_s, to: (ended + context_s).min(now).max(incident.began) }
}

/// Returns a chart for each anomalous series, followed by the usual ones for the cause.
fn charts(incident: &Incident) -> Vec<ChartView> {
    let series_of = |metric: &Metric| match subject_kind(*metric) {
        None => Some(metric.id()),
        kind if kind == incident.cause.subject_kind() && !incident.subject.is_empty() => {
            Some(metric.of(&incident.subject))
        }
        Some(_) => None,
    };
    let usual = incident.cause.description().charts.iter().filter_map(series_of);
    let all = incident
        .baselines
        .keys()
        .cloned()
        .chain(usual.filter(|series| !incident.baselines.contains_key(series)));
    all.map(|series| ChartView {
        title: label(&series),
        unit: Unit::of(series.metric),
        baseline: incident.baselines.get(&series).copied(),
        series,
    })
    .collect()
}
