//! The errors of training, and a log that does not repeat them.

use predis_model::Unusable;
use tonic::Status;

/// Why an operation on a cluster has failed. It may be retried.
#[derive(Debug, thiserror::Error)]
pub enum LearnError {
    /// No node could be reached.
    #[error("{0}")]
    Unreachable(String),
    /// A node rejected a call.
    #[error("{}", .0.message())]
    Refused(#[from] Status),
    /// Another trainer holds the lease.
    #[error("{0}")]
    Standby(String),
    /// The nodes have too few training statistics for this tenant.
    #[error(
        "not enough training data for tenant {0}: the tenant needs the learned policy, a memory budget \
         and traffic"
    )]
    TooLittle(String),
    /// The traffic samples could not be replayed.
    #[error("cannot replay the sampled traffic: {0}")]
    SearchFailed(String),
    /// A search has to wait, for this reason.
    #[error("the search for a model is postponed: {0}")]
    Postponed(String),
    /// The model cannot be signed.
    #[error(transparent)]
    Unsigned(#[from] Unusable),
    /// The wall clock jumped by this many seconds.
    #[error(
        "the system clock jumped by {0:+} s: timestamps follow the new time, but intervals are not affected"
    )]
    ClockJumped(i64),
}

/// Logs errors, except for one that repeats the previous one.
#[derive(Default)]
pub(crate) struct Warnings(String);

impl Warnings {
    pub(crate) fn note<T>(&mut self, result: Result<T, impl std::fmt::Display>) {
        let message = result.err().map(|error| error.to_string()).unwrap_or_default();
        if !message.is_empty() && message != self.0 {
            tracing::warn!("{message}");
        }
        self.0 = message;
    }
}
