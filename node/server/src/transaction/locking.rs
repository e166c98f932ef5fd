//! What both coordinators of transactions across slots share: the order in which they lock nodes, and how they retry.
//!
//! ```text
//! lock all nodes at once, without waiting
//! if one is contended: release the nodes after it, wait for it, and try those again
//! ```
//! A transaction only waits for a lock while all that it holds come earlier in the order of (node, partition), so there are no
//! deadlocks.

use crate::{Server, Session, context::retry_timeout, error::Error};
use bytes::Bytes;
use futures_util::future::join_all;
use predis_client::CallError;
use predis_engine::Rejection;
use std::time::Duration;
use tokio::time::Instant;

/// How often a coordinator renews its locks, in addition to a round trip.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);

/// The longest that one request may wait for locks. It bounds how long a silent coordinator's request holds the first ones.
pub(super) const MAX_LOCK_WAIT: Duration = Duration::from_millis(100);

/// The pause before the second attempt. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(2);

/// The longest pause between attempts. A transaction that waits for a long command holds no locks during its pauses.
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// Returns how long locks last in this cluster unless they are renewed. They outlast a stall of their coordinator.
pub(crate) fn lock_lifetime(server: &Server) -> Duration {
    server.context.stall_timeout()
}

/// Returns the age at which locks are renewed. Release 0.2.1 keeps them for only twice as long.
pub(super) fn renewal_interval(server: &Server) -> Duration {
    RENEWAL_INTERVAL + server.context.round_trip
}

/// Returns the error with which a participant replies if the engine rejects its request.
pub(super) fn participant_error(rejection: Rejection) -> Error {
    match rejection {
        Rejection::Busy => Error::Busy,
        Rejection::OutOfMemory => Error::OutOfMemory,
        Rejection::ReadOnly(reason) => Error::WritesDisabled(reason),
        Rejection::TryAgain => Error::TryAgain,
        _ => Error::ClusterDown,
    }
}

/// Returns the first arguments of a PARTITION subcommand.
pub(super) fn request(subcommand: &'static str) -> Vec<Bytes> {
    vec!["PARTITION".into(), subcommand.into()]
}

/// Why an attempt did not lock or commit.
pub(super) enum Failure {
    /// A watched key has changed.
    WatchChanged,
    /// Another transaction, a long command or a switchover holds a slot.
    Contended,
    /// A node cannot be reached, or is not the primary. The string is the error.
    Unavailable(String),
    /// The transaction is rejected, for example for lack of memory. The string is the error.
    Rejected(String),
    /// Some parts may have been applied.
    Ambiguous,
}

impl Failure {
    /// Classifies a participant's error line.
    pub(super) fn of_error(line: String) -> Failure {
        match line.split(' ').next() {
            Some("TRYAGAIN") => Failure::Contended,
            Some("MOVED" | "CLUSTERDOWN" | "LOADING") => Failure::Unavailable(line),
            Some("AMBIGUOUS") => Failure::Ambiguous,
            _ => Failure::Rejected(line),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::of_error(error.to_string())
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Failure {
        Failure::Unavailable(format!("ERR proxy: {error}"))
    }
}

/// A node on which a coordinator has to lock slots.
pub(super) trait NodeToLock {
    /// Takes all of the node's locks, waiting for them for up to `max_wait`.
    fn lock(&mut self, max_wait: Duration) -> impl Future<Output = Result<(), Failure>> + Send;

    /// Releases the locks that are held.
    fn unlock(&mut self) -> impl Future<Output = ()> + Send;
}

/// Locks nodes that are in ascending order. After a failure, some locks may still be held.
pub(super) async fn lock_in_order<N: NodeToLock>(nodes: &mut [N]) -> Result<(), Failure> {
    let mut unlocked = nodes;
    while !unlocked.is_empty() {
        let mut attempts = Vec::with_capacity(unlocked.len());
        for node in unlocked.iter_mut() {
            attempts.push(node.lock(Duration::ZERO));
        }
        let mut first_contended = None;
        for (index, result) in join_all(attempts).await.into_iter().enumerate() {
            match result {
                Err(Failure::Contended) => first_contended = first_contended.or(Some(index)),
                result => result?,
            }
        }
        let Some(index) = first_contended else { break };
        let (earlier, later) = unlocked.split_at_mut(index + 1);
        unlock_all(later).await;
        earlier[index].lock(MAX_LOCK_WAIT).await?;
        unlocked = later;
    }
    Ok(())
}

/// Releases the locks on all nodes at once.
pub(super) async fn unlock_all<N: NodeToLock>(nodes: &mut [N]) {
    let mut unlocks = Vec::with_capacity(nodes.len());
    for node in nodes {
        unlocks.push(node.unlock());
    }
    join_all(unlocks).await;
}

/// The pauses between the attempts of one transaction.
pub(super) struct Backoff {
    pause: Duration,
    /// Since when attempts have failed only because a partition has no reachable primary.
    unavailable_since: Instant,
}

impl Backoff {
    pub(super) fn new() -> Backoff {
        Backoff { pause: FIRST_BACKOFF, unavailable_since: Instant::now() }
    }

    /// Waits until the next attempt is due, or returns the failure if it is final. The failed attempt must have changed nothing.
    pub(super) async fn wait(
        &mut self,
        server: &Server,
        session: &Session,
        failure: Failure,
    ) -> Result<(), Failure> {
        match failure {
            _ if session.is_stopping() || session.is_killed() => return Err(failure),
            // As in Redis, a client waits for other clients' commands however long they take.
            Failure::Contended => self.unavailable_since = Instant::now(),
            Failure::Unavailable(_)
                if self.unavailable_since.elapsed() < retry_timeout(server.context.stall_timeout()) => {}
            _ => return Err(failure),
        }
        // The jitter keeps transactions that collided from colliding again.
        let jitter = (server.context.random() % 1024) as u32;
        tokio::time::sleep(self.pause / 2 + self.pause / 2 * jitter / 1024).await;
        self.pause = (self.pause * 2).min(MAX_BACKOFF);
        Ok(())
    }
}
