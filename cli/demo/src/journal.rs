//! The event log of the demo: its own events and the nodes' warnings.
//!
//! The live view shows the most recent entries; without a view they go to standard error. The nodes' log lines are
//! routed through the journal so that they cannot corrupt the screen.

use predis_cli_common::output;
use predis_types::lock;
use std::{
    collections::VecDeque,
    fmt::{self, Write},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};
use tracing::field::{Field, Visit};
use tracing_subscriber::{Layer, layer::Context};

/// How many events are kept.
const KEPT: usize = 200;

/// The kind of an event, which decides its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    /// Normal progress.
    Plain,
    /// Something was lost or is missing.
    Bad,
    /// Something came up, recovered or improved.
    Good,
    /// A log line of a node.
    Log,
}

/// One event.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// Since the journal began.
    pub(crate) at: Duration,
    pub(crate) severity: Severity,
    pub(crate) text: String,
}

/// The most recent events of a run.
pub struct Journal {
    began: Instant,
    entries: Mutex<VecDeque<Entry>>,
    echo: AtomicBool,
}

impl Journal {
    /// Creates a journal whose clock starts now and which echoes entries to standard error.
    pub fn begin() -> Arc<Journal> {
        Arc::new(Journal { began: Instant::now(), entries: Mutex::default(), echo: AtomicBool::new(true) })
    }

    /// Sets whether new entries are also written to standard error.
    pub fn echo(&self, echo: bool) {
        self.echo.store(echo, Relaxed);
    }

    /// Adds an event.
    pub(crate) fn note(&self, severity: Severity, text: impl Into<String>) {
        let entry = Entry { at: self.began.elapsed(), severity, text: text.into() };
        if self.echo.load(Relaxed) {
            output::say(&entry);
        }
        let mut entries = lock(&self.entries);
        if entries.len() == KEPT {
            entries.pop_front();
        }
        entries.push_back(entry);
    }

    /// The last events, oldest first.
    pub(crate) fn last(&self, how_many: usize) -> Vec<Entry> {
        let entries = lock(&self.entries);
        entries.iter().skip(entries.len().saturating_sub(how_many)).cloned().collect()
    }

    /// How long ago the journal began.
    pub(crate) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>6.2} s  {}", self.at.as_secs_f64(), self.text)
    }
}

/// Takes the log lines of this process into a journal.
pub(crate) struct Capture(pub(crate) Arc<Journal>);

impl<S: tracing::Subscriber> Layer<S> for Capture {
    fn on_event(&self, event: &tracing::Event<'_>, _context: Context<'_, S>) {
        // A node's threads have its name.
        let mut line = Line(thread::current().name().map_or_else(String::new, |name| format!("{name}: ")));
        event.record(&mut line);
        self.0.note(Severity::Log, line.0);
    }
}

/// A log line as text: its message, then its fields.
struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a string does not fail.
        let _ = match field.name() {
            "message" => write!(self.0, "{value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tracing_subscriber::layer::SubscriberExt;

    #[test]
    fn log_lines_become_entries_with_who_said_them() {
        let journal = Journal::begin();
        journal.echo(false);
        let subscriber = tracing_subscriber::registry().with(Capture(journal.clone()));
        let said = thread::Builder::new().name("node-7".to_owned()).spawn(move || {
            tracing::subscriber::with_default(subscriber, || {
                tracing::warn!(lost = 85, "partitions were lost")
            });
        });
        said.unwrap().join().unwrap();
        let entry = journal.last(1).remove(0);
        assert_eq!(
            (entry.severity, entry.text.as_str()),
            (Severity::Log, "node-7: partitions were lost lost=85")
        );
    }

    #[test]
    fn only_the_last_are_kept() {
        let journal = Journal::begin();
        journal.echo(false);
        (0..KEPT + 5).for_each(|number| journal.note(Severity::Plain, number.to_string()));
        let texts: Vec<String> = journal.last(2).into_iter().map(|entry| entry.text).collect();
        assert_eq!(texts, [(KEPT + 3).to_string(), (KEPT + 4).to_string()]);
        assert_eq!(journal.last(usize::MAX).len(), KEPT);
    }
}
