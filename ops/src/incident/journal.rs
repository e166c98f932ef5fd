//! Keeps the incidents and the rules' runs in memory, and writes every change through to the store.

use super::{
    cause::Diagnosis,
    record::{Entry, Event, Incident, IncidentId},
    rules::Run,
};
use crate::{
    series::{SeriesId, UnixSeconds},
    store::{Store, Table},
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of resolved incidents that are kept.
pub(super) const KEPT_INCIDENTS: usize = 200;

/// A longer timeline loses entries from its middle, which keeps how the incident began and what happened last.
pub(super) const KEPT_ENTRIES: usize = 50;

#[derive(Serialize, Deserialize)]
struct StoredEntry {
    incident: IncidentId,
    entry: Entry,
}

pub(super) struct Journal {
    incidents: BTreeMap<IncidentId, Incident>,
    /// Keyed by a sequence number.
    runs: BTreeMap<u64, Run>,
    incident_table: Table<Incident>,
    entry_table: Table<StoredEntry>,
    run_table: Table<Run>,
    /// Whether the disk could not be read at startup, and so may hold records that were not loaded.
    is_incomplete: bool,
}

/// Returns the number of a new record. Records that were not loaded must not be overwritten when the disk recovers, so their
/// numbers are avoided by counting on from the time, which is larger than any of them.
fn next_number(last: Option<u64>, is_incomplete: bool, at: UnixSeconds) -> u64 {
    last.map_or(if is_incomplete { at as u64 } else { 1 }, |last| last + 1)
}

/// Pads a number so that the keys sort in its order.
fn key(number: u64) -> String {
    format!("{number:012}")
}

fn entry_key(incident: IncidentId, entry: &Entry) -> String {
    format!("{}/{}", key(incident.0), key(entry.number.into()))
}

impl Journal {
    pub(super) fn open(store: &Store) -> Journal {
        let incident_table = store.table::<Incident>("incidents");
        let entry_table = store.table::<StoredEntry>("incident_events");
        let run_table = store.table::<Run>("rule_runs");
        let mut incidents: BTreeMap<IncidentId, Incident> =
            incident_table.load().into_iter().map(|(_, incident)| (incident.id, incident)).collect();
        for (key, stored) in entry_table.load() {
            match incidents.get_mut(&stored.incident) {
                Some(incident) => incident.timeline.push(stored.entry),
                None => entry_table.remove(&key),
            }
        }
        let runs =
            run_table.load().into_iter().filter_map(|(key, run)| Some((key.parse().ok()?, run))).collect();
        let is_incomplete = store.error().is_some();
        Journal { incidents, runs, incident_table, entry_table, run_table, is_incomplete }
    }

    /// Returns all incidents, oldest first.
    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = &Incident> {
        self.incidents.values()
    }

    pub(super) fn all_open(&self) -> impl DoubleEndedIterator<Item = &Incident> {
        self.all().filter(|incident| incident.is_open())
    }

    pub(super) fn get(&self, id: IncidentId) -> Option<&Incident> {
        self.incidents.get(&id)
    }

    pub(super) fn find_open(&self, diagnosis: &Diagnosis) -> Option<&Incident> {
        self.all_open()
            .find(|incident| incident.cause == diagnosis.cause && incident.subject == diagnosis.subject)
    }

    /// The newest incident is never removed, so no id is used twice.
    pub(super) fn next_id(&self, at: UnixSeconds) -> IncidentId {
        IncidentId(next_number(self.incidents.keys().next_back().map(|id| id.0), self.is_incomplete, at))
    }

    pub(super) fn insert(&mut self, incident: Incident) {
        self.incident_table.put(key(incident.id.0), &incident);
        for entry in &incident.timeline {
            let stored = StoredEntry { incident: incident.id, entry: entry.clone() };
            self.entry_table.put(entry_key(incident.id, entry), &stored);
        }
        self.incidents.insert(incident.id, incident);
    }

    /// Adds an event to an incident's timeline.
    pub(super) fn append(&mut self, id: IncidentId, at: UnixSeconds, event: Event) {
        let Some(incident) = self.incidents.get_mut(&id) else { return };
        let entry = incident.apply(at, event).clone();
        self.entry_table.put(entry_key(id, &entry), &StoredEntry { incident: id, entry });
        self.incident_table.put(key(id.0), incident);
        if incident.timeline.len() > KEPT_ENTRIES {
            let removed = incident.timeline.remove(KEPT_ENTRIES / 2);
            self.entry_table.remove(entry_key(id, &removed));
        }
    }

    /// Adds a series to an incident without an event.
    pub(super) fn add_series(&mut self, id: IncidentId, series: SeriesId, baseline: f64) {
        let Some(incident) = self.incidents.get_mut(&id) else { return };
        incident.baselines.insert(series, baseline);
        self.incident_table.put(key(id.0), incident);
    }

    /// Removes the oldest resolved incidents beyond [`KEPT_INCIDENTS`].
    pub(super) fn prune_incidents(&mut self) {
        let resolved = self.all().rev().filter(|incident| !incident.is_open());
        let surplus: Vec<IncidentId> = resolved.skip(KEPT_INCIDENTS).map(|incident| incident.id).collect();
        for incident in surplus.iter().filter_map(|id| self.incidents.remove(id)) {
            self.incident_table.remove(key(incident.id.0));
            for entry in &incident.timeline {
                self.entry_table.remove(entry_key(incident.id, entry));
            }
        }
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.values()
    }

    pub(super) fn add_run(&mut self, run: Run) {
        let number = next_number(self.runs.keys().next_back().copied(), self.is_incomplete, run.at);
        self.run_table.put(key(number), &run);
        self.runs.insert(number, run);
    }

    pub(super) fn prune_runs(&mut self, has_expired: impl Fn(&Run) -> bool) {
        self.runs.retain(|number, run| {
            let has_expired = has_expired(run);
            if has_expired {
                self.run_table.remove(key(*number));
            }
            !has_expired
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_avoid_those_on_a_disk_that_could_not_be_read() {
        assert_eq!(next_number(None, false, 1.8e9), 1);
        assert_eq!(next_number(Some(7), false, 1.8e9), 8);
        assert_eq!(next_number(None, true, 1.8e9), 1_800_000_000);
        assert_eq!(next_number(Some(1_800_000_000), true, 1.9e9), 1_800_000_001);
    }
}
