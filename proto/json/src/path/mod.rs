//! Paths, in both of Redis's syntaxes. A JSONPath begins with `$`, and a command replies for each of its matches. A legacy path,
//! such as `.` or `a.b`, has the same steps, but a command replies for only one match.

mod parse;
mod select;

pub(crate) use select::Selector;

use crate::{Error, Value};

/// Converts a negative index, which counts from the end. As in Redis, one before the first element means that element. `len` is
/// called only for a negative index, because counting scans the array.
pub(crate) fn from_start(index: i64, len: impl FnOnce() -> usize) -> usize {
    usize::try_from(index).unwrap_or_else(|_| len().saturating_add_signed(index as isize))
}

/// A parsed path.
#[derive(Debug)]
pub struct Path {
    pub(crate) steps: Vec<Step>,
    pub(crate) is_legacy: bool,
}

impl Path {
    /// Returns the values that the path matches in a document's canonical text.
    ///
    /// # Errors
    /// It matches too many values, or takes too long.
    pub fn select<'a>(&self, document: &'a [u8]) -> Result<Vec<Value<'a>>, Error> {
        Selector::new(document).select(&self.steps)
    }
}

#[derive(Debug)]
pub(crate) enum Step {
    /// `.a` or `["a","b"]`, with the names as canonical text.
    Names(Vec<Vec<u8>>),
    /// `[0,-1]`
    Indexes(Vec<i64>),
    /// `[start:end:stride]`
    Slice { start: i64, end: i64, stride: usize },
    /// `*`
    Children,
    /// `..`, which selects a container and all containers in it. Another step always follows.
    Descend,
    /// `[?(...)]`
    Filter(Box<Filter>),
}

impl Step {
    /// Returns true if the step can match at most one value.
    pub(crate) fn is_singular(&self) -> bool {
        match self {
            Step::Names(names) => names.len() == 1,
            Step::Indexes(indexes) => indexes.len() == 1,
            _ => false,
        }
    }
}

#[derive(Debug)]
pub(crate) enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Exists(Operand),
    Compare(Operand, Comparison, Operand),
}

#[derive(Debug)]
pub(crate) enum Operand {
    /// A scalar, as canonical text.
    Literal(Vec<u8>),
    /// A path that begins with `@`.
    Relative(Vec<Step>),
    /// A path that begins with `$`. Its position in the whole path identifies it.
    Absolute { position: usize, steps: Vec<Step> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
}
