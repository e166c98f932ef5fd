//! Opens, escalates and resolves incidents, poll by poll.

use super::{
    cause::{Cause, Diagnosis},
    diagnose::{Evidence, RecentRates},
    drills::without_drills,
    facts::{self, Fact},
    journal::Journal,
    legacy::{self, IncidentJson},
    planned::PlannedChanges,
    record::{Event, EventState, Incident, IncidentEvent, IncidentId, State},
    rules::{self, Action, Rule, RuleId, Run},
    symptoms::{Onset, Symptoms, is_hit_ratio},
    thresholds::is_harmful,
    window::Window,
};
use crate::{
    markers::{Marker, Source, Tone},
    series::{Metric, Signals, TimeRange, UnixSeconds},
    snapshot::Snapshot,
    store::Store,
};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// An election briefly looks like a lost majority, so that and an unreachable cluster must show in this many polls of the window.
pub(super) const OUTAGE_POLLS: u32 = 4;

/// An outage explains the anomalies that begin within this time of its start or end.
pub(super) const RECENT_OUTAGE_S: f64 = 30.0;

/// The outcome of one poll.
#[derive(Clone, Copy)]
pub(crate) struct Observation<'a> {
    pub(crate) at: UnixSeconds,
    /// The new snapshot, or why the poll failed.
    pub(crate) snapshot: Result<&'a Snapshot, &'a str>,
    /// The last successful snapshot before this poll, or the default.
    pub(crate) previous: &'a Snapshot,
    pub(crate) signals: &'a Signals,
}

/// An incident without its timeline.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct IncidentSummary {
    pub(crate) id: IncidentId,
    pub(crate) cause: Cause,
    pub(crate) subject: String,
    pub(super) state: State,
    pub(crate) began: UnixSeconds,
    pub(crate) ended: Option<UnixSeconds>,
    /// A few words that name the cause and the subject.
    pub(crate) title: String,
    /// One sentence that says what opened the incident.
    pub(crate) summary: String,
}

impl IncidentSummary {
    pub(super) fn of(incident: &Incident) -> IncidentSummary {
        IncidentSummary {
            id: incident.id,
            cause: incident.cause,
            subject: incident.subject.clone(),
            state: incident.state(),
            began: incident.began,
            ended: incident.ended,
            title: incident.title(),
            summary: incident.summary(),
        }
    }
}

/// A rule that is to run now.
pub(super) struct DueRule<'r> {
    pub(super) rule: &'r Rule,
    pub(super) action: Action,
    pub(super) incident: Incident,
}

/// Why an incident cannot be acknowledged.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum AcknowledgeError {
    #[error("there is no incident {0}")]
    NotFound(IncidentId),
    #[error("incident {0} is already resolved")]
    Resolved(IncidentId),
    #[error("incident {id} has already been acknowledged by {by}")]
    Acknowledged { id: IncidentId, by: String },
}

/// All incidents, and the state of their detection.
pub(crate) struct Incidents {
    journal: Journal,
    /// The polls in which each fact held. A fact is removed when its window is clear.
    facts: BTreeMap<Diagnosis, Window>,
    symptoms: Symptoms,
    planned: PlannedChanges,
    rates: RecentRates,
    /// The events that [`take_events`](Self::take_events) has not returned yet.
    new_events: Vec<IncidentEvent>,
}

impl Incidents {
    /// Loads the stored incidents, and imports those of a JSON state file.
    pub(crate) fn open(store: &Store, legacy: Option<&Value>) -> Incidents {
        let mut journal = Journal::open(store);
        if let Some(state_file) = legacy {
            legacy::import(&mut journal, state_file);
        }
        let mut symptoms = Symptoms::default();
        for incident in journal.all_open() {
            for (series, baseline) in &incident.baselines {
                symptoms.resume(incident.began, series, *baseline, incident.diagnosis());
            }
        }
        Incidents {
            journal,
            facts: BTreeMap::new(),
            symptoms,
            planned: PlannedChanges::default(),
            rates: RecentRates::default(),
            new_events: Vec::new(),
        }
    }

    /// Updates the incidents after a poll.
    pub(crate) fn observe(&mut self, observation: Observation<'_>, rules: &[Rule]) {
        let Observation { at, snapshot, previous, signals } = observation;
        match snapshot {
            Ok(snapshot) => {
                self.planned.observe(at, snapshot, previous);
                self.observe_facts(at, facts::of(snapshot, previous, &self.planned));
                let signals = without_drills(signals);
                self.observe_signals(at, snapshot, &signals);
                self.resolve(at, &signals);
            }
            // Nothing is known to be over while the cluster does not reply.
            Err(error) => {
                self.observe_facts(at, vec![Fact::new(Cause::Unreachable.of_cluster(), error.to_owned())])
            }
        }
        self.escalate(at, rules);
        self.journal.prune_incidents();
        self.journal.prune_runs(|run| run.has_expired(rules, at));
    }

    fn observe_facts(&mut self, at: UnixSeconds, mut facts: Vec<Fact>) {
        facts.retain(|fact| !fact.only_prolongs || self.journal.find_open(&fact.diagnosis).is_some());
        for fact in &facts {
            self.facts.entry(fact.diagnosis.clone()).or_default();
        }
        self.facts.retain(|diagnosis, window| {
            window.push(facts.iter().any(|fact| fact.diagnosis == *diagnosis));
            !window.is_clear()
        });
        for Fact { diagnosis, evidence, .. } in facts {
            let polls = self.facts.get(&diagnosis).map_or(0, |window| window.count());
            if matches!(diagnosis.cause, Cause::Unreachable | Cause::NoMajority) && polls < OUTAGE_POLLS {
                continue;
            }
            // Every loss of data is news, whereas the other facts repeat at each poll.
            if diagnosis.cause == Cause::DataLost || self.journal.find_open(&diagnosis).is_none() {
                let id = self.find_or_open(at, diagnosis);
                self.record(id, at, Event::Observed { evidence });
            }
        }
    }

    fn observe_signals(&mut self, at: UnixSeconds, snapshot: &Snapshot, signals: &Signals) {
        self.rates.observe(signals);
        let onsets = self.symptoms.observe(at, signals, self.planned.is_in_progress(at));
        for onset in onsets {
            let diagnosis = self.diagnose(at, &onset, snapshot);
            self.symptoms.attribute(at, &onset, diagnosis.clone());
            let id = self.find_or_open(at, diagnosis);
            let Onset { series, value, baseline } = onset;
            let has =
                |series| self.journal.get(id).is_some_and(|incident| incident.baselines.contains_key(series));
            if has(&series) {
                continue;
            }
            if series.metric == Metric::TenantHitRatio && has(&Metric::HitRatio.id()) {
                // The cluster's hit ratio has been reported, so this would only notify everyone twice.
                self.journal.add_series(id, series, baseline);
            } else {
                self.record(id, at, Event::Anomaly { series, value, baseline });
            }
        }
    }

    fn diagnose(&self, at: UnixSeconds, onset: &Onset, snapshot: &Snapshot) -> Diagnosis {
        let is_recent =
            |incident: &&Incident| at - incident.ended.unwrap_or(incident.began) < RECENT_OUTAGE_S;
        let outages = self.journal.all().filter(|incident| incident.cause.is_outage()).filter(is_recent);
        let stopped_node =
            snapshot.status.nodes.iter().find(|node| self.planned.presence(node).is_within_grace(at));
        let evidence = Evidence {
            series: &onset.series,
            // A hit ratio can become a symptom before the series that would explain it are trained.
            anomalous: self.symptoms.anomalous(is_hit_ratio(onset.series.metric)),
            outage: outages.map(Incident::diagnosis).min(),
            stopped_node: stopped_node.map(|node| node.name.as_str()),
            symptoms: &self.symptoms,
            rates: &self.rates,
            snapshot,
        };
        evidence.probable_cause()
    }

    /// Ends the incidents that have neither a fact nor a symptom any more.
    fn resolve(&mut self, at: UnixSeconds, signals: &Signals) {
        let last_event = |incident: &Incident| {
            let persists = incident.baselines.iter().any(|(series, baseline)| {
                signals.get(series).is_some_and(|value| is_harmful(series.metric, value, *baseline))
            });
            (incident.id, if persists { Event::BecameBaseline } else { Event::Resolved })
        };
        let over = self.journal.all_open().filter(|incident| !self.has_evidence(&incident.diagnosis()));
        for (id, event) in Vec::from_iter(over.map(last_event)) {
            self.record(id, at, event);
        }
    }

    fn escalate(&mut self, at: UnixSeconds, rules: &[Rule]) {
        let is_due =
            |incident: &&Incident| rules::next_escalation(rules, incident).is_some_and(|due| at >= due);
        let due = self.journal.all_open().filter(is_due).map(|incident| (incident.id, at - incident.began));
        for (id, open_for_s) in Vec::from_iter(due) {
            self.record(id, at, Event::Escalated { open_for_s });
        }
    }

    fn has_evidence(&self, diagnosis: &Diagnosis) -> bool {
        self.facts.contains_key(diagnosis) || self.symptoms.has_symptom(diagnosis)
    }

    /// Returns true if the problem showed in the latest poll. Otherwise it may be over, although its incident is still open.
    fn is_acute(&self, diagnosis: &Diagnosis) -> bool {
        self.facts.get(diagnosis).is_some_and(|window| window.held_in_latest_poll())
            || self.symptoms.is_acute(diagnosis)
    }

    fn find_or_open(&mut self, at: UnixSeconds, diagnosis: Diagnosis) -> IncidentId {
        if let Some(incident) = self.journal.find_open(&diagnosis) {
            return incident.id;
        }
        let id = self.journal.next_id(at);
        self.journal.insert(Incident::new(id, diagnosis, at));
        id
    }

    /// Adds an event to an incident's timeline, and queues it for the log and the exporters.
    pub(super) fn record(&mut self, id: IncidentId, at: UnixSeconds, event: Event) {
        let Some(incident) = self.journal.get(id) else { return };
        self.new_events.push(IncidentEvent {
            id,
            at,
            cause: incident.cause,
            subject: incident.subject.clone(),
            state: EventState::of(&event),
            text: event.to_string(),
        });
        self.journal.append(id, at, event);
    }

    /// Stops further escalations of an incident. Rules still act on it.
    pub(super) fn acknowledge(
        &mut self,
        id: IncidentId,
        at: UnixSeconds,
        by: String,
        note: Option<String>,
    ) -> Result<(), AcknowledgeError> {
        let incident = self.journal.get(id).ok_or(AcknowledgeError::NotFound(id))?;
        if !incident.is_open() {
            return Err(AcknowledgeError::Resolved(id));
        }
        if let Some(by) = incident.acknowledged_by.clone() {
            return Err(AcknowledgeError::Acknowledged { id, by });
        }
        self.record(id, at, Event::Acknowledged { by, note });
        Ok(())
    }

    /// Returns true if a rule that is not a dry run applies to an open incident.
    pub(super) fn needs_lease(&self, rules: &[Rule]) -> bool {
        self.journal
            .all_open()
            .any(|incident| rules.iter().any(|rule| rule.is_live() && rule.applies_to(incident)))
    }

    /// Returns the first rule that is due for each incident, and counts it as having run. Unless `may_act`, only dry runs are
    /// due.
    pub(super) fn take_due_rules<'r>(
        &mut self,
        at: UnixSeconds,
        rules: &'r [Rule],
        may_act: bool,
    ) -> Vec<DueRule<'r>> {
        let is_acute = |incident: &&Incident| self.is_acute(&incident.diagnosis());
        let mut due = Vec::new();
        for incident in Vec::from_iter(self.journal.all_open().filter(is_acute).cloned()) {
            let first_due = rules.iter().enumerate().find_map(|(position, rule)| {
                let runs = rules::counted_runs(rules, position, self.journal.runs());
                let is_due = (may_act || rule.dry_run) && rules::is_due(rule, &runs, &incident, at);
                rule.action.filter(|_| is_due).map(|action| (position, action))
            });
            if let Some((position, action)) = first_due {
                let rule = &rules[position];
                self.journal.add_run(Run {
                    rule: RuleId::of(rules, position),
                    at,
                    was_dry_run: rule.dry_run,
                });
                due.push(DueRule { rule, action, incident });
            }
        }
        due
    }

    pub(super) fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns the events that have been added to any timeline since the last call, oldest first.
    pub(crate) fn take_events(&mut self) -> Vec<IncidentEvent> {
        std::mem::take(&mut self.new_events)
    }

    pub(crate) fn open_count(&self) -> usize {
        self.journal.all_open().count()
    }

    /// Returns the open incidents, newest first.
    pub(crate) fn open_summaries(&self) -> Vec<IncidentSummary> {
        self.journal.all_open().rev().map(IncidentSummary::of).collect()
    }

    pub(crate) fn markers(&self, range: TimeRange, now: UnixSeconds) -> Vec<Marker> {
        let marker = |incident: &Incident| {
            let until = incident.ended.unwrap_or(now);
            range.overlaps(incident.began, until).then(|| Marker {
                source: Source::Incident,
                at: incident.began,
                until: Some(until),
                kind: "Incident",
                text: incident.title(),
                tone: Tone::Bad,
                link: Some(incident.id.path()),
            })
        };
        self.journal.all().filter_map(marker).collect()
    }

    /// Returns the field `incidents` of `/api/cluster`, newest first.
    pub(crate) fn legacy_json(&self) -> Vec<IncidentJson> {
        self.journal.all().rev().map(IncidentJson::of).collect()
    }
}
