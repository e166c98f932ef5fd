//! The figures of the health gate: each comparison of the two groups, the verdicts, and the leader's log of them.

use predis_types::NodeId;
use std::{collections::VecDeque, fmt};

/// The number of windows that a [`GateLog`] keeps, which is ten minutes of them.
const MAX_WINDOWS: usize = 300;

/// The number of steps that a [`GateLog`] keeps. A rollout has at most 101, but a step whose proposal fails is evaluated again.
const MAX_STEPS: usize = 200;

/// How many of some events were bad. The counts are fractional if they are expected rather than observed.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Proportion {
    /// The number of bad events.
    pub bad: f64,
    /// The number of all events.
    pub total: f64,
}

impl Proportion {
    pub(crate) fn of(bad: u64, total: u64) -> Proportion {
        Proportion { bad: bad.min(total) as f64, total: total as f64 }
    }

    pub(crate) fn add(&mut self, other: Proportion) {
        self.bad += other.bad;
        self.total += other.total;
    }

    /// Returns the share of bad events, or 0 if there were no events.
    pub fn ratio(self) -> f64 {
        if self.total > 0.0 { self.bad / self.total } else { 0.0 }
    }

    /// Returns the variance of the ratio with one more bad and one more good event (Agresti and Caffo), so that a few events
    /// prove nothing.
    pub(crate) fn variance(self) -> f64 {
        let ratio = (self.bad + 1.0) / (self.total + 2.0);
        ratio * (1.0 - ratio) / (self.total + 2.0)
    }
}

/// What a [`Check`] counts as bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// Calls that failed for any reason.
    Errors,
    /// Calls that failed because their partition was not served, and connections that were rejected.
    Outages,
    /// Commands on keys that were slow.
    Latency {
        /// The time beyond which a command is slow, in microseconds.
        threshold_us: u64,
    },
    /// Reads that missed.
    Misses,
    /// Calls that were expected from the traffic before the move, and did not arrive.
    Traffic,
    /// The leader's probes of one node that were slow.
    Probes {
        /// The time beyond which a probe is slow, in microseconds.
        threshold_us: u64,
    },
}

/// One comparison of the new group with what is expected of it. It is displayed as the reason for a rollback.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Check {
    /// What is compared.
    pub measure: Measure,
    /// The node whose result this is, or `None` for the whole group.
    pub node: Option<NodeId>,
    /// The new group's result.
    pub new: Proportion,
    /// The result to compare with.
    pub old: Proportion,
    /// The highest acceptable ratio of the new group.
    pub limit: f64,
    /// Whether the result is above the limit, and more than chance or a single burst explains.
    pub is_exceeded: bool,
}

impl Check {
    /// Creates a check of the whole group.
    pub(crate) fn new(measure: Measure, new: Proportion, old: Proportion, limit: f64) -> Check {
        // One bad call out of one is beyond three standard errors, but can still be chance.
        let is_exceeded = new.bad > 1.0 && new.ratio() > limit;
        Check { measure, node: None, new, old, limit: limit.min(1.0), is_exceeded }
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whose = self.node.map_or_else(|| "its".to_owned(), |node| format!("node {node}'s"));
        write!(f, "{:.1}% of {whose} ", 100.0 * self.new.ratio())?;
        match self.measure {
            Measure::Errors => write!(f, "calls failed"),
            Measure::Outages => write!(f, "calls failed because they were not served"),
            Measure::Latency { threshold_us } => write!(f, "calls took over {} ms", threshold_us / 1000),
            Measure::Misses => write!(f, "reads missed"),
            Measure::Traffic => return write!(f, "traffic stopped when it moved"),
            Measure::Probes { threshold_us } => write!(f, "replies took over {} ms", threshold_us / 1000),
        }?;
        write!(f, ", against {:.1}%", 100.0 * self.old.ratio())
    }
}

/// The time that an [`Evaluation`] covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Period {
    /// One window of at most two seconds.
    Window,
    /// A whole step, whose sums show what is too rare for a window.
    Step,
}

/// What the leader concluded from an [`Evaluation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The old group is being measured before anything moves.
    Baseline,
    /// Partitions or replicas are not in place yet.
    Moving,
    /// The step has not been observed for long enough.
    Observing,
    /// A recent window exceeded a limit, so no step is taken.
    Doubtful,
    /// The rollout is paused, and the new group is healthy.
    Paused,
    /// The step has passed.
    Passed,
    /// The rollout is rolled back.
    Failed,
}

impl Verdict {
    /// Returns the verdict's name in the admin API.
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Baseline => "baseline",
            Verdict::Moving => "moving",
            Verdict::Observing => "observing",
            Verdict::Doubtful => "doubtful",
            Verdict::Paused => "paused",
            Verdict::Passed => "passed",
            Verdict::Failed => "failed",
        }
    }
}

/// What the gate measured in one period, and what the leader concluded.
#[derive(Clone, Debug, PartialEq)]
pub struct Evaluation {
    /// The end of the period, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The kind of period.
    pub period: Period,
    /// The percentage of the partitions that the new group should have served.
    pub share: u32,
    /// The conclusion.
    pub verdict: Verdict,
    /// The reason for the verdict.
    pub reason: String,
    /// How many of the latest windows exceeded a limit.
    pub strikes: usize,
    /// The comparisons for which there was enough data.
    pub checks: Vec<Check>,
}

/// The evaluations of one rollout: all steps, and the latest windows.
#[derive(Debug, Default)]
pub struct GateLog {
    number: u64,
    evaluations: VecDeque<Evaluation>,
}

impl GateLog {
    /// Returns the number of the rollout, or 0 if there has been none.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Returns the evaluations, oldest first.
    pub fn evaluations(&self) -> impl Iterator<Item = &Evaluation> {
        self.evaluations.iter()
    }

    /// Appends evaluations of the rollout with this number, and forgets those of any other rollout.
    pub fn extend(&mut self, number: u64, evaluations: Vec<Evaluation>) {
        if number != self.number {
            *self = GateLog { number, evaluations: VecDeque::new() };
        }
        for evaluation in evaluations {
            let period = evaluation.period;
            let capacity = if period == Period::Step { MAX_STEPS } else { MAX_WINDOWS };
            if self.evaluations.iter().filter(|kept| kept.period == period).count() == capacity
                && let Some(oldest) = self.evaluations.iter().position(|kept| kept.period == period)
            {
                self.evaluations.remove(oldest);
            }
            self.evaluations.push_back(evaluation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn evaluation(at_ms: u64, period: Period) -> Evaluation {
        let verdict = Verdict::Observing;
        Evaluation {
            at_ms,
            period,
            share: 10,
            verdict,
            reason: String::new(),
            strikes: 0,
            checks: Vec::new(),
        }
    }

    #[test]
    fn the_log_drops_old_windows_but_keeps_steps() {
        let mut log = GateLog::default();
        log.extend(1, vec![evaluation(0, Period::Step)]);
        log.extend(1, (1..=1000).map(|at_ms| evaluation(at_ms, Period::Window)).collect());
        let times: Vec<u64> = log.evaluations().map(|kept| kept.at_ms).collect();
        assert_eq!(times, [0].into_iter().chain(701..=1000).collect::<Vec<_>>());
        log.extend(2, Vec::new());
        assert_eq!((log.number(), log.evaluations().count()), (2, 0));
    }
}
