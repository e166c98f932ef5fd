//! What a trainer may do, and the words for it.

use predis_model::document::short;

/// Something to be done.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Make a candidate of what nodes have learned from this tenant's traffic.
    Learn {
        /// Whose.
        tenant: String,
        /// Whether the traffic has changed, so that what was before does not count. Otherwise it is time.
        has_changed: bool,
    },
    /// Have it decide for some keys.
    Try {
        /// The model.
        id: String,
        /// For how many of 10,000 keys.
        share: u32,
        /// For how long at most.
        longest_ms: u64,
        /// What was found.
        reason: String,
    },
    /// Have it decide for all.
    Promote {
        /// The model.
        id: String,
        /// What was found.
        reason: String,
    },
    /// Give it up.
    Refuse {
        /// The model.
        id: String,
        /// What was found.
        reason: String,
    },
    /// Take it back.
    RollBack {
        /// The model.
        id: String,
        /// What was found.
        reason: String,
    },
}

impl Step {
    /// The step in words, for the log.
    pub fn words(&self) -> String {
        match self {
            Step::Learn { tenant, has_changed } => {
                let why = if *has_changed { "drift detected" } else { "scheduled retraining" };
                format!("tenant {tenant}: trained a candidate model ({why})")
            }
            Step::Try { id, share, reason, .. } => {
                format!(
                    "model {} started an experiment on {}% of the keys: {reason}",
                    short(id),
                    f64::from(*share) / 100.0
                )
            }
            Step::Promote { id, reason } => format!("model {} was promoted: {reason}", short(id)),
            Step::Refuse { id, reason } => format!("model {} was rejected: {reason}", short(id)),
            Step::RollBack { id, reason } => format!("model {} was rolled back: {reason}", short(id)),
        }
    }
}
