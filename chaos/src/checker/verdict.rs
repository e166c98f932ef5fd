//! The result of a check, and the explanation of a violation.

use super::{operation::Operation, register::State};

/// Whether a history is linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is.
    Linearizable,
    /// It is not.
    Violation(Explanation),
    /// The budget ran out before either was found. As bad as a violation: nothing was shown.
    Undecided,
}

/// The point at which a history stops being linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// A longest linearizable prefix, as positions in the history in the order of effect.
    pub prefix: Vec<usize>,
    /// What the key holds after it.
    pub state: State,
    /// The position of the first remaining operation to return, which cannot follow the prefix.
    pub stuck: usize,
}

/// The number of operations that are shown from the end of the prefix. The state summarizes the earlier ones.
const SHOWN: usize = 4;

impl Explanation {
    /// Describes the violation in one line. `history` must be the one that was checked.
    pub fn describe(&self, history: &[Operation]) -> String {
        let show = |at: &usize| history.get(*at).map(Operation::to_string).unwrap_or_default();
        let (count, total) = (self.prefix.len(), history.len());
        let last: Vec<String> = self.prefix[count.saturating_sub(SHOWN)..].iter().map(show).collect();
        let after = if last.is_empty() { "at the beginning".to_owned() } else { last.join(", ") };
        let state = match &self.state {
            Some(value) => format!("holds \"{}\"", value.escape_ascii()),
            None => "is absent".to_owned(),
        };
        let stuck = show(&self.stuck);
        format!(
            "{count} of {total} operations follow each other, the last: {after}; the key {state}; then nothing explains {stuck}"
        )
    }
}
