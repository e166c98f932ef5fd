//! Counts the commands, transactions and scripts across slots that this node has coordinated, and their waits for locks.

use predis_resp::CommandId;
use predis_types::lock;
use std::{collections::BTreeMap, sync::Mutex, time::Duration};

/// The number of rows beyond which further scripts are counted together, so that clients cannot create metrics without bound.
const MAX_ROWS: usize = 128;

/// The name under which those scripts are counted.
const OTHER_SCRIPTS: &str = "other";

/// What operations across slots have cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CrossSlotUsage {
    /// The number of operations. Each try of a blocking command counts as one.
    pub calls: u64,
    /// The time until they had their locks, including round trips and pauses between attempts.
    pub lock_wait: Duration,
    /// How often one started again, because a key that it had not declared was locked.
    pub restarts: u64,
    /// How many failed, because such a key was locked after they had written.
    pub lock_failures: u64,
}

/// The usage of each command, and of each script by its SHA1 or function name.
#[derive(Default)]
pub(crate) struct CrossSlotStats(Mutex<BTreeMap<(&'static str, String), CrossSlotUsage>>);

impl CrossSlotStats {
    /// Adds an operation. `script` is empty if it ran none.
    pub(crate) fn record(&self, command: CommandId, script: &str, usage: CrossSlotUsage) {
        let mut rows = lock(&self.0);
        let mut key = (command.name(), script.to_owned());
        if rows.len() >= MAX_ROWS && !script.is_empty() && !rows.contains_key(&key) {
            OTHER_SCRIPTS.clone_into(&mut key.1);
        }
        let total = rows.entry(key).or_default();
        total.calls += usage.calls;
        total.lock_wait += usage.lock_wait;
        total.restarts += usage.restarts;
        total.lock_failures += usage.lock_failures;
    }

    /// Returns each command's name, with the script's name and their usage.
    pub(crate) fn rows(&self) -> Vec<(&'static str, String, CrossSlotUsage)> {
        lock(&self.0).iter().map(|((command, script), usage)| (*command, script.clone(), *usage)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_beyond_the_limit_are_counted_together() {
        let stats = CrossSlotStats::default();
        let usage = CrossSlotUsage { calls: 1, ..CrossSlotUsage::default() };
        for number in (0..MAX_ROWS + 5).chain([0]) {
            stats.record(CommandId::Evalsha, &number.to_string(), usage);
        }
        let calls = |name: &str| stats.rows().iter().find(|row| row.1 == name).map(|row| row.2.calls);
        assert_eq!((calls("0"), calls(OTHER_SCRIPTS), stats.rows().len()), (Some(2), Some(5), MAX_ROWS + 1));
    }
}
