//! A Prometheus recorder that belongs to one component, such as the trainer or the console, and the HTTP port of any process.
//!
//! No recorder is installed globally, because one process may run several components, and several of a kind. Nodes do not use
//! the recorder: they count in place, so that a command costs no lookup.

pub mod http;
pub mod port;

use std::sync::Arc;
use std::time::Duration;

use metrics::{Histogram, Key, Label, Level, Metadata, Recorder as _};
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle, PrometheusRecorder};

pub use metrics::{Counter, Gauge};

/// The upper bounds of every histogram's buckets, in seconds. A poll takes milliseconds, and a search up to minutes.
const BUCKETS_S: [f64; 14] =
    [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0];

/// The facade requires the origin of each metric, which the Prometheus recorder ignores.
const METADATA: Metadata<'static> = Metadata::new(module_path!(), Level::INFO, None);

/// The name and the HELP text of a metric family.
#[derive(Clone, Copy, Debug)]
pub struct Family {
    /// The name without the component's prefix, such as `polls_total`.
    pub name: &'static str,
    /// What the family measures, in complete sentences.
    pub help: &'static str,
}

const BUILD_INFO: Family =
    Family { name: "build_info", help: "Always 1. The label gives the Predis version." };

const START_TIME: Family = Family {
    name: "start_timestamp_seconds",
    help: "Unix time of the start, from which the counters count.",
};

/// The metrics of one component. Clones share them.
///
/// A series is exported from the first time that it is asked for, and asking again returns the same series. Series are never
/// removed, so label values must come from a bounded set.
#[derive(Clone)]
pub struct Recorder {
    component: &'static str,
    prometheus: Arc<PrometheusRecorder>,
}

impl Recorder {
    /// Creates a recorder whose families are named `predis_{component}_*`. `started_at_s` is a Unix time.
    pub fn new(component: &'static str, started_at_s: f64) -> Recorder {
        let builder = PrometheusBuilder::new().set_buckets(&BUCKETS_S).expect("there are buckets");
        let recorder = Recorder { component, prometheus: Arc::new(builder.build_recorder()) };
        recorder.gauge(BUILD_INFO, &[("version", env!("CARGO_PKG_VERSION"))]).set(1);
        recorder.gauge(START_TIME, &[]).set(started_at_s);
        recorder
    }

    /// Returns the counter with these labels.
    pub fn counter(&self, family: Family, labels: &[(&'static str, &str)]) -> Counter {
        let key = self.key(family, labels);
        self.prometheus.describe_counter(key.name_shared(), None, family.help.into());
        self.prometheus.register_counter(&key, &METADATA)
    }

    /// Returns the gauge with these labels.
    pub fn gauge(&self, family: Family, labels: &[(&'static str, &str)]) -> Gauge {
        let key = self.key(family, labels);
        self.prometheus.describe_gauge(key.name_shared(), None, family.help.into());
        self.prometheus.register_gauge(&key, &METADATA)
    }

    /// Returns a histogram of durations.
    pub fn durations(&self, family: Family) -> Durations {
        let key = self.key(family, &[]);
        self.prometheus.describe_histogram(key.name_shared(), None, family.help.into());
        Durations {
            histogram: self.prometheus.register_histogram(&key, &METADATA),
            handle: self.prometheus.handle(),
        }
    }

    /// Returns all series in Prometheus's text format.
    pub fn render(&self) -> String {
        self.prometheus.handle().render()
    }

    fn key(&self, family: Family, labels: &[(&'static str, &str)]) -> Key {
        let labels: Vec<Label> =
            labels.iter().map(|&(name, value)| Label::new(name, value.to_owned())).collect();
        Key::from_parts(format!("predis_{}_{}", self.component, family.name), labels)
    }
}

/// A histogram in seconds, whose memory is constant even if nobody scrapes it.
#[derive(Clone)]
pub struct Durations {
    histogram: Histogram,
    handle: PrometheusHandle,
}

impl Durations {
    /// Counts one duration. This takes locks, so it is not for the request path.
    pub fn record(&self, duration: Duration) {
        self.histogram.record(duration);
        // The exporter keeps every sample until a scrape or an upkeep moves it into the buckets.
        self.handle.run_upkeep();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLLS: Family = Family { name: "polls_total", help: "Polls." };
    const POLL_DURATION: Family = Family { name: "poll_duration_seconds", help: "Duration of a poll." };

    fn assert_has_lines(recorder: &Recorder, lines: &[&str]) {
        let page = recorder.render();
        for line in lines {
            assert!(page.lines().any(|actual| actual == *line), "no {line} in\n{page}");
        }
    }

    #[test]
    fn recorders_in_one_process_are_independent() {
        let first = Recorder::new("trainer", 10.0);
        let second = Recorder::new("trainer", 20.0);
        first.counter(POLLS, &[("result", "ok")]).increment(2);
        first.clone().counter(POLLS, &[("result", "ok")]).increment(1);
        assert_has_lines(
            &first,
            &[
                "# HELP predis_trainer_polls_total Polls.",
                "# TYPE predis_trainer_polls_total counter",
                "predis_trainer_polls_total{result=\"ok\"} 3",
                "predis_trainer_start_timestamp_seconds 10",
            ],
        );
        assert_has_lines(&second, &["predis_trainer_start_timestamp_seconds 20"]);
        assert!(!second.render().contains("polls_total"));
    }

    #[test]
    fn the_global_recorder_stays_unset() {
        let recorder = Recorder::new("console", 0.0);
        metrics::counter!("from_a_library").increment(1);
        assert!(!recorder.render().contains("from_a_library"));
    }

    #[test]
    fn durations_are_exported_in_buckets() {
        let recorder = Recorder::new("console", 0.0);
        let durations = recorder.durations(POLL_DURATION);
        assert_has_lines(&recorder, &["predis_console_poll_duration_seconds_count 0"]);
        durations.record(Duration::from_millis(250));
        durations.record(Duration::from_secs(1000));
        assert_has_lines(
            &recorder,
            &[
                "# TYPE predis_console_poll_duration_seconds histogram",
                "predis_console_poll_duration_seconds_bucket{le=\"0.1\"} 0",
                "predis_console_poll_duration_seconds_bucket{le=\"0.25\"} 1",
                "predis_console_poll_duration_seconds_bucket{le=\"+Inf\"} 2",
                "predis_console_poll_duration_seconds_sum 1000.25",
            ],
        );
    }

    #[test]
    fn samples_reach_the_buckets_without_a_scrape() {
        let recorder = Recorder::new("console", 0.0);
        let durations = recorder.durations(POLL_DURATION);
        for _ in 0..1234 {
            durations.record(Duration::from_millis(1));
        }
        // Rendering would move the samples itself, so only the debug output shows where they are.
        let state = format!("{:?}", recorder.prometheus);
        assert!(state.contains("count: 1234"), "{state}");
    }
}
