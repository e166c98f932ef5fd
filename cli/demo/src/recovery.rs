//! Measures how long it takes after a kill until every slot is served again.

use crate::{
    cluster::{Observer, Snapshot},
    journal::{Journal, Severity},
};
use std::{
    sync::{Arc, mpsc},
    thread,
    time::{Duration, Instant},
};

/// The polling interval. No event signals the moment at which a lease covers the newly placed partitions.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// How long the slots may take to be served again.
const LIMIT: Duration = Duration::from_secs(60);

/// A completed recovery.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The cluster at the moment of recovery.
    pub snapshot: Snapshot,
    /// How long the recovery took.
    pub after: Duration,
}

/// Polls the cluster on a new thread and sends a message once every slot is served. After 60 seconds the channel closes
/// without one.
pub fn observe(observer: Arc<dyn Observer>, journal: Arc<Journal>) -> mpsc::Receiver<Recovered> {
    let (sender, receiver) = mpsc::channel();
    let began = Instant::now();
    thread::spawn(move || {
        while began.elapsed() < LIMIT {
            let snapshot = observer.snapshot();
            if snapshot.all_slots_served() {
                let after = began.elapsed();
                let text = format!("every slot is served again, after {:.2} s", after.as_secs_f64());
                journal.note(Severity::Good, text);
                // Nobody listens any more when the run has ended.
                let _ = sender.send(Recovered { snapshot, after });
                return;
            }
            thread::sleep(POLL_EVERY);
        }
    });
    receiver
}
