//! The errors of JSON commands. Their texts are those of Redis wherever it has the same error.

use crate::{MAX_BYTES, MAX_DEPTH, MAX_VALUES};

/// Why a command has changed nothing, or why a document was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text is not JSON.
    #[error("{problem} at line {line} column {column}")]
    InvalidJson {
        /// What is wrong.
        problem: &'static str,
        /// The line, from 1.
        line: usize,
        /// The byte in that line, from 1.
        column: usize,
    },
    /// The text is not a path.
    #[error("Error occurred at position {position} of the path, expected {expected}")]
    InvalidPath {
        /// The number of bytes that were understood.
        position: usize,
        /// What could have followed them.
        expected: &'static str,
    },
    /// The document would be nested too deeply.
    #[error("recursion limit exceeded: a JSON document may have {MAX_DEPTH} levels at most")]
    TooDeep,
    /// The document would be too large.
    #[error("a JSON document may have {} MiB at most", MAX_BYTES >> 20)]
    TooLarge,
    /// A path matches too many values, or a reply has too many.
    #[error("a JSON command may process {MAX_VALUES} values at most: use a narrower path")]
    TooManyValues,
    /// The key does not exist.
    #[error("could not perform this operation on a key that doesn't exist")]
    NoKey,
    /// A legacy path matches nothing.
    #[error("Path does not exist")]
    NoPath,
    /// A legacy path matches nothing of this type, which is given with its article.
    #[error("Path does not exist or not {0}")]
    NoPathTo(&'static str),
    /// A value does not have this type.
    #[error("wrong type of path value - expected {0}")]
    WrongType(&'static str),
    /// An argument is missing or superfluous.
    #[error("wrong number of arguments")]
    Arity,
    /// Any other error.
    #[error("{0}")]
    Other(&'static str),
}
