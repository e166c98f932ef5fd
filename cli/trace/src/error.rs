//! Errors from reading a trace. Each message names the trace and, for a parse error, the line.

use std::borrow::Cow;
use std::io;

/// How much of a wrong value is quoted.
const QUOTED_BYTES: usize = 64;

/// An error from opening or reading a trace. The first field of each variant is the trace's name.
#[derive(Debug, thiserror::Error)]
pub enum TraceError {
    /// The trace could not be opened or read to its end.
    #[error("cannot read the trace {0}")]
    Unreadable(String, #[source] io::Error),
    /// A line is invalid. The second field is the line number, starting at 1.
    #[error("{0}:{1}")]
    BadLine(String, u64, #[source] BadLine),
    /// The trace has no requests.
    #[error("the trace {0} is empty: it contains no requests")]
    Empty(String),
    /// The trace contains only writes and reads of size 0 (misses), neither of which counts as a request.
    #[error("the trace {0} has no requests to replay: it contains only writes or reads of size 0 (misses)")]
    NoReads(String),
}

/// What went wrong, said by those who do not know what the trace is called.
#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    /// The bytes could not be had.
    #[error("cannot read the trace")]
    Unreadable(#[from] io::Error),
    /// A line, counted from 1, is not as it must be.
    #[error("line {0}")]
    BadLine(u64, #[source] BadLine),
}

impl Fault {
    /// The error of the trace with this name.
    pub(super) fn of(self, trace: &str) -> TraceError {
        match self {
            Fault::Unreadable(error) => TraceError::Unreadable(trace.to_owned(), error),
            Fault::BadLine(number, wrong) => TraceError::BadLine(trace.to_owned(), number, wrong),
        }
    }
}

/// Describes an invalid line: the field, its value, and the rule that the value violates.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} '{value}' {rule}")]
pub struct BadLine {
    field: &'static str,
    value: String,
    rule: Cow<'static, str>,
}

impl BadLine {
    /// A value that breaks a rule. Long values are cut, and bytes that are not printable ASCII are escaped.
    pub(super) fn new(field: &'static str, value: &[u8], rule: impl Into<Cow<'static, str>>) -> Self {
        let mut quoted = value[..value.len().min(QUOTED_BYTES)].escape_ascii().to_string();
        if value.len() > QUOTED_BYTES {
            quoted.push_str("...");
        }
        BadLine { field, value: quoted, rule: rule.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_escaped_and_cut() {
        assert_eq!(BadLine::new("key", b"\xff'", "must go").to_string(), "key '\\xff\\'' must go");
        let long = BadLine::new("key", &[b'x'; 65], "must go").to_string();
        assert_eq!(long, format!("key '{}...' must go", "x".repeat(64)));
    }
}
