//! Logins with Redis passwords, for the console that is built into a standalone server.
//!
//! The admin API knows no passwords. So the server verifies one at each request, and provides a token with that user's rights.

use predis_types::{Secret, lock};
use std::{fmt::Debug, sync::Mutex, time::Duration};
use tokio::time::Instant;

/// How many logins may fail in quick succession.
const FAILURE_BURST: u32 = 10;

/// After that, one more may fail in each such interval. Unlike a token, a password can be guessed.
const FAILURE_INTERVAL: Duration = Duration::from_secs(2);

/// The server that a console is built into.
pub trait PasswordServer: Debug + Send + Sync {
    /// Returns whom the server lets in, or `None` while it is not serving.
    fn protection(&self) -> Option<Protection>;

    /// Verifies a user's password, or a token in its place.
    ///
    /// # Errors
    /// See [`LoginFailure`].
    fn log_in(&self, user: &str, password: &Secret) -> Result<Grant, LoginFailure>;
}

/// Whom a server lets in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// Those who authenticate.
    Password,
    /// Everyone on this machine, and nobody else.
    ProtectedMode,
    /// Everyone.
    Open,
}

/// What a user may do in the console.
#[derive(Clone, Debug)]
pub struct Grant {
    /// The user's name.
    pub user: String,
    /// A token for the admin API with the user's role.
    pub admin_token: Secret,
    /// Whether the user may change what the console stores.
    pub may_operate: bool,
}

/// Why a user is not let in.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginFailure {
    /// The credentials are not valid.
    #[error("the user name or the password is wrong, or the user is disabled")]
    WrongPassword,
    /// The user may not see all that the console shows.
    #[error("the console shows statistics and key names, so user {0} needs the ACL rules +info and +scan")]
    NoPermission(String),
    /// The server cannot verify anything at the moment.
    #[error("the server is not serving")]
    NotServing,
}

/// Limits the rate of failed logins, from all clients together.
#[derive(Default)]
pub(super) struct FailureLimit {
    /// When all failures so far will have been paid off, at one for each [`FAILURE_INTERVAL`].
    clear_at: Mutex<Option<Instant>>,
}

impl FailureLimit {
    /// Runs a login attempt and counts its failure. Returns `None` without running it if too many have failed.
    pub(super) fn attempt<T, E>(&self, log_in: impl FnOnce() -> Result<T, E>) -> Option<Result<T, E>> {
        let now = Instant::now();
        let mut clear_at = lock(&self.clear_at);
        let after_failure = clear_at.map_or(now, |at| at.max(now)) + FAILURE_INTERVAL;
        if after_failure > now + FAILURE_BURST * FAILURE_INTERVAL {
            return None;
        }
        Some(log_in().inspect_err(|_| *clear_at = Some(after_failure)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_failures_use_up_the_limit_and_time_restores_it() {
        let limit = FailureLimit::default();
        let attempts = |result: Result<(), ()>| (0..100).filter_map(|_| limit.attempt(|| result)).count();
        assert_eq!(attempts(Ok(())), 100);
        assert_eq!(attempts(Err(())), 10);
        assert_eq!(attempts(Ok(())), 0);
        tokio::time::advance(3 * FAILURE_INTERVAL).await;
        assert_eq!(attempts(Err(())), 3);
    }
}
