//! Finds operations with unknown outcomes that no reply in the history can distinguish.
//!
//! These are identical commands, two deletions, or two writes of equally long values that were never read. Replies
//! reveal only that such a value exists, its length, and that it is not an integer.

use super::{
    operation::Operation,
    register::{Input, Output},
};
use bytes::Bytes;

/// The equivalence of open operations within one history.
pub(super) struct Equivalence<'a> {
    /// The values that were read.
    seen: Vec<&'a Bytes>,
}

impl<'a> Equivalence<'a> {
    pub(super) fn of(history: &'a [Operation]) -> Equivalence<'a> {
        let value = |operation: &'a Operation| match &operation.output {
            Some(Output::Value(Some(value))) => Some(value),
            _ => None,
        };
        Equivalence { seen: history.iter().filter_map(value).collect() }
    }

    /// Whether two operations would do the same.
    pub(super) fn holds(&self, one: &Operation, other: &Operation) -> bool {
        use Input::{Del, GetSet, Set, Vanish};
        if one.output.is_some() || other.output.is_some() {
            return false;
        }
        match (&one.input, &other.input) {
            (Del | Vanish, Del | Vanish) => true,
            (Set(value) | GetSet(value), Set(other) | GetSet(other)) => {
                value == other
                    || (value.len() == other.len() && self.is_unseen(value) && self.is_unseen(other))
            }
            (one, other) => one == other,
        }
    }

    /// Whether no read returned the value, or the result of appending to it.
    fn is_unseen(&self, value: &Bytes) -> bool {
        let is_integer = std::str::from_utf8(value).is_ok_and(|text| text.parse::<i64>().is_ok());
        !is_integer && !value.is_empty() && !self.seen.iter().any(|seen| seen.starts_with(value))
    }
}
