//! The models of the `learned` eviction policy, and their lifecycle. The status `trial` means that an experiment is running.
//!
//! ```text
//! candidate --try--> trial --promote--> production --another is promoted--> retired
//!     '---refuse---> refused <--refuse--'    '--roll back--> rolled back; the one before is in production again
//! ```
//! This crate neither parses models nor verifies their signatures. Nodes do both before they propose a model, and again before
//! they use it.

use crate::string_enum::string_enum;
use predis_types::TenantId;
use serde::{Deserialize, Serialize};

string_enum! {
    /// The stage of a model's lifecycle.
    ModelStatus: "status" {
        /// The model has not been in an experiment yet.
        Candidate = "candidate",
        /// The model is in an A/B test, and decides evictions for a share of the keys.
        Trial = "trial",
        /// The model decides evictions for all of the tenant's keys.
        Production = "production",
        /// A better model has replaced this one in production.
        Retired = "retired",
        /// The model was rejected as no better than the production model.
        Refused = "refused",
        /// The model was rolled back from production.
        RolledBack = "rolled_back",
    }
}

/// The parameters of an experiment, which tests a model on a share of the keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trial {
    /// The share of keys on which the model is tested, in keys per 10,000.
    pub share: u16,
    /// The salt that is combined with a key's hash to decide whether the model is tested on that key.
    pub salt: u64,
    /// The start time, in Unix milliseconds.
    pub began_at_ms: u64,
    /// The experiment's deadline in Unix milliseconds, which applies even if its result is inconclusive.
    pub ends_at_ms: u64,
}

/// An eviction model and its status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Model {
    /// The tenant that the model is for. Tenants without a model use the default tenant's.
    pub tenant: TenantId,
    /// The stage of the model's lifecycle.
    pub status: ModelStatus,
    /// The running experiment, if any.
    pub trial: Option<Trial>,
    /// The human-readable reason for the current status.
    pub reason: String,
    /// The serialised model, or `None` once it can no longer be used.
    pub document: Option<String>,
    /// The description of the training data, which is kept after the document is dropped. It is empty if the model was added
    /// before [`crate::MODEL_SOURCE_VERSION`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// When the model was added, in milliseconds since the Unix epoch.
    pub added_at_ms: u64,
    /// When the model's status last changed, in milliseconds since the Unix epoch.
    pub changed_at_ms: u64,
}
