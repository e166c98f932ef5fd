//! The actions of the trainer, and their log messages.

use predis_model::document::short;

/// An action that the trainer takes.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Train a candidate model on a tenant's traffic.
    Train {
        /// The tenant's name.
        tenant: String,
        /// True after drift, when earlier traffic does not count. False for a scheduled retraining.
        is_after_drift: bool,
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
            Step::Train { tenant, is_after_drift } => {
                let why = if *is_after_drift { "drift detected" } else { "scheduled retraining" };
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
