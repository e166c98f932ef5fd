//! Detects that latency or errors have become worse since a new model began to evict.
//!
//! The cost of an eviction falls on whichever write needs the memory, so the arms of an experiment cannot be told apart. The
//! whole cluster is compared with its own past instead.

use std::collections::BTreeSet;

use super::snapshot::{Blocks, Snapshot};

/// The minimum number of commands in a block.
const BLOCK_COMMANDS: u64 = 200;

/// The factor by which the baseline decays after each block.
const BASELINE_DECAY: f64 = 0.95;

/// The number of consecutive blocks that must be worse. A failover is over sooner.
const CONSECUTIVE_BLOCKS: u32 = 8;

/// The time for which no model is blamed after a node has left or joined. The others copy keys then, which slows commands down.
const RECOVERY_MS: u64 = 120_000;

/// Commands may take twice as long as before, and this much more.
const SLACK_NS: f64 = 50_000.0;

/// The tolerated increase of the error rate.
const ERROR_RATE_SLACK: f64 = 0.01;

/// The latency and the errors of a cluster over time.
#[derive(Default)]
pub(super) struct Health {
    blocks: Blocks<3>,
    /// The commands, their total time and the errors while no new model evicted.
    baseline: [f64; 3],
    worse: u32,
    /// The nodes that were up at the last poll.
    nodes: BTreeSet<u64>,
    recovering_until_ms: u64,
}

impl Health {
    /// Returns true if the last block was worse than the baseline.
    pub(super) fn is_worse(&self) -> bool {
        self.worse > 0
    }

    /// Adds the commands since the last poll, and describes the harm if there is any. `is_exposed` is true while a new model
    /// evicts real keys.
    pub(super) fn harm(&mut self, snapshot: &Snapshot, is_exposed: bool) -> Option<String> {
        let is_recovering = self.is_recovering(snapshot);
        let counters =
            snapshot.replies().map(|(node, of)| (node, [of.commands + of.errors, of.command_ns, of.errors]));
        let block = self.blocks.add(counters, BLOCK_COMMANDS)?.map(|count| count as f64);
        if !is_exposed || self.baseline[0] == 0.0 {
            self.baseline = std::array::from_fn(|at| self.baseline[at] * BASELINE_DECAY + block[at]);
            self.worse = 0;
            return None;
        }
        let [(baseline_ns, baseline_errors), (ns, errors)] =
            [self.baseline, block].map(|[all, ns, errors]| (ns / all, errors / all));
        let harm = if errors > baseline_errors + ERROR_RATE_SLACK {
            Some(format!(
                "the error rate rose to {:.1}% from {:.1}%",
                100.0 * errors,
                100.0 * baseline_errors
            ))
        } else {
            (ns > 2.0 * baseline_ns + SLACK_NS).then(|| {
                format!("mean command latency rose to {:.0} us from {:.0} us", ns / 1e3, baseline_ns / 1e3)
            })
        };
        self.worse = if harm.is_some() { self.worse + 1 } else { 0 };
        harm.filter(|_| !is_recovering && self.worse.is_multiple_of(CONSECUTIVE_BLOCKS))
    }

    /// Records which nodes are up, and returns true if that has changed recently.
    fn is_recovering(&mut self, snapshot: &Snapshot) -> bool {
        let before = std::mem::replace(&mut self.nodes, snapshot.nodes.keys().copied().collect());
        if !before.is_empty() && before != self.nodes {
            self.recovering_until_ms = snapshot.at_ms + RECOVERY_MS;
        }
        snapshot.at_ms < self.recovering_until_ms
    }
}
