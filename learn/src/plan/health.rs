//! The guards on latency and errors: whether nodes serve worse than before a model began to decide.
//!
//! An eviction is paid by whichever write needs the room, so arms cannot be told apart: the whole cluster is compared with its
//! own past. Does not know models.

use super::look::{Blocks, Look};

/// The fewest commands in a block.
const BLOCK: u64 = 200;

/// What is left of the past after a block.
const KEPT: f64 = 0.95;

/// So many blocks in a row must be worse: a failover passes before.
const IN_A_ROW: u32 = 8;

/// Commands may take twice as long as before, and this much more.
const SLACK_NS: f64 = 50_000.0;

/// The share of errors may be higher by so much.
const MORE_ERRORS: f64 = 0.01;

/// How a cluster serves.
#[derive(Default)]
pub(super) struct Health {
    blocks: Blocks,
    /// Commands, their time and errors while no new model decided.
    usual: [f64; 3],
    worse: u32,
}

impl Health {
    /// Whether the last block was worse.
    pub(super) fn is_worse(&self) -> bool {
        self.worse > 0
    }

    /// What has become worse, while a new model decides.
    pub(super) fn harm(&mut self, look: &Look, is_exposed: bool) -> Option<String> {
        let counters =
            look.replies().map(|(node, of)| (node, [of.commands + of.errors, of.command_ns, of.errors]));
        let block = self.blocks.add(counters, BLOCK)?.map(|count| count as f64);
        if !is_exposed || self.usual[0] == 0.0 {
            self.usual = std::array::from_fn(|at| self.usual[at] * KEPT + block[at]);
            self.worse = 0;
            return None;
        }
        let [(usual_ns, usual_errors), (ns, errors)] =
            [self.usual, block].map(|[all, ns, errors]| (ns / all, errors / all));
        let harm = if errors > usual_errors + MORE_ERRORS {
            Some(format!("the error rate rose to {:.1}% from {:.1}%", 100.0 * errors, 100.0 * usual_errors))
        } else {
            (ns > 2.0 * usual_ns + SLACK_NS).then(|| {
                format!("mean command latency rose to {:.0} us from {:.0} us", ns / 1e3, usual_ns / 1e3)
            })
        };
        self.worse = if harm.is_some() { self.worse + 1 } else { 0 };
        harm.filter(|_| self.worse.is_multiple_of(IN_A_ROW))
    }
}
