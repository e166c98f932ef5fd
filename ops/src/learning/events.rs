//! The drifts and fallbacks that the nodes have reported. The cluster has only counters, so `ops` notes the times.

use super::{
    feed::{LearningEvent, LearningStep},
    readings::{DriftScores, DriftTest, Readings, TenantReading, keep_highest},
};
use crate::{
    markers::{Marker, Source, Tone},
    series::UnixSeconds,
    store::{Store, Table},
};
use predis_model::drift::Thresholds;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Each node detects a change by itself. Detections within this time of the first are one event.
const SAME_DRIFT_S: f64 = 60.0;

/// The number of events that are kept. The oldest are dropped first.
pub(super) const MAX_EVENTS: usize = 4096;

/// Up to this number of nodes are named in a marker.
const MAX_NAMED_NODES: usize = 3;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Event {
    tenant: String,
    /// The time of the first poll that showed it.
    pub(super) at: UnixSeconds,
    /// The names of the nodes on which it happened.
    nodes: BTreeSet<String>,
    kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Drift {
        /// The highest scores of any node at its detection. Empty if the nodes are of an older release.
        scores: DriftScores,
        /// The tests whose scores were above the thresholds of that time.
        exceeded: Vec<DriftTest>,
    },
    /// A conventional policy evicts instead of `learned` on at least one node.
    Fallback { policies: BTreeSet<String>, ended_at: Option<UnixSeconds> },
}

pub(super) struct Events {
    table: Table<Event>,
    /// By their keys in the table, which sort by time.
    events: BTreeMap<String, Event>,
    /// The last value of each node's drift counter, by tenant and node.
    drifts: BTreeMap<String, BTreeMap<u64, f64>>,
    /// Stores `drifts`, so that a drift during a restart of `ops` is noticed afterwards.
    drift_table: Table<BTreeMap<u64, f64>>,
    /// The keys of the drifts that have not been exported yet.
    new_drifts: Vec<String>,
}

impl Events {
    pub(super) fn open(store: &Store) -> Events {
        let table = store.table("learning_events");
        let drift_table = store.table("learning_drift_counts");
        Events {
            events: table.load().into_iter().collect(),
            table,
            drifts: drift_table.load().into_iter().collect(),
            drift_table,
            new_drifts: Vec::new(),
        }
    }

    pub(super) fn observe(&mut self, at: UnixSeconds, readings: &Readings, thresholds: Option<Thresholds>) {
        // If no node has replied, nothing is known to have ended.
        if readings.is_empty() {
            return;
        }
        self.drifts.retain(|tenant, _| {
            let exists = readings.contains_key(tenant);
            if !exists {
                self.drift_table.remove(tenant);
            }
            exists
        });
        for (tenant, nodes) in readings {
            self.note_drift(tenant, nodes, at, thresholds);
            self.note_fallback(tenant, nodes, at);
        }
        for (tenant, counts) in &self.drifts {
            self.drift_table.put(tenant, counts);
        }
        self.end_fallbacks(readings, at);
        while self.events.len() > MAX_EVENTS
            && let Some((key, _)) = self.events.pop_first()
        {
            self.table.remove(&key);
        }
    }

    fn note_drift(
        &mut self,
        tenant: &str,
        nodes: &TenantReading,
        at: UnixSeconds,
        thresholds: Option<Thresholds>,
    ) {
        for (&id, node) in nodes {
            let Some(count) = node.drifts else { continue };
            // What a node had counted before the first poll happened at an unknown time.
            let previous = self.drifts.entry(tenant.to_owned()).or_default().insert(id, count);
            if previous.is_none_or(|previous| count <= previous) {
                continue;
            }
            let recent = self.last_drift(tenant).filter(|drift| at - drift.at <= SAME_DRIFT_S).cloned();
            let kind = Kind::Drift { scores: DriftScores::new(), exceeded: Vec::new() };
            let mut event = recent.unwrap_or_else(|| {
                let event = Event::new(tenant, at, kind);
                self.new_drifts.push(event.key());
                event
            });
            event.nodes.insert(node.name.clone());
            if let Kind::Drift { scores, exceeded } = &mut event.kind {
                keep_highest(scores, &node.detected_scores);
                let is_exceeded =
                    |test: &DriftTest| thresholds.is_some_and(|all| scores[test] > test.threshold(&all));
                *exceeded = scores.keys().copied().filter(is_exceeded).collect();
            }
            self.put(event);
        }
    }

    fn note_fallback(&mut self, tenant: &str, nodes: &TenantReading, at: UnixSeconds) {
        for node in nodes.values().filter(|node| node.is_in_fallback) {
            let open =
                self.events.values().rev().find(|event| event.tenant == tenant && event.is_open()).cloned();
            let kind = Kind::Fallback { policies: BTreeSet::new(), ended_at: None };
            let mut event = open.unwrap_or_else(|| Event::new(tenant, at, kind));
            event.nodes.insert(node.name.clone());
            if let Kind::Fallback { policies, .. } = &mut event.kind {
                policies.extend(node.active_policy.clone());
            }
            self.put(event);
        }
    }

    fn end_fallbacks(&mut self, readings: &Readings, at: UnixSeconds) {
        let lasts = |tenant: &str| {
            readings.get(tenant).is_some_and(|nodes| nodes.values().any(|node| node.is_in_fallback))
        };
        for (key, event) in &mut self.events {
            if let Kind::Fallback { ended_at: ended_at @ None, .. } = &mut event.kind
                && !lasts(&event.tenant)
            {
                *ended_at = Some(at);
                self.table.put(key, event);
            }
        }
    }

    fn put(&mut self, event: Event) {
        let key = event.key();
        if self.events.get(&key) != Some(&event) {
            self.table.put(&key, &event);
            self.events.insert(key, event);
        }
    }

    pub(super) fn last_drift(&self, tenant: &str) -> Option<&Event> {
        self.events
            .values()
            .rev()
            .find(|event| event.tenant == tenant && matches!(event.kind, Kind::Drift { .. }))
    }

    /// Returns the drifts that have begun since the last call, without their models.
    pub(super) fn take_new_drifts(&mut self) -> Vec<LearningEvent> {
        let drifts = self.new_drifts.drain(..).filter_map(|key| self.events.get(&key));
        let exported = |drift: &Event| LearningEvent {
            at: drift.at,
            step: LearningStep::Drift,
            tenant: drift.tenant.clone(),
            model: None,
            reason: drift.findings().unwrap_or_else(|| "the traffic has changed".to_owned()),
            text: drift.marker(drift.at).text,
        };
        drifts.map(exported).collect()
    }

    /// Returns each event's tenant and marker.
    pub(super) fn markers(&self, now: UnixSeconds) -> impl Iterator<Item = (&str, Marker)> {
        self.events.values().map(move |event| (event.tenant.as_str(), event.marker(now)))
    }
}

impl Event {
    fn new(tenant: &str, at: UnixSeconds, kind: Kind) -> Event {
        Event { tenant: tenant.to_owned(), at, nodes: BTreeSet::new(), kind }
    }

    fn key(&self) -> String {
        let kind = match self.kind {
            Kind::Drift { .. } => "drift",
            Kind::Fallback { .. } => "fallback",
        };
        format!("{:015.0}/{}/{kind}", self.at * 1000.0, self.tenant)
    }

    fn is_open(&self) -> bool {
        matches!(self.kind, Kind::Fallback { ended_at: None, .. })
    }

    /// Returns a test's score at the detection of this drift.
    pub(super) fn score(&self, test: DriftTest) -> Option<f64> {
        match &self.kind {
            Kind::Drift { scores, .. } => scores.get(&test).copied(),
            Kind::Fallback { .. } => None,
        }
    }

    /// Says what the tests that detected this drift have found, if that is known.
    fn findings(&self) -> Option<String> {
        let Kind::Drift { exceeded, .. } = &self.kind else { return None };
        let findings: Vec<&str> = exceeded.iter().map(|test| test.finding()).collect();
        (!findings.is_empty()).then(|| findings.join(", "))
    }

    fn marker(&self, now: UnixSeconds) -> Marker {
        let join = |names: &BTreeSet<String>| Vec::from_iter(names.iter().map(String::as_str)).join(", ");
        let nodes = if self.nodes.len() <= MAX_NAMED_NODES {
            join(&self.nodes)
        } else {
            format!("{} nodes", self.nodes.len())
        };
        let (text, until) = match &self.kind {
            Kind::Drift { .. } => match self.findings() {
                Some(findings) => (format!("Drift detected on {nodes}: {findings}"), None),
                None => (format!("Drift detected on {nodes}"), None),
            },
            Kind::Fallback { policies, ended_at } => {
                let policies =
                    if policies.is_empty() { "a conventional policy".to_owned() } else { join(policies) };
                (
                    format!("Fallback to {policies} on {nodes}, because it was ahead of learned"),
                    Some(ended_at.unwrap_or(now)),
                )
            }
        };
        let query =
            form_urlencoded::Serializer::new(String::new()).append_pair("tenant", &self.tenant).finish();
        Marker {
            source: Source::Learning,
            at: self.at,
            until,
            kind: if matches!(self.kind, Kind::Drift { .. }) { "Drift" } else { "Fallback" },
            text,
            tone: Tone::Warn,
            link: Some(format!("/learning?{query}")),
        }
    }
}
