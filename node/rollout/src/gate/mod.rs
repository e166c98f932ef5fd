//! The health gate, which decides whether clients are served as well by the new group as they were by the old.
//!
//! ```text
//! nodes' Vitals --> counts.rs: events by partition --+--> ratios.rs: errors, latency, misses --+--> strikes and suspicion
//!                                                    '--> arrival.rs: missing traffic ---------|
//! the leader's own requests -----------------------------> probes.rs: response times, addresses'
//! ```
//! Time is divided into windows of about two seconds. A window finds gross faults quickly, and the sums of a step find those
//! that are too rare for a window.

mod arrival;
mod baseline;
mod counts;
mod probes;
mod ratios;

pub use probes::AddressProbe;

use crate::{evaluation::Check, vitals::Vitals};
use arrival::Arrival;
use counts::{Counts, Span};
use predis_types::NodeId;
use probes::{Addresses, ResponseTimes};
use ratios::Reference;
use std::{
    cmp::Ordering,
    collections::{BTreeMap, VecDeque},
};

/// The gate fails when this many of the last [`WINDOWS`] windows were strikes.
pub const STRIKES_TO_FAIL: usize = 3;

/// The number of windows over which strikes are counted.
pub const WINDOWS: usize = 5;

/// The gate also fails when suspect windows and strikes make up three quarters of this time, in milliseconds.
const SUSPICION_MS: u64 = 60_000;

/// The number of parts into which a step is divided.
const STEP_PARTS: usize = 30;

/// A group's role in a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// The group that had the partitions. Members of further groups count as old too.
    Old,
    /// The group to which the partitions move.
    New,
}

/// The primary of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Primary {
    /// The node.
    pub node: NodeId,
    /// Its group.
    pub side: Side,
}

/// How much an exceeded limit says about the new group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
    /// No limit is exceeded.
    None,
    /// The partitions that stayed are as bad, or the application has caused the same before. The step waits.
    Inconclusive,
    /// The application may be the cause. The gate fails only if it lasts.
    Suspect,
    /// The new group is the cause.
    Strike,
}

/// A comparison and its consequence.
#[derive(Clone, Copy, Debug)]
struct Finding {
    check: Check,
    severity: Severity,
}

impl Finding {
    fn compare(a: &Finding, b: &Finding) -> Ordering {
        a.severity.cmp(&b.severity).then(a.check.new.ratio().total_cmp(&b.check.new.ratio()))
    }

    fn reason(&self) -> String {
        let note =
            if self.severity == Severity::Inconclusive { ", but the cause may lie elsewhere" } else { "" };
        format!("{}{note}", self.check)
    }
}

/// What the gate concludes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// Nothing speaks against the new group.
    Good,
    /// A limit was exceeded for this reason, so the next step has to wait.
    Doubtful(String),
    /// The new group has failed for this reason.
    Failed(String),
}

/// The result of one window or step.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The comparisons for which there was enough data.
    pub checks: Vec<Check>,
    /// The conclusion.
    pub health: Health,
}

/// The length and the worst finding of a past window.
struct Mark {
    ms: u64,
    severity: Severity,
    reason: String,
}

/// The health gate of one rollout.
#[derive(Default)]
pub struct Gate {
    /// The share of calls that may be worse than before.
    tolerance: f64,
    /// The length of a step, in milliseconds.
    step_ms: u64,
    /// Each node's report in this window, and its last one before that.
    reports: BTreeMap<NodeId, (Side, Vitals)>,
    earlier_reports: BTreeMap<NodeId, Vitals>,
    /// The side of each partition's last known primary.
    sides: Vec<Side>,
    /// All events since the rollout began.
    total: Span,
    /// See the fields of [`Reference`].
    pasts: Vec<Span>,
    moved_in: Vec<Option<usize>>,
    earlier_errors: Vec<f64>,
    /// The latest events of the current step, oldest first.
    parts: VecDeque<Span>,
    arrival: Arrival,
    response_times: ResponseTimes,
    addresses: Addresses,
    /// The windows of the last [`SUSPICION_MS`], newest first.
    marks: VecDeque<Mark>,
    /// Whether some node's release does not count traffic by partition.
    is_approximate: bool,
}

impl Gate {
    /// Creates the gate for a cluster of `partitions` partitions and for steps of `step_ms` milliseconds, in which the share
    /// `health` of calls must go as well as before.
    pub fn new(partitions: usize, health: f64, step_ms: u64) -> Gate {
        Gate {
            tolerance: 1.0 - health,
            step_ms,
            sides: vec![Side::Old; partitions],
            total: Span::empty(partitions, 0.0),
            moved_in: vec![None; partitions],
            earlier_errors: vec![0.0; partitions],
            ..Gate::default()
        }
    }

    /// Records a node's counters.
    pub fn record_vitals(&mut self, node: NodeId, side: Side, vitals: Vitals) {
        self.reports.insert(node, (side, vitals));
    }

    /// Records how long a node took to reply to the leader, or after how long the leader gave up.
    pub fn record_response_time(&mut self, node: NodeId, side: Side, took_us: u64) {
        self.response_times.record(node, side, took_us);
    }

    /// Records whether a node served commands at its client address.
    pub fn record_address(&mut self, probe: AddressProbe) {
        self.addresses.record(probe);
    }

    /// Returns true if probing the client address of such a node can affect the verdict.
    pub fn needs_address_probe(&self, side: Side, region: &str) -> bool {
        self.pasts.is_empty() || side == Side::New && self.addresses.is_checked(region)
    }

    /// Ends a window of `ms` milliseconds. `primaries` has each partition's primary at its end.
    pub fn end_window(&mut self, primaries: &[Option<Primary>], ms: u64) -> Outcome {
        let mut findings = Vec::new();
        if let Some(mut window) = self.collect(primaries, ms) {
            self.follow_moves(primaries, &mut window);
            self.add(&window);
            let reference = self.reference(primaries);
            findings.extend(
                reference
                    .measures()
                    .into_iter()
                    .filter_map(|measure| reference.compare_window(measure, &window)),
            );
            findings.extend(self.arrival.compare(primaries).filter(|_| !self.is_approximate));
        }
        findings.extend(self.response_times.end_window(self.tolerance, self.pasts.is_empty()));
        let (mut severity, mut reason) = most_severe(&findings);
        if let Some(unreachable) = self.addresses.end_window().filter(|_| severity < Severity::Strike) {
            (severity, reason) = (Severity::Strike, unreachable);
        }
        let health = self.add_mark(Mark { ms, severity, reason });
        Outcome { checks: findings.iter().map(|finding| finding.check).collect(), health }
    }

    /// Evaluates the sums of the current step, or of its latest part if it has lasted longer than planned.
    pub fn evaluate_step(&self, primaries: &[Option<Primary>]) -> Outcome {
        let reference = self.reference(primaries);
        let parts: Vec<&Span> = self.parts.iter().collect();
        let measures = reference.measures().into_iter().filter(|_| !parts.is_empty());
        let findings: Vec<Finding> =
            measures.filter_map(|measure| reference.compare_step(measure, &parts)).collect();
        let health = match most_severe(&findings) {
            (Severity::None, _) => Health::Good,
            (Severity::Strike, reason) => Health::Failed(reason),
            (_, reason) => Health::Doubtful(reason),
        };
        Outcome { checks: findings.iter().map(|finding| finding.check).collect(), health }
    }

    /// Begins a step. The partitions that move in it are compared with everything that they have seen until now.
    pub fn begin_step(&mut self) {
        self.pasts.push(self.total.clone());
        self.parts.clear();
        self.arrival.begin_step();
    }

    /// Returns how many of the latest windows were strikes.
    pub(crate) fn strikes(&self) -> usize {
        self.marks.iter().take(WINDOWS).filter(|mark| mark.severity == Severity::Strike).count()
    }

    /// Returns true if any client has sent a command on keys since the rollout began.
    pub(crate) fn has_seen_traffic(&self) -> bool {
        self.total.total().calls > 0.0
    }

    /// Returns true if a new node's client address failed, but was not held against it because the old nodes' fail too.
    pub(crate) fn has_skipped_addresses(&self) -> bool {
        self.addresses.has_skipped
    }

    /// Returns true if the gate has only the nodes' totals to go by.
    pub(crate) fn is_approximate(&self) -> bool {
        self.is_approximate
    }

    /// Turns this window's reports into events. Returns `None` for the first reports, from which the others are counted.
    fn collect(&mut self, primaries: &[Option<Primary>], ms: u64) -> Option<Span> {
        let reports = std::mem::take(&mut self.reports);
        self.is_approximate |= reports.values().any(|(_, vitals)| vitals.traffic.is_none());
        let is_first = self.earlier_reports.is_empty();
        if is_first {
            self.earlier_errors = earlier_errors(reports.values().map(|(_, vitals)| vitals), primaries.len());
        }
        let mut window = Span::empty(primaries.len(), ms as f64);
        for (node, (side, now)) in reports {
            if let Some(before) = self.earlier_reports.get(&node) {
                window.add_reads(&now, before);
                if self.is_approximate {
                    window.add_totals(node, primaries, &now, before);
                } else {
                    window.add_traffic(node, side, &now, before);
                }
            }
            self.earlier_reports.insert(node, now);
        }
        (!is_first).then_some(window)
    }

    /// Notes the partitions that have changed sides. Their events in this window belong to neither side, and are dropped.
    fn follow_moves(&mut self, primaries: &[Option<Primary>], window: &mut Span) {
        for (partition, primary) in primaries.iter().enumerate() {
            let Some(Primary { side, .. }) = primary.filter(|primary| primary.side != self.sides[partition])
            else {
                continue;
            };
            self.sides[partition] = side;
            self.moved_in[partition] = self.pasts.len().checked_sub(1).filter(|_| side == Side::New);
            if side == Side::New {
                self.arrival.note_move(partition);
            }
            for span in self.parts.iter_mut().chain([&mut *window]) {
                span.partitions[partition] = Counts::default();
            }
        }
    }

    fn add(&mut self, window: &Span) {
        self.total.add(window);
        self.arrival.add(window);
        match self.parts.back_mut() {
            Some(last) if last.ms * (STEP_PARTS as f64) < self.step_ms as f64 => last.add(window),
            _ => self.parts.push_back(window.clone()),
        }
        // The newest part is incomplete, so one more is kept.
        if self.parts.len() > STEP_PARTS + 1 {
            self.parts.pop_front();
        }
    }

    fn reference<'a>(&'a self, primaries: &'a [Option<Primary>]) -> Reference<'a> {
        Reference {
            primaries,
            pasts: &self.pasts,
            moved_in: &self.moved_in,
            earlier_errors: &self.earlier_errors,
            tolerance: self.tolerance,
        }
    }

    /// Adds the latest window, and returns what the recent ones amount to.
    fn add_mark(&mut self, mark: Mark) -> Health {
        self.marks.push_front(mark);
        while self.marks.len() > WINDOWS && self.marks.iter().map(|mark| mark.ms).sum::<u64>() > SUSPICION_MS
        {
            self.marks.pop_back();
        }
        let latest = &self.marks[0];
        let suspect = self.marks.iter().filter(|mark| mark.severity >= Severity::Suspect);
        let has_lasted = suspect.map(|mark| mark.ms).sum::<u64>() >= SUSPICION_MS * 3 / 4;
        if latest.severity == Severity::Strike && self.strikes() >= STRIKES_TO_FAIL
            || latest.severity >= Severity::Suspect && has_lasted
        {
            return Health::Failed(latest.reason.clone());
        }
        let doubt = self.marks.iter().take(2).find(|mark| mark.severity != Severity::None);
        doubt.map_or(Health::Good, |mark| Health::Doubtful(mark.reason.clone()))
    }
}

/// Returns the highest severity among `findings`, and the reason of the first that has it.
fn most_severe(findings: &[Finding]) -> (Severity, String) {
    let worst = findings
        .iter()
        .rev()
        .max_by_key(|finding| finding.severity)
        .filter(|finding| finding.check.is_exceeded);
    worst.map_or((Severity::None, String::new()), |finding| (finding.severity, finding.reason()))
}

/// Returns each partition's errors in these first reports, as a share of all commands until then.
fn earlier_errors<'a>(reports: impl Iterator<Item = &'a Vitals>, partitions: usize) -> Vec<f64> {
    let mut errors = vec![0; partitions];
    let mut calls = 1;
    for traffic in reports.filter_map(|vitals| vitals.traffic.as_ref()) {
        calls += traffic.lifetime_calls;
        for (partition, counts) in &traffic.partitions {
            if let Some(sum) = errors.get_mut(usize::from(*partition)) {
                *sum += counts.errors;
            }
        }
    }
    errors.into_iter().map(|count| count as f64 / calls as f64).collect()
}
