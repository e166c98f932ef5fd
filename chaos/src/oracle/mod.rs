//! Records node events, client operations and faults, and hashes them into the trace.
//!
//! Observations are buffered only until the invariants have checked them.

mod trace;

pub use trace::Trace;

use crate::checker::Operation;
use predis_types::lock;
use predis_types::probe::{Event, Probe};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

/// One observation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Observed {
    /// A node reported an event through its probe.
    Probe(Event),
    /// A node's process began, for the n-th time, counted from 0.
    Booted(u64),
    /// A client without a timeout has got an error, or has lost its connection.
    ClientError(String),
    /// A metadata write was begun: it may be committed from now on, whatever its outcome.
    MetaTried {
        /// The setting.
        key: String,
        /// The value, never used twice.
        value: String,
    },
    /// A metadata write was acknowledged.
    MetaWritten {
        /// When it was begun.
        started: Duration,
        /// The setting.
        key: String,
        /// The value.
        value: String,
        /// Its log index.
        index: u64,
    },
    /// A metadata read was answered.
    MetaRead {
        /// When it was begun.
        started: Duration,
        /// The log index it is as of.
        index: u64,
        /// The settings that the workload writes.
        values: BTreeMap<String, String>,
    },
    /// A key was written, and acknowledged.
    KeyWritten {
        /// When it was begun.
        started: Duration,
        /// The key.
        key: String,
        /// The value: versions of a key only grow.
        version: u64,
    },
    /// A key was read.
    KeyRead {
        /// The key.
        key: String,
        /// Its value, if there was one.
        version: Option<u64>,
    },
    /// An operation on a shared key has completed or was abandoned.
    Operation {
        /// The key.
        key: String,
        /// Its command, times and result.
        operation: Operation,
    },
    /// The only write of a key was acknowledged.
    LineWritten {
        /// When it was begun.
        started: Duration,
        /// The key.
        key: String,
        /// The value.
        value: String,
    },
    /// A key that is written once was read.
    LineRead {
        /// The key.
        key: String,
        /// Its value, if there was one.
        value: Option<String>,
    },
    /// A key that is also read from replicas is about to be written.
    CopiedTried {
        /// The key.
        key: String,
        /// The value: versions of a key only grow.
        version: u64,
    },
    /// It was written, and acknowledged.
    CopiedWritten {
        /// When it was begun.
        started: Duration,
        /// The key.
        key: String,
        /// The value.
        version: u64,
    },
    /// Such a key was read from its primary.
    LatestRead {
        /// When it was asked for.
        started: Duration,
        /// The key.
        key: String,
        /// Its value, if there was one.
        version: Option<u64>,
    },
    /// Such a key was read on a READONLY connection.
    CopyRead {
        /// When it was asked for.
        started: Duration,
        /// The node that answered.
        node: u64,
        /// The key.
        key: String,
        /// Its value, if there was one.
        version: Option<u64>,
        /// The staleness that the node reported with the read; `None` if it has no readable replicas.
        stale: Option<Duration>,
    },
    /// Two keys that are written together were read together.
    PairRead {
        /// What their names begin with.
        name: String,
        /// Their values, if there were any.
        values: [Option<String>; 2],
    },
    /// A transfer between the accounts of a book may have been applied in part: it got AMBIGUOUS, or no reply.
    TransferInDoubt {
        /// The number of the book.
        book: u64,
    },
    /// A script has read its client's counters.
    CountersRead {
        /// How much each of the client's earlier scripts was to add to each counter.
        rounds: u64,
        /// The value of each counter.
        counts: Vec<u64>,
    },
    /// All accounts of a book were read in one transaction.
    Audited {
        /// The number of the book.
        book: u64,
        /// The balance of each account.
        balances: Vec<i64>,
    },
    /// A number was added to a list, from which commands across slots move or pop it.
    ElementAdded {
        /// The number, which is never added again.
        number: u64,
    },
    /// A client has popped such a number, or has found it in a list at the end.
    ElementFound {
        /// The number.
        number: u64,
    },
    /// A pop across slots got no reply, so it may have taken a number.
    PopInDoubt,
    /// A number was added to the queue or taken from it, and that was acknowledged.
    Queued {
        /// When it was begun.
        started: Duration,
        /// The number.
        number: i64,
        /// Whether it was taken.
        is_taken: bool,
    },
    /// The queue was read whole.
    QueueRead {
        /// When that was begun.
        started: Duration,
        /// What is still in it.
        waiting: Vec<i64>,
        /// What was taken.
        taken: Vec<i64>,
    },
    /// A number was appended to a list with one writer, and that was acknowledged.
    ListAppended {
        /// When the write began.
        started: Duration,
        /// The list's hash tag.
        key: String,
        /// The number, which is never used twice.
        number: u64,
        /// Whether the list belongs to a quorum tenant.
        is_quorum: bool,
    },
    /// The writer of such a list read it from its primary.
    ListRead {
        /// The list's hash tag.
        key: String,
        /// Its elements.
        numbers: Vec<u64>,
    },
    /// Such a list was read on all nodes, at rest.
    ReplicasRead {
        /// The list's hash tag.
        key: String,
        /// Each node that has a replica, and what it replied.
        values: Vec<(u64, String)>,
    },
    /// A counter was given its next number, and that was acknowledged.
    Counted {
        /// When it was begun.
        started: Duration,
        /// The key.
        key: String,
        /// The number.
        number: u64,
    },
    /// A key was written once with a time to live, and it was acknowledged.
    DeadlineSet {
        /// When it was begun.
        started: Duration,
        /// The key.
        key: String,
        /// The time to live.
        ttl: Duration,
    },
    /// A client checked whether such a key exists.
    DeadlineRead {
        /// When it was asked.
        started: Duration,
        /// The key.
        key: String,
        /// Whether it exists.
        there: bool,
    },
    /// A search has succeeded while its documents did not change.
    Searched {
        /// The keys that it returned.
        found: Vec<String>,
        /// The stored keys that match it.
        stored: Vec<String>,
    },
    /// A restore has ended, and its keys were looked up.
    Restored {
        /// When it began.
        started: Duration,
        /// The keys that were not found.
        missing: Vec<String>,
    },
    /// The smart client's blocking XREAD got a reply.
    StreamRead {
        /// When the call began.
        started: Duration,
        /// The stream.
        key: String,
        /// Whether an entry was added after the read was sent, and acknowledged before its timeout.
        was_added_in_time: bool,
        /// Whether the reply has an entry.
        got_entry: bool,
    },
    /// The counter that the near cache holds was incremented, and that was acknowledged.
    NearWritten {
        /// Its new value.
        number: i64,
    },
    /// That counter was read through the near cache.
    NearRead {
        /// When the call began.
        started: Duration,
        /// The key.
        key: String,
        /// Its value, or 0 if it had none.
        number: i64,
    },
    /// A message was published, and that was acknowledged.
    MessagePublished {
        /// When the call began.
        started: Duration,
        /// The payload, which is never used twice.
        number: i64,
    },
    /// The smart client's subscriber received a message.
    MessageReceived {
        /// The payload.
        number: i64,
    },
    /// That subscriber reported that it may have missed messages.
    GapReported,
}

impl Observed {
    /// Returns the key and the start time, if this is an acknowledged write to a key with one writer.
    pub fn acknowledged_write(&self) -> Option<(&str, Duration)> {
        match self {
            Observed::KeyWritten { key, started, .. }
            | Observed::LineWritten { key, started, .. }
            | Observed::ListAppended { key, started, .. } => Some((key, *started)),
            _ => None,
        }
    }
}

/// An observation with its time and source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// In simulated time.
    pub at: Duration,
    /// A node's number, or a client's number plus 1000.
    pub who: u64,
    /// The observation.
    pub what: Observed,
}

/// The unchecked observations, the trace and the phase of the run.
#[derive(Debug, Default)]
pub struct Oracle {
    entries: Vec<Entry>,
    trace: Trace,
    faults: BTreeMap<String, u64>,
    operations: u64,
    should_stop: bool,
    is_settled: bool,
    now: Duration,
}

impl Oracle {
    /// The simulated time. Outside turmoil's hosts, this is the time of the tick.
    pub fn now(&self) -> Duration {
        turmoil::sim_elapsed().unwrap_or(self.now)
    }

    /// Sets the time of the tick, for code that runs outside turmoil's hosts.
    pub fn set_now(&mut self, now: Duration) {
        self.now = now;
    }

    /// Records an observation made inside of the simulation.
    pub fn observe(&mut self, who: u64, what: Observed) {
        let at = self.now();
        self.trace.line(at, || format!("{who} {what:?}"));
        // Messages are for the trace alone: there are too many of them to keep.
        if !matches!(what, Observed::Probe(Event::Sent { .. })) {
            self.operations += u64::from(!matches!(what, Observed::Probe(_) | Observed::Booted(_)));
            self.entries.push(Entry { at, who, what });
        }
    }

    /// Records a fault; its first word is its kind.
    pub fn fault(&mut self, at: Duration, fault: String) {
        let kind = fault.split(' ').next().unwrap_or_default().to_owned();
        *self.faults.entry(kind).or_default() += 1;
        self.trace.line(at, || fault);
    }

    /// Takes what was observed since the last call.
    pub fn take(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.entries)
    }

    /// The trace.
    pub fn trace(&mut self) -> &mut Trace {
        &mut self.trace
    }

    /// Faults by kind.
    pub fn faults(&self) -> &BTreeMap<String, u64> {
        &self.faults
    }

    /// How many operations of clients were observed.
    pub fn operations(&self) -> u64 {
        self.operations
    }

    /// Tells the workloads to finish.
    pub fn stop_workloads(&mut self) {
        self.should_stop = true;
    }

    /// Whether the workloads should finish.
    pub fn should_stop(&self) -> bool {
        self.should_stop
    }

    /// Notifies the workloads that the cluster has converged, so that they read their writes back.
    pub fn mark_settled(&mut self) {
        self.is_settled = true;
    }

    /// Whether the cluster has converged.
    pub fn is_settled(&self) -> bool {
        self.is_settled
    }
}

/// The probe of one node.
pub struct NodeProbe {
    node: u64,
    oracle: Arc<Mutex<Oracle>>,
}

impl NodeProbe {
    /// A probe that reports to the oracle.
    pub fn new(node: u64, oracle: Arc<Mutex<Oracle>>) -> NodeProbe {
        NodeProbe { node, oracle }
    }

    /// The node's process began, for the n-th time.
    pub fn booted(&self, boot: u64) {
        lock(&self.oracle).observe(self.node, Observed::Booted(boot));
    }
}

impl Probe for NodeProbe {
    fn event(&self, event: Event) {
        lock(&self.oracle).observe(self.node, Observed::Probe(event));
    }
}
