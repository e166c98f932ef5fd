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

    /// Returns the share of bad events, or 0 if there were no events.
    pub fn ratio(self) -> f64 {
        self.bad / self.total.max(1.0)
    }

    /// Returns the variance of the ratio with one more bad and one more good event (Agresti and Caffo), so that a few events
    /// prove nothing.
    fn variance(self) -> f64 {
        let ratio = (self.bad + 1.0) / (self.total + 2.0);
        ratio * (1.0 - ratio) / (self.total + 2.0)
    }
}

/// What a [`Check`] counts as bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// Calls that failed by what may be the node's fault.
    Errors,
    /// Commands on keys that were slow.
    Latency {
        /// The time beyond which a command is slow, in microseconds.
        threshold_us: u64,
    },
    /// Reads that missed.
    Misses,
    /// The leader's probes of one node that were slow.
    Probes {
        /// The node of the new group.
        node: NodeId,
        /// The time beyond which a probe is slow, in microseconds.
        threshold_us: u64,
    },
}

/// One comparison of the new group with the old group. It is displayed as the reason for a rollback.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Check {
    /// What is compared.
    pub measure: Measure,
    /// The new group's result.
    pub new: Proportion,
    /// The result to compare with.
    pub old: Proportion,
    /// The highest acceptable ratio of the new group.
    pub limit: f64,
}

impl Check {
    /// Creates a check that lets the new group's ratio exceed the old one's by `tolerance` and three standard errors.
    pub(crate) fn new(measure: Measure, new: Proportion, old: Proportion, tolerance: f64) -> Check {
        let limit = old.ratio() + tolerance + 3.0 * (new.variance() + old.variance()).sqrt();
        Check { measure, new, old, limit: limit.min(1.0) }
    }

    /// Returns true if the new group is worse than the limit allows.
    pub fn is_exceeded(&self) -> bool {
        // One bad call out of one is beyond three standard errors, but can still be chance.
        self.new.bad > 1.0 && self.new.ratio() > self.limit
    }
}

impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1}% of ", 100.0 * self.new.ratio())?;
        match self.measure {
            Measure::Errors => write!(f, "its calls failed"),
            Measure::Latency { threshold_us } => write!(f, "its calls took over {} ms", threshold_us / 1000),
            Measure::Misses => write!(f, "its reads missed"),
            Measure::Probes { node, threshold_us } => {
                write!(f, "node {node}'s replies took over {} ms", threshold_us / 1000)
            }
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

    #[test]
    fn the_limit_tightens_towards_the_tolerance_as_events_accumulate() {
        let check = |total| {
            Check::new(
                Measure::Errors,
                Proportion::of(total / 20, total),
                Proportion::of(total / 100, total),
                0.01,
            )
        };
        assert!(!check(100).is_exceeded());
        assert!(check(1_000_000).is_exceeded());
        assert!((0.02..0.021).contains(&check(1_000_000).limit));
        assert_eq!(check(1_000_000).to_string(), "5.0% of its calls failed, against 1.0%");
    }
}
