//! The events of learning that are logged and exported, and the record of which steps of each model already were.
//!
//! A model's steps have a fixed order, so the last exported one says which are new. That record is stored, so no step is
//! exported twice or skipped because `ops` restarted.

use super::lineage::{Change, Lineage, Model, Stage};
use crate::{
    series::UnixSeconds,
    store::{Store, Table},
};
use predis_proto::admin::{self, ModelStatus};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const STARTED_KEY: &str = "started";

/// What has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LearningStep {
    Drift,
    ModelCandidate,
    ExperimentStarted,
    ModelPromoted,
    ModelRejected,
    ModelRolledBack,
}

impl LearningStep {
    /// Returns the `cause` of the exported event. Users' alerts match on it, so it must not change.
    pub(crate) fn name(self) -> &'static str {
        match self {
            LearningStep::Drift => "drift",
            LearningStep::ModelCandidate => "model-candidate",
            LearningStep::ExperimentStarted => "experiment-started",
            LearningStep::ModelPromoted => "model-promoted",
            LearningStep::ModelRejected => "model-rejected",
            LearningStep::ModelRolledBack => "model-rolled-back",
        }
    }

    /// Returns true if the step may have cost hits.
    pub(crate) fn is_warning(self) -> bool {
        matches!(self, LearningStep::Drift | LearningStep::ModelRolledBack)
    }
}

/// A drift, or a step in the life of a model.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LearningEvent {
    pub(crate) at: UnixSeconds,
    pub(crate) step: LearningStep,
    pub(crate) tenant: String,
    /// The model's id. For a drift it is that of the tenant's model in production, if there is one.
    pub(crate) model: Option<String>,
    /// Empty if the model had moved on before `ops` saw the step.
    pub(crate) reason: String,
    /// A sentence that makes sense without the other fields.
    pub(crate) text: String,
}

/// A step of a model, and the stage under which the lineage records it.
#[derive(Clone, Copy)]
struct Milestone {
    stage: Stage,
    step: LearningStep,
}

/// Returns the steps that lead to a status, in order. A rejected model may have skipped the experiment.
fn path_to(status: ModelStatus) -> &'static [Milestone] {
    const ADDED: Milestone = Milestone { stage: Stage::Added, step: LearningStep::ModelCandidate };
    const TRIAL: Milestone = Milestone { stage: Stage::Trial, step: LearningStep::ExperimentStarted };
    const PROMOTED: Milestone = Milestone { stage: Stage::Promoted, step: LearningStep::ModelPromoted };
    const REJECTED: Milestone = Milestone { stage: Stage::Rejected, step: LearningStep::ModelRejected };
    const ROLLED_BACK: Milestone =
        Milestone { stage: Stage::RolledBack, step: LearningStep::ModelRolledBack };
    match status {
        ModelStatus::Candidate | ModelStatus::Unknown => &[ADDED],
        ModelStatus::Trial => &[ADDED, TRIAL],
        ModelStatus::Production | ModelStatus::Retired => &[ADDED, TRIAL, PROMOTED],
        ModelStatus::Refused => &[ADDED, TRIAL, REJECTED],
        ModelStatus::RolledBack => &[ADDED, TRIAL, PROMOTED, ROLLED_BACK],
    }
}

/// How far a model's steps have been exported.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Progress {
    /// Tells the model from an earlier upload of the same file.
    added_at_ms: u64,
    /// The number of steps on the path to its status that are done with.
    steps: usize,
}

pub(super) struct Feed {
    started_table: Table<bool>,
    progress_table: Table<Progress>,
    /// By the models' ids.
    progress: BTreeMap<String, Progress>,
}

impl Feed {
    pub(super) fn open(store: &Store) -> Feed {
        let progress_table = store.table("learning_exported");
        let progress = progress_table.load().into_iter().collect();
        Feed { started_table: store.table("learning_feed"), progress_table, progress }
    }

    pub(super) fn has_started(&self) -> bool {
        self.started_table.get(STARTED_KEY).is_some()
    }

    /// Starts the feed. The steps that these models have already taken are never exported.
    pub(super) fn start(&mut self, models: &[admin::Model]) {
        for model in models {
            self.record(
                &model.id,
                Progress { added_at_ms: model.added_at_ms, steps: path_to(model.status()).len() },
            );
        }
        self.started_table.put(STARTED_KEY, &true);
    }

    /// Returns the steps of the cluster's models that have not been returned before.
    pub(super) fn take_new_steps(&mut self, lineage: &Lineage) -> Vec<LearningEvent> {
        let listed = lineage.listed();
        // An empty list may also mean that the models could not be listed yet.
        if !self.has_started() || listed.is_empty() {
            return Vec::new();
        }
        let mut events = Vec::new();
        for model in listed.into_iter().rev() {
            let path = path_to(model.status);
            let known = self.progress.get(&model.id).filter(|known| known.added_at_ms == model.added_at_ms);
            let done = known.map_or(0, |known| known.steps);
            if done < path.len() {
                events.extend(path[done..].iter().filter_map(|&milestone| event_of(model, milestone)));
                self.record(&model.id, Progress { added_at_ms: model.added_at_ms, steps: path.len() });
            }
        }
        self.drop_forgotten(lineage);
        events
    }

    fn record(&mut self, id: &str, progress: Progress) {
        self.progress_table.put(id, &progress);
        self.progress.insert(id.to_owned(), progress);
    }

    /// Drops the records of the models that the lineage has dropped. One that is newer than all of its models stays,
    /// because the lineage has yet to see it.
    fn drop_forgotten(&mut self, lineage: &Lineage) {
        let known: BTreeMap<&str, u64> =
            lineage.all().map(|model| (model.id.as_str(), model.added_at_ms)).collect();
        let newest_ms = known.values().copied().max().unwrap_or_default();
        self.progress.retain(|id, progress| {
            let is_kept = known.contains_key(id.as_str()) || progress.added_at_ms >= newest_ms;
            if !is_kept {
                self.progress_table.remove(id);
            }
            is_kept
        });
    }
}

/// Returns the event of a step, or `None` if the model did not take it.
fn event_of(model: &Model, milestone: Milestone) -> Option<LearningEvent> {
    let Milestone { stage, step } = milestone;
    let mut change = match model.changes.iter().find(|change| change.stage == stage) {
        Some(change) => change.clone(),
        None if model.status == ModelStatus::Refused => return None,
        // The step fell between two polls. It happened no later than the next step that is known.
        None => {
            let next = model.changes.iter().find(|change| change.stage > stage);
            Change {
                at_ms: next.map_or(model.changed_at_ms, |next| next.at_ms),
                stage,
                reason: String::new(),
            }
        }
    };
    // The cluster records no reason for the first two steps. The model's origin says why it was made.
    if matches!(stage, Stage::Added | Stage::Trial)
        && let Some(origin) = model.origin.as_ref().filter(|origin| !origin.source.is_empty())
    {
        change.reason = format!("trained on {}", origin.source);
    }
    let marker = model.marker(&change)?;
    Some(LearningEvent {
        at: marker.at,
        step,
        tenant: model.tenant.clone(),
        model: Some(model.id.clone()),
        reason: change.reason,
        text: marker.text,
    })
}
