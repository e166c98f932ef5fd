//! Whether the disk works: the last error, and a watchdog for operations that never return.

use predis_types::lock;
use std::{
    path::{Path, PathBuf},
    sync::Mutex,
    time::{Duration, Instant},
};

#[derive(Default)]
struct State {
    /// Why the last attempt to write failed.
    failure: Option<String>,
    /// When the worker last made progress. `None` while it waits for work.
    progress_at: Option<Instant>,
    /// Whether the log has reported a problem, but not yet the recovery from it.
    is_reported: bool,
}

pub(super) struct Health {
    folder: PathBuf,
    /// A disk that has not completed an operation for this long is reported as not responding.
    stall_timeout: Duration,
    state: Mutex<State>,
}

impl Health {
    pub(super) fn new(folder: &Path, stall_timeout: Duration) -> Health {
        let state = State { progress_at: Some(Instant::now()), ..State::default() };
        Health { folder: folder.to_owned(), stall_timeout, state: Mutex::new(state) }
    }

    /// Returns how long a query waits for a stuck disk before it is answered from memory.
    pub(super) fn read_timeout(&self) -> Duration {
        self.stall_timeout / 5
    }

    /// Returns how long a shutdown waits for a stuck disk.
    pub(super) fn close_timeout(&self) -> Duration {
        self.stall_timeout
    }

    /// Returns how long a start waits for a stuck disk. Opening a large database is a single, long operation.
    pub(super) fn open_timeout(&self) -> Duration {
        6 * self.stall_timeout
    }

    /// Restarts the watchdog. The worker calls it before each operation on the disk.
    pub(super) fn note_progress(&self) {
        lock(&self.state).progress_at = Some(Instant::now());
    }

    pub(super) fn note_idle(&self) {
        lock(&self.state).progress_at = None;
    }

    /// Returns how long the worker's current operation has taken.
    pub(super) fn stalled_for(&self) -> Duration {
        lock(&self.state).progress_at.map_or(Duration::ZERO, |at| at.elapsed())
    }

    fn message(&self, cause: &str) -> String {
        format!(
            "cannot write to {}: {cause}; new history, incidents and unsent exports are kept in memory only",
            self.folder.display()
        )
    }

    pub(super) fn error(&self) -> Option<String> {
        let stalled_for = self.stalled_for();
        if stalled_for >= self.stall_timeout {
            return Some(
                self.message(&format!("the disk has not responded for {} s", stalled_for.as_secs())),
            );
        }
        lock(&self.state).failure.as_deref().map(|cause| self.message(cause))
    }

    /// Logs a stall once. A stalled worker cannot do that itself.
    pub(super) fn log_stall(&self) {
        if self.stalled_for() >= self.stall_timeout {
            self.log_once();
        }
    }

    fn log_once(&self) {
        let was_reported = std::mem::replace(&mut lock(&self.state).is_reported, true);
        if let Some(error) = self.error().filter(|_| !was_reported) {
            tracing::warn!("{error}");
        }
    }

    pub(super) fn set_failure(&self, cause: String) {
        lock(&self.state).failure = Some(cause);
    }

    /// Sets the failure, and logs it if it is the first since the disk last worked.
    pub(super) fn note_failure(&self, cause: String) {
        self.set_failure(cause);
        self.log_once();
    }

    pub(super) fn note_success(&self) {
        let mut state = lock(&self.state);
        state.failure = None;
        let was_reported = std::mem::take(&mut state.is_reported);
        drop(state);
        if was_reported {
            tracing::info!("writing to {} again", self.folder.display());
        }
    }
}
