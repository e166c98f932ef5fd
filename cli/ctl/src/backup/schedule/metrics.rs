//! The metrics of `predis ctl backup schedule`.

use crate::time::now_ms;
use predis_backup::Index;
use predis_metrics::{Counter, Family, Gauge, Recorder};
use std::time::Duration;

const INTERVAL: Family =
    Family { name: "interval_seconds", help: "The time between two backups, from --every." };

const LAST_SUCCESS: Family = Family {
    name: "last_success_timestamp_seconds",
    help: "Unix time at which the newest complete backup in the store was finished, or 0 if none is known.",
};

const LAST_SIZE: Family = Family { name: "last_size_bytes", help: "The size of that backup." };

const LAST_DURATION: Family =
    Family { name: "last_duration_seconds", help: "The time that it took, without its verification." };

const FAILURES: Family =
    Family { name: "failures_total", help: "Attempts that produced no complete backup." };

const PRUNE_FAILURES: Family =
    Family { name: "prune_failures_total", help: "Failed attempts to remove old or unfinished backups." };

pub(super) struct Metrics {
    pub(super) recorder: Recorder,
    pub(super) failures: Counter,
    pub(super) prune_failures: Counter,
    last_success: Gauge,
    last_size: Gauge,
    last_duration: Gauge,
}

impl Metrics {
    pub(super) fn new(interval: Duration) -> Metrics {
        let recorder = Recorder::new("backup", seconds(now_ms()));
        recorder.gauge(INTERVAL, &[]).set(interval.as_secs_f64());
        Metrics {
            failures: recorder.counter(FAILURES, &[]),
            prune_failures: recorder.counter(PRUNE_FAILURES, &[]),
            last_success: recorder.gauge(LAST_SUCCESS, &[]),
            last_size: recorder.gauge(LAST_SIZE, &[]),
            last_duration: recorder.gauge(LAST_DURATION, &[]),
            recorder,
        }
    }

    /// Sets the gauges that describe the newest complete backup.
    pub(super) fn set_last(&self, last: Option<&Index>) {
        self.last_success.set(last.map_or(0.0, |index| seconds(index.finished_at_ms)));
        self.last_size.set(last.map_or(0.0, |index| index.size_bytes() as f64));
        self.last_duration
            .set(last.map_or(0.0, |index| seconds(index.finished_at_ms.saturating_sub(index.begun_at_ms))));
    }
}

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}
