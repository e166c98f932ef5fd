//! The source code of a tenant's function libraries (FUNCTION LOAD). Each node loads it to discover the functions.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One tenant's Redis function libraries (FUNCTION LOAD).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Libraries {
    /// How many times the tenant's libraries have changed. An update must name the current value, as a compare-and-set.
    pub version: u64,
    /// The source code by library name.
    pub texts: BTreeMap<String, String>,
}

impl Libraries {
    pub(crate) fn size_bytes(&self) -> usize {
        self.texts.iter().map(|(name, text)| name.len() + text.len()).sum()
    }
}
