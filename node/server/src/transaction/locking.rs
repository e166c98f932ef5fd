//! The timing of locks, and the ways in which an attempt to execute a transaction across slots can fail.

use crate::{Server, Session, context::retry_timeout, error::Error};
use bytes::Bytes;
use predis_client::CallError;
use predis_engine::{LockError, Locking, Rejection};
use predis_meta::KEY_LOCKS_VERSION;
use std::time::Duration;
use tokio::time::Instant;

/// How often a coordinator renews its locks, in addition to a round trip.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(500);

/// The longest that one request may wait for locks. It bounds how long a silent coordinator's request holds the first ones.
pub(super) const MAX_LOCK_WAIT: Duration = Duration::from_millis(100);

/// The same on a connection that many callers share. A script that needs longer is sent again on a connection of its own. The limit is
/// below the engine's for a shared connection, because the scripts that are pipelined on it each wait this long in turn.
pub(super) const MAX_SHARED_LOCK_WAIT: Duration = Duration::from_millis(5);

/// The pause before the second attempt. It doubles with each further one.
const FIRST_BACKOFF: Duration = Duration::from_millis(2);

/// The longest pause between attempts. A transaction that waits for a long command holds no locks during its pauses.
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// The longest pause of a transaction that is in line behind older ones. It cannot take its turn during a pause, so longer ones would
/// starve those that have waited longest.
const MAX_QUEUED_BACKOFF: Duration = Duration::from_millis(8);

/// How long a transaction is still retried after its node has begun to stop.
const STOP_RETRY_TIME: Duration = Duration::from_secs(1);

const EXEC_PARTLY_APPLIED: &str = "AMBIGUOUS A node failed or a lock expired during EXEC: some commands of the transaction may have been executed";

const COMMAND_PARTLY_APPLIED: &str = "AMBIGUOUS A node failed or a lock expired during a command or script across slots: some of its writes may have been executed";

const HELD_BY_OLDER: &str = "TRYAGAIN An older transaction holds the lock";

pub(super) const NOT_LOCKED: &str = "ERR a key is not locked on this connection";

/// Returns how a transaction that begins now locks.
pub(super) fn new_locking(server: &Server, needs_undo: bool) -> Locking {
    if server.context.meta.published().state.metadata_version() < KEY_LOCKS_VERSION {
        return Locking::Legacy;
    }
    let age = server.context.clock.wall_us();
    if needs_undo { Locking::Undoable { age } } else { Locking::InTurn { age } }
}

/// Returns how long locks last in this cluster unless they are renewed. They outlast a stall of their coordinator.
pub(super) fn lock_lifetime(server: &Server) -> Duration {
    server.context.stall_timeout()
}

/// Returns the age at which locks are renewed. Release 0.2.1 keeps them for only twice as long.
pub(super) fn renewal_interval(server: &Server) -> Duration {
    RENEWAL_INTERVAL + server.context.round_trip
}

/// Returns the error with which a participant replies if the engine rejects its request.
pub(super) fn participant_error(error: impl Into<LockError>) -> Error {
    let LockError::Rejected(rejection) = error.into() else { return Error::Raw(HELD_BY_OLDER.to_owned()) };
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

/// Encodes a number as an argument of a request.
pub(super) fn number_arg(number: impl ToString) -> Bytes {
    number.to_string().into()
}

/// Why an attempt did not lock or commit.
pub(super) enum Failure {
    /// A watched key has changed.
    WatchChanged,
    /// Another transaction, a long command or a switchover holds a key.
    Contended,
    /// An older transaction holds a key, or is next in line for it.
    HeldByOlder,
    /// A call was not executed, because it needs a lock that was not free.
    NotLocked,
    /// A node cannot be reached, or is not the primary. The string is the error.
    Unavailable(String),
    /// The transaction is rejected, for example for lack of memory. The string is the error.
    Rejected(String),
    /// Like [`Failure::Rejected`], but the error must not become the reply to a script's call, which would leave the script half done.
    Aborted(String),
    /// This node is stopping, or the partition for which it got the transaction has moved. Nothing has been executed, so the
    /// transaction can be sent to another.
    HandedBack,
    /// Some parts may have been applied.
    Ambiguous,
}

impl Failure {
    /// Returns true if the transaction only has to wait for others.
    pub(super) fn is_conflict(&self) -> bool {
        matches!(self, Failure::Contended | Failure::HeldByOlder)
    }

    /// Returns true if a node has replied that it did not execute a call.
    pub(super) fn is_rejection(&self) -> bool {
        matches!(self, Failure::Rejected(_) | Failure::Aborted(_) | Failure::NotLocked)
    }

    /// Returns the client's error for a transaction, or else a single command, that has failed permanently.
    pub(super) fn into_error(self, is_exec: bool) -> Error {
        let line = match self {
            Failure::HandedBack => return Error::TryAgain,
            Failure::Ambiguous if is_exec => return Error::Raw(EXEC_PARTLY_APPLIED.to_owned()),
            Failure::Ambiguous => COMMAND_PARTLY_APPLIED.to_owned(),
            Failure::Unavailable(line) | Failure::Rejected(line) | Failure::Aborted(line) => line,
            Failure::WatchChanged | Failure::Contended | Failure::HeldByOlder | Failure::NotLocked => {
                Error::TryAgain.to_string()
            }
        };
        if is_exec { Error::Aborted(line) } else { Error::Raw(line) }
    }

    /// Classifies a participant's error line.
    pub(super) fn of_error(line: String) -> Failure {
        match line.split(' ').next() {
            _ if line == HELD_BY_OLDER => Failure::HeldByOlder,
            _ if line == NOT_LOCKED => Failure::NotLocked,
            Some("TRYAGAIN") => Failure::Contended,
            Some("MOVED" | "CLUSTERDOWN" | "LOADING") => Failure::Unavailable(line),
            // The coordinator has checked the permissions, so they have changed since.
            Some("NOPERM") => Failure::Aborted(line),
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

/// The pauses between the attempts of one transaction.
pub(super) struct Backoff {
    pause: Duration,
    /// Since when attempts have failed only because a partition has no reachable primary.
    unavailable_since: Instant,
    stopping_since: Option<Instant>,
}

impl Backoff {
    pub(super) fn new() -> Backoff {
        Backoff { pause: FIRST_BACKOFF, unavailable_since: Instant::now(), stopping_since: None }
    }

    /// Waits until the next attempt is due, or returns the failure if it is final. The failed attempt must have changed nothing.
    pub(super) async fn wait(
        &mut self,
        server: &Server,
        session: &Session,
        is_forwarded: bool,
        failure: Failure,
    ) -> Result<(), Failure> {
        if matches!(failure, Failure::HeldByOlder) {
            self.pause = self.pause.min(MAX_QUEUED_BACKOFF);
        }
        match failure {
            _ if session.is_killed() => return Err(failure),
            // As in Redis, a client waits for other clients' commands however long they take.
            _ if failure.is_conflict() => self.unavailable_since = Instant::now(),
            Failure::Unavailable(_)
                if self.unavailable_since.elapsed() < retry_timeout(server.context.stall_timeout()) => {}
            _ => return Err(failure),
        }
        if self.must_stop(server, session, is_forwarded) {
            return Err(Failure::HandedBack);
        }
        // The jitter keeps transactions that collided from colliding again.
        let jitter = (server.context.random() % 1024) as u32;
        tokio::time::sleep(self.pause / 2 + self.pause / 2 * jitter / 1024).await;
        self.pause = (self.pause * 2).min(MAX_BACKOFF);
        Ok(())
    }

    /// Returns true if the node's stop allows no further attempt. A proxy retries on another node, while a client would see the error.
    fn must_stop(&mut self, server: &Server, session: &Session, is_forwarded: bool) -> bool {
        is_forwarded && server.forwarded_transactions.is_draining()
            || session.is_stopping()
                && self.stopping_since.get_or_insert_with(Instant::now).elapsed() > STOP_RETRY_TIME
    }
}
