//! Why work on a cluster cannot be done now.

use predis_model::Unusable;
use tonic::Status;

/// Why work on a cluster cannot be done now. It may be tried again.
#[derive(Debug, thiserror::Error)]
pub enum LearnError {
    /// No node could be reached.
    #[error("{0}")]
    Unreachable(String),
    /// A node refused.
    #[error("{}", .0.message())]
    Refused(#[from] Status),
    /// Nodes have learned too little to make a model of it.
    #[error(
        "nodes have learned too little from tenant {0} to make a model: it needs the policy learned, a budget and traffic"
    )]
    TooLittle(String),
    /// The model cannot be signed.
    #[error(transparent)]
    Unsigned(#[from] Unusable),
    /// The wall clock jumped by so many seconds.
    #[error(
        "the clock of this machine jumped by {0:+} s: dates follow it, periods go by the time that has passed"
    )]
    ClockJumped(i64),
}

/// Logs what goes wrong, but not the same again and again.
#[derive(Default)]
pub(crate) struct Warnings(String);

impl Warnings {
    pub(crate) fn note<T>(&mut self, result: Result<T, impl std::fmt::Display>) {
        let words = result.err().map(|error| error.to_string()).unwrap_or_default();
        if !words.is_empty() && words != self.0 {
            tracing::warn!("{words}");
        }
        self.0 = words;
    }
}
