//! Every model that `ops` has seen: where it came from, the evidence of its experiment, and each change of its status.

use crate::{
    markers::{Marker, Source, Tone},
    series::UnixSeconds,
    store::{Store, Table},
};
use predis_learn::evidence::{Evidence, Figures, Origin, Probation, is_under_test};
use predis_model::document::short;
use predis_proto::admin::{self, ExperimentReport, ModelStatus, ReportVersion};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The number of models that are kept after the cluster has forgotten them. The oldest are dropped first.
pub(super) const MAX_FORGOTTEN: usize = 256;

/// How often the evidence of a running experiment is saved. The nodes have it too.
const SAVE_RUNNING_S: f64 = 60.0;

/// The number of points of a history in one value of the store, which keeps the values at about 4 KB.
const POINTS_PER_VALUE: usize = 12;

/// A step in the life of a model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    Added,
    Trial,
    Promoted,
    Rejected,
    Retired,
    /// It returned to production because its successor was rolled back.
    Restored,
    RolledBack,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) at_ms: u64,
    pub(super) stage: Stage,
    /// Empty if none was given, or if the model had moved on before `ops` saw it.
    pub(super) reason: String,
}

/// A running experiment on real keys.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Trial {
    /// The share of the keys that the model manages, from 0 to 1.
    pub(super) share: f64,
    pub(super) ends_at_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Model {
    pub(super) id: String,
    pub(super) tenant: String,
    #[serde(with = "wire_status")]
    pub(super) status: ModelStatus,
    pub(super) reason: String,
    pub(super) added_at_ms: u64,
    pub(super) changed_at_ms: u64,
    pub(super) trial: Option<Trial>,
    pub(super) origin: Option<Origin>,
    /// Oldest first.
    pub(super) changes: Vec<Change>,
}

mod wire_status {
    use super::ModelStatus;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(status: &ModelStatus, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(status.as_str())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ModelStatus, D::Error> {
        String::deserialize(deserializer).map(|text| ModelStatus::from_wire(&text))
    }
}

impl Model {
    /// Adds a change, unless it is known. Only retirement and restoration can happen twice.
    fn note(&mut self, stage: Stage, at_ms: u64, reason: &str) {
        let can_repeat = matches!(stage, Stage::Retired | Stage::Restored);
        if !self.changes.iter().any(|known| known.stage == stage && (!can_repeat || known.at_ms == at_ms)) {
            self.changes.push(Change { at_ms, stage, reason: reason.to_owned() });
            self.changes.sort_by_key(|change| (change.at_ms, change.stage));
        }
    }

    /// Adds the changes that happened while `ops` was not watching, as far as the evidence shows them.
    fn complete_with(&mut self, evidence: &Evidence) {
        if let Some(at_ms) = evidence.trial_began_at_ms {
            self.note(Stage::Trial, at_ms, "");
        }
        let was_promoted =
            matches!(self.status, ModelStatus::Production | ModelStatus::Retired | ModelStatus::RolledBack);
        // A trainer that missed the promotion itself has the time of the next change instead.
        if let Some(at_ms) = evidence.ended_at_ms.filter(|at_ms| was_promoted && *at_ms < self.changed_at_ms)
        {
            self.note(Stage::Promoted, at_ms, "");
        }
    }

    pub(super) fn marker(&self, change: &Change) -> Option<Marker> {
        let id = short(&self.id);
        let (kind, what, tone) = match change.stage {
            Stage::Added => ("Candidate", format!("Model {id} became a candidate"), Tone::Info),
            Stage::Trial => {
                ("Experiment", format!("Experiment with model {id} began on real keys"), Tone::Info)
            }
            Stage::Promoted => ("Promotion", format!("Model {id} was promoted"), Tone::Good),
            Stage::Rejected => ("Rejection", format!("Model {id} was rejected"), Tone::Info),
            Stage::RolledBack => ("Rollback", format!("Model {id} was rolled back"), Tone::Bad),
            // These coincide with another model's promotion or rollback.
            Stage::Retired | Stage::Restored => return None,
        };
        Some(Marker {
            source: Source::Learning,
            at: change.at_ms as f64 / 1000.0,
            until: None,
            kind,
            text: if change.reason.is_empty() { what } else { format!("{what}: {}", change.reason) },
            tone,
            link: Some(format!("/learning/{id}")),
        })
    }
}

struct Experiment {
    evidence: Evidence,
    /// Since when the store has had an older state of the evidence, if it has.
    unsaved_since: Option<UnixSeconds>,
    saved_parts: SavedParts,
}

/// The number of values that an experiment's histories take in the store.
#[derive(Clone, Copy, Default)]
struct SavedParts {
    experiment: usize,
    probation: usize,
}

/// Replaces the `saved` parts of a history, and returns the new number of parts.
fn save_history(table: &Table<Vec<Figures>>, id: &str, history: &[Figures], saved: usize) -> usize {
    let parts = history.chunks(POINTS_PER_VALUE);
    let count = parts.len();
    for (part, points) in parts.enumerate() {
        table.put(history_key(id, part), &points.to_vec());
    }
    (count..saved).for_each(|part| table.remove(history_key(id, part)));
    count
}

fn history_key(id: &str, part: usize) -> String {
    format!("{id}/{part:04}")
}

/// Returns a copy of `evidence` without the points of its charts.
pub(super) fn without_histories(evidence: &Evidence) -> Evidence {
    let probation =
        evidence.probation.clone().map(|probation| Probation { history: Vec::new(), ..probation });
    Evidence { history: Vec::new(), probation, ..evidence.clone() }
}

pub(super) struct Lineage {
    model_table: Table<Model>,
    /// The evidence without its histories.
    evidence_table: Table<Evidence>,
    /// The histories in parts, under `ID/PART`.
    history_table: Table<Vec<Figures>>,
    /// The histories of probations, in the same form.
    probation_table: Table<Vec<Figures>>,
    models: BTreeMap<String, Model>,
    experiments: BTreeMap<String, Experiment>,
    /// The ids of the models that the cluster has now.
    listed: BTreeSet<String>,
    listed_at: UnixSeconds,
}

impl Lineage {
    pub(super) fn open(store: &Store) -> Lineage {
        let model_table = store.table("learning_models");
        let evidence_table = store.table("learning_evidence");
        let history_table = store.table::<Vec<Figures>>("learning_history");
        let saved = evidence_table.load().into_iter();
        let mut experiments: BTreeMap<String, Experiment> = saved
            .map(|(id, evidence)| {
                (id, Experiment { evidence, unsaved_since: None, saved_parts: SavedParts::default() })
            })
            .collect();
        for (key, part) in history_table.load() {
            if let Some(experiment) = key.split_once('/').and_then(|(id, _)| experiments.get_mut(id)) {
                experiment.evidence.history.extend(part);
                experiment.saved_parts.experiment += 1;
            }
        }
        let probation_table = store.table::<Vec<Figures>>("learning_probation_history");
        for (key, part) in probation_table.load() {
            if let Some(experiment) = key.split_once('/').and_then(|(id, _)| experiments.get_mut(id)) {
                experiment
                    .evidence
                    .probation
                    .iter_mut()
                    .for_each(|probation| probation.history.extend(&part));
                experiment.saved_parts.probation += 1;
            }
        }
        Lineage {
            models: model_table.load().into_iter().collect(),
            model_table,
            evidence_table,
            history_table,
            probation_table,
            experiments,
            listed: BTreeSet::new(),
            listed_at: 0.0,
        }
    }

    /// Records the cluster's list of models, which was requested at `at`.
    pub(super) fn update(&mut self, listed: &[admin::Model], at: UnixSeconds) {
        // An action lists the models too, and may overtake a poll. A larger step back is one of the clock.
        let overtaken_by_s = self.listed_at - at;
        if overtaken_by_s > 0.0 && overtaken_by_s < 2.0 * crate::snapshot::CALL_TIMEOUT.as_secs_f64() {
            return;
        }
        self.listed_at = at;
        self.listed = listed.iter().map(|model| model.id.clone()).collect();
        for model in listed {
            let known = self.models.get(&model.id).filter(|known| known.added_at_ms == model.added_at_ms);
            let mut updated = Model {
                id: model.id.clone(),
                tenant: model.tenant.clone(),
                status: model.status(),
                reason: model.reason.clone(),
                added_at_ms: model.added_at_ms,
                changed_at_ms: model.changed_at_ms,
                trial: model.trial.map(|trial| Trial {
                    share: f64::from(trial.share) / 10_000.0,
                    ends_at_ms: trial.ends_at_ms,
                }),
                origin: known
                    .map_or_else(|| Origin::of_document(&model.document), |known| known.origin.clone()),
                changes: known.map(|known| known.changes.clone()).unwrap_or_default(),
            };
            // The same file may be added again to a new cluster. The old experiment says nothing about it.
            if known.is_none() {
                self.remove_experiment(&model.id);
            }
            updated.note(Stage::Added, model.added_at_ms, "");
            if let Some(stage) = stage_of(model, listed) {
                updated.note(
                    stage,
                    model.trial.map_or(model.changed_at_ms, |trial| trial.began_at_ms),
                    &model.reason,
                );
            }
            self.put(updated);
        }
        self.drop_oldest_forgotten();
    }

    fn put(&mut self, model: Model) {
        if self.models.get(&model.id) != Some(&model) {
            self.model_table.put(&model.id, &model);
            self.models.insert(model.id.clone(), model);
        }
    }

    fn drop_oldest_forgotten(&mut self) {
        // An empty list may also mean that the models could not be listed yet.
        if self.listed.is_empty() {
            return;
        }
        let mut forgotten: Vec<&Model> =
            self.models.values().filter(|model| !self.listed.contains(&model.id)).collect();
        forgotten.sort_by_key(|model| std::cmp::Reverse(model.changed_at_ms));
        let surplus: Vec<String> =
            forgotten.iter().skip(MAX_FORGOTTEN).map(|model| model.id.clone()).collect();
        for id in surplus {
            self.models.remove(&id);
            self.model_table.remove(&id);
            self.remove_experiment(&id);
        }
    }

    fn remove_experiment(&mut self, id: &str) {
        if let Some(experiment) = self.experiments.remove(id) {
            self.evidence_table.remove(id);
            save_history(&self.history_table, id, &[], experiment.saved_parts.experiment);
            save_history(&self.probation_table, id, &[], experiment.saved_parts.probation);
        }
    }

    /// Returns the versions of the reports that need not be fetched again.
    pub(super) fn report_versions(&self) -> Vec<ReportVersion> {
        let version = |(id, experiment): (&String, &Experiment)| ReportVersion {
            model_id: id.clone(),
            updated_at_ms: experiment.evidence.updated_at_ms,
        };
        self.experiments.iter().map(version).collect()
    }

    /// Records the trainer's reports. One that is older than the known one comes from a node that is behind.
    pub(super) fn add_reports(&mut self, reports: &[ExperimentReport], now: UnixSeconds) {
        for report in reports {
            let Some(mut model) = self.models.get(&report.model_id).cloned() else { continue };
            let known = self.experiments.get(&model.id);
            if known.is_some_and(|known| known.evidence.updated_at_ms >= report.updated_at_ms) {
                continue;
            }
            let evidence = Evidence::from(report);
            let unsaved_since = known.and_then(|known| known.unsaved_since).or(Some(now));
            let saved_parts = known.map(|known| known.saved_parts).unwrap_or_default();
            model.origin = model.origin.or_else(|| Origin::of_report(report));
            model.complete_with(&evidence);
            self.experiments.insert(model.id.clone(), Experiment { evidence, unsaved_since, saved_parts });
            self.put(model);
        }
        self.save_evidence(now);
    }

    /// Saves the evidence of finished experiments at once, and that of running ones from time to time.
    fn save_evidence(&mut self, now: UnixSeconds) {
        for (id, experiment) in &mut self.experiments {
            let is_running = self.models.get(id).is_some_and(|model| is_under_test(model.status))
                || experiment
                    .evidence
                    .probation
                    .as_ref()
                    .is_some_and(|probation| probation.is_running && probation.total.blocks > 0);
            if experiment.unsaved_since.is_none_or(|since| is_running && now - since < SAVE_RUNNING_S) {
                continue;
            }
            let Experiment { evidence, unsaved_since, saved_parts: saved } = experiment;
            let probation = evidence.probation.as_ref().map_or(&[][..], |probation| &probation.history);
            saved.experiment = save_history(&self.history_table, id, &evidence.history, saved.experiment);
            saved.probation = save_history(&self.probation_table, id, probation, saved.probation);
            self.evidence_table.put(id, &without_histories(evidence));
            *unsaved_since = None;
        }
    }

    /// Returns the models that the cluster has now, newest first.
    pub(super) fn listed(&self) -> Vec<&Model> {
        let mut models: Vec<&Model> = self.listed.iter().filter_map(|id| self.models.get(id)).collect();
        models.sort_by_key(|model| std::cmp::Reverse(model.added_at_ms));
        models
    }

    /// Returns all models, including those that the cluster has forgotten.
    pub(super) fn all(&self) -> impl Iterator<Item = &Model> {
        self.models.values()
    }

    pub(super) fn is_listed(&self, id: &str) -> bool {
        self.listed.contains(id)
    }

    /// Returns the models whose ids begin with `prefix`, including those that the cluster has forgotten.
    pub(super) fn with_prefix(&self, prefix: &str) -> Vec<&Model> {
        self.models.values().filter(|model| model.id.starts_with(prefix)).collect()
    }

    pub(super) fn evidence(&self, id: &str) -> Option<&Evidence> {
        self.experiments.get(id).map(|experiment| &experiment.evidence)
    }

    /// Returns the tenant and the marker of each change.
    pub(super) fn markers(&self) -> impl Iterator<Item = (&str, Marker)> {
        self.models.values().flat_map(|model| {
            model
                .changes
                .iter()
                .filter_map(move |change| Some((model.tenant.as_str(), model.marker(change)?)))
        })
    }
}

/// Returns the step that led to a model's status.
fn stage_of(model: &admin::Model, listed: &[admin::Model]) -> Option<Stage> {
    // A rollback restores the previous model in the same command.
    let was_rolled_back_then = |other: &admin::Model| {
        other.tenant == model.tenant
            && other.status() == ModelStatus::RolledBack
            && other.changed_at_ms == model.changed_at_ms
    };
    match model.status() {
        ModelStatus::Candidate | ModelStatus::Unknown => None,
        ModelStatus::Trial => Some(Stage::Trial),
        ModelStatus::Production if listed.iter().any(was_rolled_back_then) => Some(Stage::Restored),
        ModelStatus::Production => Some(Stage::Promoted),
        ModelStatus::Retired => Some(Stage::Retired),
        ModelStatus::Refused => Some(Stage::Rejected),
        ModelStatus::RolledBack => Some(Stage::RolledBack),
    }
}
