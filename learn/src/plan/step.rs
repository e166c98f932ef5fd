//! The actions of the trainer, and their log messages.

use predis_model::document::short;

/// Why a candidate is trained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The tenant has never had a model. The search starts as soon as it can.
    FirstModel,
    /// The workload has drifted, so earlier traffic does not count.
    Drift,
    /// The interval between two candidates has passed.
    Schedule,
}

/// An action that the trainer takes.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Train a candidate model on a tenant's traffic.
    Train {
        /// The tenant's name.
        tenant: String,
        /// Why it is trained.
        occasion: Occasion,
    },
    /// Submit nothing. A [`Step::Train`] ends as this if the search finds no better model.
    KeepModel {
        /// The tenant's name.
        tenant: String,
        /// What was compared.
        reason: String,
    },
    /// Start an experiment in which a model manages a share of the keys.
    StartExperiment {
        /// The model's id.
        id: String,
        /// The share of the keys, out of 10,000.
        share: u32,
        /// The maximum duration of the experiment.
        max_duration_ms: u64,
        /// The measurements that led to this step.
        reason: String,
    },
    /// Promote a model, so that it manages all keys.
    Promote {
        /// The model's id.
        id: String,
        /// The measurements that led to this step.
        reason: String,
    },
    /// Reject a model.
    Reject {
        /// The model's id.
        id: String,
        /// The measurements that led to this step.
        reason: String,
    },
    /// Roll back a promoted model to the one that it replaced.
    RollBack {
        /// The model's id.
        id: String,
        /// The measurements that led to this step.
        reason: String,
    },
}

impl Step {
    /// Describes the step for the log.
    pub fn describe(&self) -> String {
        match self {
            Step::Train { tenant, occasion } => {
                let why = match occasion {
                    Occasion::FirstModel => "first model",
                    Occasion::Drift => "drift detected",
                    Occasion::Schedule => "scheduled retraining",
                };
                format!("tenant {tenant}: trained a candidate model ({why})")
            }
            Step::KeepModel { tenant, reason } => format!("tenant {tenant}: no better model found: {reason}"),
            Step::StartExperiment { id, share, reason, .. } => {
                format!(
                    "model {} started an experiment on {}% of the keys: {reason}",
                    short(id),
                    f64::from(*share) / 100.0
                )
            }
            Step::Promote { id, reason } => format!("model {} was promoted: {reason}", short(id)),
            Step::Reject { id, reason } => format!("model {} was rejected: {reason}", short(id)),
            Step::RollBack { id, reason } => format!("model {} was rolled back: {reason}", short(id)),
        }
    }
}
