//! The errors of definitions and queries. Each one's text is a complete error reply.

/// The number of bytes of a client's text that an error repeats.
const MAX_EXCERPT_BYTES: usize = 64;

/// Why an index cannot be defined, or a search has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The query is malformed. As in Redis, the text has no prefix, because clients test how it begins.
    #[error("Syntax error at offset {offset} near '{near}': {problem}")]
    Syntax {
        /// The position in the query.
        offset: usize,
        /// The text from that position on.
        near: String,
        /// What is wrong there.
        problem: String,
    },
    /// Redis has this feature, and Predis does not.
    #[error("ERR {0} is not supported")]
    Unsupported(String),
    /// An argument is invalid.
    #[error("ERR {0}")]
    Invalid(String),
    /// The search has used up its [`Budget`](crate::Budget).
    #[error("ERR Timeout limit was reached")]
    Timeout,
    /// The matching documents do not fit into one reply.
    #[error("ERR the results are too large for one reply: use LIMIT, RETURN or NOCONTENT")]
    TooLarge,
    /// The rows or groups of an aggregation take more than this many bytes.
    #[error("ERR the aggregation needs more than its limit of {} MiB: narrow the query, load fewer fields, or use LIMIT", .0 >> 20)]
    AggregationTooLarge(usize),
}

impl Error {
    pub(crate) fn invalid(message: impl Into<String>) -> Error {
        Error::Invalid(message.into())
    }
}

/// Returns the start of a client's text, for an error message.
pub(crate) fn excerpt(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(MAX_EXCERPT_BYTES)]).into_owned()
}
