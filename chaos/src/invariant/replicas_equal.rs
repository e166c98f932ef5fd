//! At rest, all replicas of a key have the same value, whether they were loaded from a log, caught up or fully synced.

use super::definition::Invariant;
use crate::oracle::{Entry, Observed};

/// Compares the READONLY reads at the end of a run.
pub struct ReplicasEqual;

impl Invariant for ReplicasEqual {
    fn name(&self) -> &'static str {
        "replicas-equal"
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        let Observed::ReplicasRead { key, values } = &entry.what else { return Ok(()) };
        if values.windows(2).all(|two| two[0].1 == two[1].1) {
            return Ok(());
        }
        let values: Vec<String> =
            values.iter().map(|(node, value)| format!("node {node} has {value}")).collect();
        Err(format!("the replicas of {key} differ at rest: {}", values.join("; ")))
    }
}
