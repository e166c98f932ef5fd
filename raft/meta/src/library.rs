//! A tenant's libraries of functions, as texts. What they register is for the nodes to find out.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The libraries of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Libraries {
    /// How often they were changed.
    pub version: u64,
    /// By name.
    pub texts: BTreeMap<String, String>,
}

impl Libraries {
    pub(crate) fn size_bytes(&self) -> usize {
        self.texts.iter().map(|(name, text)| name.len() + text.len()).sum()
    }
}
