//! The trainer's own metrics. They name no tenant and no model, so their number is fixed and a scraper needs no token.

use std::sync::Arc;
use std::time::Duration;

use predis_metrics::{Durations, Family, Recorder};
use predis_model::search::Outcome;
use predis_types::Clock;

use crate::{LearnError, Step};

const LEASE_HELD: Family = Family {
    name: "lease_held",
    help: "1 while this trainer holds the cluster's trainer lease, and otherwise 0.",
};
const POLLS: Family = Family {
    name: "polls_total",
    help: "Polls of the cluster. The result is ok, failed, or standby if another trainer is active.",
};
const POLL_DURATION: Family = Family {
    name: "poll_duration_seconds",
    help: "Duration of a poll, including the steps that it executes.",
};
const LAST_SUCCESS: Family = Family {
    name: "last_success_timestamp_seconds",
    help: "Unix time of the last poll that did not fail, or 0 before the first.",
};
const FAILURES: Family = Family {
    name: "failures_total",
    help: "Errors in polls and their steps. The cause is unreachable, rejected, search, signing or clock.",
};
const RUNS: Family = Family {
    name: "runs_total",
    help: "Training runs that have ended. The result is better, not_better, too_little_traffic, failed or cancelled.",
};
const RUNS_IN_PROGRESS: Family =
    Family { name: "runs_in_progress", help: "Training runs that have started and not ended." };
const RUN_DURATION: Family = Family {
    name: "run_duration_seconds",
    help: "Duration of a training run, which fetches the traffic samples and replays them against the candidates.",
};
const STEPS: Family = Family {
    name: "steps_total",
    help: "Completed steps. The action is submit, keep, start_experiment, promote, reject or roll_back.",
};

/// Each counter with its label and that label's values. They start at 0, or `increase()` would miss the first event.
const COUNTERS: [(Family, &str, &[&str]); 4] = [
    (POLLS, "result", &["ok", "failed", "standby"]),
    (FAILURES, "cause", &["unreachable", "rejected", "search", "signing", "clock"]),
    (RUNS, "result", &["better", "not_better", "too_little_traffic", "failed", "cancelled"]),
    (STEPS, "action", &["submit", "keep", "start_experiment", "promote", "reject", "roll_back"]),
];

/// The metrics of one trainer. Clones share them.
#[derive(Clone)]
pub struct TrainerMetrics {
    recorder: Recorder,
    clock: Arc<dyn Clock>,
    poll_durations: Durations,
    run_durations: Durations,
}

impl TrainerMetrics {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> TrainerMetrics {
        let recorder = Recorder::new("trainer", wall_s(&*clock));
        for (family, label, values) in COUNTERS {
            for value in values {
                recorder.counter(family, &[(label, value)]).absolute(0);
            }
        }
        for family in [LEASE_HELD, LAST_SUCCESS, RUNS_IN_PROGRESS] {
            recorder.gauge(family, &[]).set(0);
        }
        TrainerMetrics {
            poll_durations: recorder.durations(POLL_DURATION),
            run_durations: recorder.durations(RUN_DURATION),
            recorder,
            clock,
        }
    }

    /// Returns the metrics in Prometheus's text format.
    pub fn render(&self) -> String {
        self.recorder.render()
    }

    /// Counts a poll that began at the monotonic time `started_us`, and its error.
    pub(crate) fn count_poll(&self, started_us: u64, error: Option<&LearnError>, holds_lease: bool) {
        let result = match error {
            None => "ok",
            Some(LearnError::Standby(_)) => "standby",
            Some(_) => "failed",
        };
        match error {
            None | Some(LearnError::Standby(_)) => {
                self.recorder.gauge(LAST_SUCCESS, &[]).set(wall_s(&*self.clock))
            }
            Some(error) => self.count_failure(error),
        }
        self.recorder.counter(POLLS, &[("result", result)]).increment(1);
        self.recorder.gauge(LEASE_HELD, &[]).set(u8::from(holds_lease));
        self.poll_durations.record(self.elapsed_since(started_us));
    }

    /// Counts an error. [`TrainerMetrics::count_poll`] does so for the error that a poll returns.
    pub(crate) fn count_failure(&self, error: &LearnError) {
        let cause = match error {
            LearnError::Standby(_) => return,
            LearnError::Unreachable(_) => "unreachable",
            LearnError::Refused(status) if status.code() == tonic::Code::Unavailable => "unreachable",
            LearnError::Refused(_) => "rejected",
            LearnError::TooLittle(_) | LearnError::SearchFailed(_) | LearnError::Postponed(_) => "search",
            LearnError::Unsigned(_) => "signing",
            LearnError::ClockJumped(_) => "clock",
        };
        self.recorder.counter(FAILURES, &[("cause", cause)]).increment(1);
    }

    pub(crate) fn count_step(&self, step: &Step) {
        let action = match step {
            Step::Train { .. } => "submit",
            Step::KeepModel { .. } => "keep",
            Step::StartExperiment { .. } => "start_experiment",
            Step::Promote { .. } => "promote",
            Step::Reject { .. } => "reject",
            Step::RollBack { .. } => "roll_back",
        };
        self.recorder.counter(STEPS, &[("action", action)]).increment(1);
    }

    /// Awaits a search, and counts it as a training run.
    pub(crate) async fn measure_run(
        self,
        search: impl Future<Output = Result<Option<Outcome>, LearnError>>,
    ) -> Result<Option<Outcome>, LearnError> {
        self.recorder.gauge(RUNS_IN_PROGRESS, &[]).increment(1);
        let mut run = Run { started_us: self.clock.mono_us(), result: "cancelled", metrics: self };
        let outcome = search.await;
        run.result = match &outcome {
            Ok(Some(outcome)) if outcome.ranking.is_better => "better",
            Ok(Some(_)) => "not_better",
            Ok(None) => "too_little_traffic",
            Err(_) => "failed",
        };
        drop(run);
        outcome
    }

    fn elapsed_since(&self, started_us: u64) -> Duration {
        Duration::from_micros(self.clock.mono_us().saturating_sub(started_us))
    }
}

fn wall_s(clock: &dyn Clock) -> f64 {
    clock.wall_ms() as f64 / 1000.0
}

/// A training run. It is counted when it is dropped, so that a cancelled one is counted too.
struct Run {
    metrics: TrainerMetrics,
    started_us: u64,
    result: &'static str,
}

impl Drop for Run {
    fn drop(&mut self) {
        let metrics = &self.metrics;
        metrics.run_durations.record(metrics.elapsed_since(self.started_us));
        metrics.recorder.counter(RUNS, &[("result", self.result)]).increment(1);
        metrics.recorder.gauge(RUNS_IN_PROGRESS, &[]).decrement(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use predis_types::ManualClock;
    use tonic::Status;

    fn metrics() -> (TrainerMetrics, Arc<ManualClock>) {
        let clock = Arc::new(ManualClock::new(1_000_000));
        (TrainerMetrics::new(clock.clone()), clock)
    }

    fn value(metrics: &TrainerMetrics, series: &str) -> f64 {
        let prefix = format!("predis_trainer_{series} ");
        let page = metrics.render();
        page.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok()).expect(&page)
    }

    #[test]
    fn a_standby_trainer_is_inactive_but_not_failing() {
        let (metrics, clock) = metrics();
        metrics.count_poll(clock.mono_us(), None, true);
        assert_eq!(value(&metrics, "lease_held"), 1.0);
        clock.advance_ms(2000);
        metrics.count_poll(clock.mono_us(), Some(&LearnError::Standby(String::new())), false);
        assert_eq!(value(&metrics, "lease_held"), 0.0);
        assert_eq!(value(&metrics, "polls_total{result=\"standby\"}"), 1.0);
        assert_eq!(value(&metrics, "polls_total{result=\"failed\"}"), 0.0);
        assert_eq!(value(&metrics, "last_success_timestamp_seconds"), 1002.0);
    }

    #[test]
    fn a_failed_poll_is_timed_and_counted_by_its_cause() {
        let (metrics, clock) = metrics();
        let started_us = clock.mono_us();
        clock.advance_ms(1500);
        metrics.count_poll(started_us, Some(&Status::unavailable("no leader").into()), false);
        metrics.count_poll(clock.mono_us(), Some(&Status::permission_denied("not an admin").into()), false);
        assert_eq!(value(&metrics, "failures_total{cause=\"unreachable\"}"), 1.0);
        assert_eq!(value(&metrics, "failures_total{cause=\"rejected\"}"), 1.0);
        assert_eq!(value(&metrics, "polls_total{result=\"failed\"}"), 2.0);
        assert_eq!(value(&metrics, "poll_duration_seconds_sum"), 1.5);
        assert_eq!(value(&metrics, "last_success_timestamp_seconds"), 0.0);
    }

    #[test]
    fn a_run_is_counted_however_it_ends() {
        let (metrics, clock) = metrics();
        let failing = async {
            clock.advance_ms(3000);
            Err(LearnError::SearchFailed(String::new()))
        };
        assert!(metrics.clone().measure_run(failing).now_or_never().unwrap().is_err());
        assert_eq!(value(&metrics, "runs_total{result=\"failed\"}"), 1.0);
        assert_eq!(value(&metrics, "run_duration_seconds_sum"), 3.0);

        let mut endless = metrics.clone().measure_run(std::future::pending()).boxed();
        assert!((&mut endless).now_or_never().is_none());
        assert_eq!(value(&metrics, "runs_in_progress"), 1.0);
        drop(endless);
        assert_eq!(value(&metrics, "runs_in_progress"), 0.0);
        assert_eq!(value(&metrics, "runs_total{result=\"cancelled\"}"), 1.0);
    }
}
