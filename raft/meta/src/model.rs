//! Models of the eviction policy `learned` that the cluster knows, and what became of each.
//!
//! ```text
//! candidate --try--> trial --promote--> production --another is promoted--> retired
//!     '---refuse---> refused <--refuse--'    '--roll back--> rolled back; the one before is in production again
//! ```
//! Knows neither what is in a model nor whose signature counts: that is for nodes, before they propose one and again before
//! one decides anything.

use crate::worded::worded;
use predis_types::TenantId;
use serde::{Deserialize, Serialize};

worded! {
    /// What has become of a model.
    ModelStatus: "status" {
        /// It was never tried.
        Candidate = "candidate",
        /// It decides for a share of the keys.
        Trial = "trial",
        /// It decides for all keys.
        Production = "production",
        /// A better one has replaced it.
        Retired = "retired",
        /// It was not better than the one in production.
        Refused = "refused",
        /// It was in production, and was taken back.
        RolledBack = "rolled_back",
    }
}

/// How a model is tried.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trial {
    /// For how many of 10,000 keys it decides.
    pub share: u16,
    /// Which ones: they are drawn by this word and their hashes.
    pub salt: u64,
    /// When it began, in milliseconds since the Unix epoch.
    pub began_at_ms: u64,
    /// When it is to be over, whatever was found.
    pub ends_at_ms: u64,
}

/// One model.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Model {
    /// Whose keys it is for. That of the default tenant serves all who have none.
    pub tenant: TenantId,
    /// What has become of it.
    pub status: ModelStatus,
    /// How it is tried, while it is.
    pub trial: Option<Trial>,
    /// Why it is what it is, in words.
    pub reason: String,
    /// The model itself; none when it will not be needed again.
    pub document: Option<String>,
    /// What it was trained on, which outlives the document. Empty if it was added below [`crate::MODEL_SOURCE_VERSION`].
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub source: String,
    /// When it was added, in milliseconds since the Unix epoch.
    pub added_at_ms: u64,
    /// When its status last changed, in milliseconds since the Unix epoch.
    pub changed_at_ms: u64,
}
