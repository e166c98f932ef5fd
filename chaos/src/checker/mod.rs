//! Checks whether the history of one key is linearizable.
//!
//! ```text
//! operations with call, return, input, output --> Search --> Linearizable | Violation, explained | Undecided
//! ```
//! An operation takes effect at one instant between its call and its return. With an unknown outcome, it may do so at
//! any time after its call, or never. Only overlapping operations may be reordered, and those that share a microsecond
//! overlap. A search that exceeds its budget returns [`Verdict::Undecided`], which is a failure.
//!
//! A history of many keys is linearizable exactly if each key's history is.

mod bits;
mod equivalence;
mod lookahead;
mod operation;
mod record;
mod register;
mod search;
#[cfg(test)]
mod tests;
mod verdict;

pub use operation::{Operation, Time};
pub use record::{BadRecord, Record};
pub use register::{Input, Output, State};
pub use verdict::{Explanation, Verdict};

use search::Search;

/// How many steps [`check`] takes at most: some seconds and a few hundred megabytes at the worst.
pub const BUDGET: u64 = 2_000_000;

/// Checks the history of one key, which starts absent. The operations may be in any order.
pub fn check(history: &[Operation]) -> Verdict {
    check_within(history, BUDGET)
}

/// Like [`check`], with a limit of `budget` steps.
pub fn check_within(history: &[Operation], budget: u64) -> Verdict {
    Search::new(history, budget).run()
}
