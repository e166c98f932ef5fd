//! The source code of a tenant's function libraries (FUNCTION LOAD). Each node loads it to discover the functions.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The libraries of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Libraries {
    /// The number of changes so far, which is used for compare-and-set.
    pub version: u64,
    /// The source code by library name.
    pub texts: BTreeMap<String, String>,
}

impl Libraries {
    pub(crate) fn size_bytes(&self) -> usize {
        self.texts.iter().map(|(name, text)| name.len() + text.len()).sum()
    }
}
