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
        "not enough training data for tenant {0}: the tenant needs the learned policy, a memory budget \
         and traffic"
    )]
    TooLittle(String),
    /// The model cannot be signed.
    #[error(transparent)]
    Unsigned(#[from] Unusable),
    /// The wall clock jumped by so many seconds.
    #[error(
        "the system clock jumped by {0:+} s: timestamps follow the new time, but intervals are not affected"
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
