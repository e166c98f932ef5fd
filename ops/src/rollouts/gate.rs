//! Stores the health gate's evaluations of a rollout, and thins them out if it lasts long.

use super::record::Record;
use crate::{
    series::UnixSeconds,
    store::{Store, Table},
};
use predis_proto::admin::{GateCheck, GateEvaluation};
use serde::{
    Deserialize, Serialize,
    de::{DeserializeOwned, IntoDeserializer, value},
};

/// The number of windows that are kept of one rollout. All steps are kept.
pub(super) const MAX_WINDOWS: usize = 240;

/// The number of latest windows that are never thinned out, because they explain a rollback.
pub(super) const RECENT_WINDOWS: usize = 30;

/// Windows that exceeded a limit are kept this many times as densely as others.
const EXCEEDED_WEIGHT: f64 = 10.0;

/// What the leader concluded. `GateEvaluation` in `admin.proto` describes the variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Verdict {
    Baseline,
    Moving,
    Observing,
    Doubtful,
    Paused,
    Passed,
    Failed,
    #[default]
    Unknown,
}

/// What a check counts as bad. `GateCheck` in `admin.proto` describes the variants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Measure {
    Errors,
    Outages,
    Latency,
    Misses,
    Traffic,
    Probes,
    #[default]
    Unknown,
}

/// Parses the name of a variant. A name that a later release has added becomes the default.
fn variant<T: DeserializeOwned + Default>(name: &str) -> T {
    let parsed: Result<T, value::Error> = T::deserialize(name.into_deserializer());
    parsed.unwrap_or_default()
}

/// One comparison of the new group with the old group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Check {
    pub(super) name: Measure,
    pub(super) old_ratio: f64,
    pub(super) old_count: u64,
    pub(super) new_ratio: f64,
    pub(super) new_count: u64,
    pub(super) limit: f64,
    pub(super) is_exceeded: bool,
    pub(super) threshold_us: Option<u64>,
    pub(super) node_id: Option<u64>,
}

/// What the gate measured in one window or step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Evaluation {
    pub(super) at: UnixSeconds,
    pub(super) is_step: bool,
    pub(super) share: u32,
    pub(super) verdict: Verdict,
    pub(super) reason: String,
    pub(super) strikes: u32,
    pub(super) checks: Vec<Check>,
}

impl From<GateCheck> for Check {
    fn from(check: GateCheck) -> Check {
        Check {
            name: variant(&check.name),
            old_ratio: check.old_ratio,
            old_count: check.old_count,
            new_ratio: check.new_ratio,
            new_count: check.new_count,
            limit: check.limit,
            is_exceeded: check.is_exceeded,
            threshold_us: (check.threshold_us > 0).then_some(check.threshold_us),
            node_id: (check.node_id > 0).then_some(check.node_id),
        }
    }
}

impl From<GateEvaluation> for Evaluation {
    fn from(evaluation: GateEvaluation) -> Evaluation {
        Evaluation {
            at: evaluation.at_ms as f64 / 1000.0,
            is_step: evaluation.is_step,
            share: evaluation.share,
            verdict: variant(&evaluation.verdict),
            reason: evaluation.reason,
            strikes: evaluation.strikes,
            checks: evaluation.checks.into_iter().map(Check::from).collect(),
        }
    }
}

impl Evaluation {
    /// Returns the key in the store. Keys sort by time, and a step follows the window that ends it.
    fn key(&self) -> String {
        format!("{:016.3}/{}", self.at, u8::from(self.is_step))
    }
}

/// The stored evaluations of one rollout.
pub(super) struct Evaluations(Table<Evaluation>);

impl Evaluations {
    pub(super) fn of(store: &Store, record: &Record) -> Evaluations {
        Evaluations(store.table(&format!("rollout-gate/{}", record.key())))
    }

    /// Returns the evaluations, oldest first.
    pub(super) fn load(&self) -> Vec<Evaluation> {
        self.0.load().into_iter().map(|(_, evaluation)| evaluation).collect()
    }

    pub(super) fn add(&self, evaluations: impl Iterator<Item = Evaluation>) {
        evaluations.for_each(|evaluation| self.0.put(evaluation.key(), &evaluation));
        let mut windows = self.load();
        windows.retain(|evaluation| !evaluation.is_step);
        while windows.len() > MAX_WINDOWS
            && let Some(index) = most_dispensable(&windows)
        {
            self.0.remove(windows.remove(index).key());
        }
    }

    pub(super) fn clear(&self) {
        self.0.load().into_iter().for_each(|(key, _)| self.0.remove(key));
    }
}

/// Returns the index of the window whose removal leaves the smallest gap, so that the rest cover the rollout evenly.
fn most_dispensable(windows: &[Evaluation]) -> Option<usize> {
    let cost = |index: usize| {
        let is_exceeded = windows[index].checks.iter().any(|check| check.is_exceeded);
        (windows[index + 1].at - windows[index - 1].at) * if is_exceeded { EXCEEDED_WEIGHT } else { 1.0 }
    };
    (1..windows.len().saturating_sub(RECENT_WINDOWS)).min_by(|a, b| cost(*a).total_cmp(&cost(*b)))
}
