//! Counts the commands, transactions and scripts across slots that this node has coordinated, and their waits for locks. It also
//! finds the scripts that a hash tag would speed up.

use predis_resp::CommandId;
use predis_types::{hash_tag_advice, lock};
use std::{collections::BTreeMap, ops::Range, sync::Mutex, time::Duration};
use tokio::time::Instant;

/// The number of rows beyond which further scripts are counted together, so that clients cannot create metrics without bound.
const MAX_ROWS: usize = 128;

/// The name under which those scripts are counted.
const OTHER_SCRIPTS: &str = "other";

/// A script is costly once its runs across nodes have taken this long within one [`WINDOW`].
const COSTLY_TIME: Duration = Duration::from_secs(2);

const WINDOW: Duration = Duration::from_secs(10);

/// Fewer runs may have been slow only because a node has stalled.
const MIN_RUNS: u32 = 10;

/// A reported prefix has at most this many segments and bytes. What follows tends to identify a user or an object.
const PREFIX_SEGMENTS: usize = 2;
const PREFIX_BYTES: usize = 64;

/// What operations across slots have cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CrossSlotUsage {
    /// The number of operations. Each try of a blocking command counts as one.
    pub calls: u64,
    /// The time until they had their locks, including round trips and pauses between attempts.
    pub lock_wait: Duration,
    /// How often one was undone and started again, because a key that it had not declared was locked.
    pub restarts: u64,
    /// How many failed, because such a key was locked and they could not be undone.
    pub lock_failures: u64,
}

/// The figures of one command or script.
pub struct CrossSlotRow {
    /// The command's name.
    pub command: &'static str,
    /// The SHA1 of a script or the name of a function. It is empty for other commands.
    pub script: String,
    /// What it has cost.
    pub usage: CrossSlotUsage,
    /// For a script that has spent much time across nodes, the prefix that its keys share, which may be empty.
    pub costly_prefix: Option<String>,
}

#[derive(Default)]
struct Totals {
    usage: CrossSlotUsage,
    across_nodes: Option<AcrossNodes>,
}

/// The runs of a script that have involved other nodes.
struct AcrossNodes {
    /// What all of their keys begin with.
    common: Vec<u8>,
    window_start: Instant,
    time_in_window: Duration,
    runs: u32,
    is_costly: bool,
}

impl AcrossNodes {
    /// Returns the first whole segments of the common prefix.
    fn prefix(&self) -> String {
        let segments =
            self.common.split_inclusive(|byte| *byte == b':').filter(|segment| segment.ends_with(b":"));
        segments.take(PREFIX_SEGMENTS).map(|segment| segment.escape_ascii().to_string()).collect()
    }
}

/// The usage of each command, and of each script by its SHA1 or function name.
#[derive(Default)]
pub(crate) struct CrossSlotStats(Mutex<BTreeMap<(&'static str, String), Totals>>);

impl CrossSlotStats {
    /// Adds an operation. `script` is empty if it ran none.
    pub(crate) fn record(&self, command: CommandId, script: &str, usage: CrossSlotUsage) {
        let mut rows = lock(&self.0);
        let mut key = (command.name(), script.to_owned());
        if rows.len() >= MAX_ROWS && !script.is_empty() && !rows.contains_key(&key) {
            OTHER_SCRIPTS.clone_into(&mut key.1);
        }
        let total = &mut rows.entry(key).or_default().usage;
        total.calls += usage.calls;
        total.lock_wait += usage.lock_wait;
        total.restarts += usage.restarts;
        total.lock_failures += usage.lock_failures;
    }

    /// Adds the time and the keys of a recorded script that has involved other nodes. Logs advice when it first turns out costly.
    pub(crate) fn record_across_nodes<'k>(
        &self,
        command: CommandId,
        script: String,
        keys: impl Iterator<Item = &'k [u8]>,
        time: Range<Instant>,
    ) {
        let mut keys = keys.filter(|key| !key.is_empty()).peekable();
        let name = (command.name(), script);
        let mut rows = lock(&self.0);
        let (Some(totals), Some(first)) = (rows.get_mut(&name), keys.peek()) else { return };
        let seen = totals.across_nodes.get_or_insert_with(|| AcrossNodes {
            common: first[..first.len().min(PREFIX_BYTES)].to_vec(),
            window_start: time.start,
            time_in_window: Duration::ZERO,
            runs: 0,
            is_costly: false,
        });
        if seen.is_costly {
            return;
        }
        for key in keys {
            seen.common
                .truncate(seen.common.iter().zip(key).take_while(|(first, second)| first == second).count());
        }
        if time.start > seen.window_start + WINDOW {
            seen.window_start = time.start;
            seen.time_in_window = Duration::ZERO;
        }
        seen.time_in_window += time.end - time.start;
        seen.runs = seen.runs.saturating_add(1);
        seen.is_costly = seen.time_in_window >= COSTLY_TIME && seen.runs >= MIN_RUNS;
        if seen.is_costly {
            let prefix = seen.prefix();
            tracing::warn!(script = %name.1, %prefix, "a script spends much of its time across nodes. {}", hash_tag_advice(&prefix));
        }
    }

    pub(crate) fn rows(&self) -> Vec<CrossSlotRow> {
        let row = |((command, script), totals): (&(&'static str, String), &Totals)| CrossSlotRow {
            command,
            script: script.clone(),
            usage: totals.usage,
            costly_prefix: totals
                .across_nodes
                .as_ref()
                .filter(|seen| seen.is_costly)
                .map(AcrossNodes::prefix),
        };
        lock(&self.0).iter().map(row).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_script_that_is_often_across_nodes_is_reported_with_its_prefix() {
        let start = Instant::now();
        for (period_ms, keys, expected) in [
            (200, ["bull:mail:job:1", "bull:mail:job:2"], Some("bull:mail:")),
            (200, ["bull:mail:1", "bull:maps:1"], Some("bull:")),
            (200, ["first", "final"], Some("")),
            (1_000, ["bull:mail:1", "bull:mail:2"], None),
        ] {
            let stats = CrossSlotStats::default();
            stats.record(CommandId::Eval, "sha", CrossSlotUsage::default());
            for began in (0..50).map(|run| start + Duration::from_millis(run * period_ms)) {
                let time = began..began + Duration::from_millis(100);
                stats.record_across_nodes(
                    CommandId::Eval,
                    "sha".into(),
                    keys.map(str::as_bytes).into_iter(),
                    time,
                );
            }
            assert_eq!(stats.rows()[0].costly_prefix.as_deref(), expected);
        }
    }

    #[test]
    fn scripts_beyond_the_limit_are_counted_together() {
        let stats = CrossSlotStats::default();
        let usage = CrossSlotUsage { calls: 1, ..CrossSlotUsage::default() };
        for number in (0..MAX_ROWS + 5).chain([0]) {
            stats.record(CommandId::Evalsha, &number.to_string(), usage);
        }
        let calls =
            |name: &str| stats.rows().iter().find(|row| row.script == name).map(|row| row.usage.calls);
        assert_eq!((calls("0"), calls(OTHER_SCRIPTS), stats.rows().len()), (Some(2), Some(5), MAX_ROWS + 1));
    }
}
