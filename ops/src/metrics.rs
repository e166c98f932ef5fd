//! The console's own metrics. They say nothing about tenants, keys or addresses, so they can be served without a token.

use crate::{
    exporter::{ExportStatus, QUEUE_CAPACITY},
    watch::Ops,
    web::{
        Console,
        access::{ConsoleTls, Viewer},
    },
};
use axum::{extract::State, http::header, response::IntoResponse};
use predis_metrics::{Durations, Family, Recorder};
use predis_types::lock;
use std::{sync::Mutex, time::Duration};

const POLLS: Family = Family {
    name: "polls_total",
    help: "Polls of the cluster. The result is ok, or failed if no node replied.",
};
const POLL_DURATION: Family = Family {
    name: "poll_duration_seconds",
    help: "Time that a poll took to query the nodes and derive the series.",
};
const LAST_SUCCESS: Family = Family {
    name: "last_success_timestamp_seconds",
    help: "Unix time of the last poll that did not fail, or 0 before the first.",
};
const OPEN_INCIDENTS: Family = Family { name: "open_incidents", help: "Incidents that are not resolved." };
const REMEDIATIONS: Family = Family {
    name: "remediations_total",
    help: "Runs of remediation rules. The result is done, failed, dry_run or not_applicable.",
};
const STORE_FAILING: Family = Family {
    name: "store_failing",
    help: "1 while the store cannot be written, so that new history and unsent exports are in memory only.",
};
const CERTIFICATE_EXPIRES: Family = Family {
    name: "certificate_expires_timestamp_seconds",
    help: "Expiry time of the certificate with which the console serves HTTPS, or 0 without one.",
};
const TLS_RELOAD_FAILING: Family = Family {
    name: "tls_reload_failing",
    help: "1 while the files of that certificate have changed but cannot be used.",
};
const EXPORT_QUEUE_ITEMS: Family =
    Family { name: "export_queue_items", help: "Items that wait to be exported." };
const EXPORT_QUEUE_CAPACITY: Family = Family {
    name: "export_queue_capacity_items",
    help: "Items that the queue can hold. Beyond that, the oldest are dropped.",
};
const EXPORT_SENT: Family =
    Family { name: "export_sent_items_total", help: "Items that the API has accepted." };
const EXPORT_DROPPED: Family = Family {
    name: "export_dropped_items_total",
    help: "Items that overflowed the queue, became too old to send, or were rejected by the API.",
};
const EXPORT_FAILING: Family =
    Family { name: "export_failing", help: "1 if the last request to the API failed, and otherwise 0." };

/// How the run of a remediation rule ended.
#[derive(Clone, Copy)]
pub(crate) enum Remediation {
    Done,
    Failed,
    DryRun,
    /// The action could not be planned in the cluster's state.
    NotApplicable,
}

impl Remediation {
    const ALL: [Remediation; 4] =
        [Remediation::Done, Remediation::Failed, Remediation::DryRun, Remediation::NotApplicable];

    fn label(self) -> &'static str {
        match self {
            Remediation::Done => "done",
            Remediation::Failed => "failed",
            Remediation::DryRun => "dry_run",
            Remediation::NotApplicable => "not_applicable",
        }
    }
}

/// The metrics of one console.
pub(crate) struct ConsoleMetrics {
    recorder: Recorder,
    poll_durations: Durations,
    tls: Mutex<Option<ConsoleTls>>,
}

impl ConsoleMetrics {
    pub(crate) fn new() -> ConsoleMetrics {
        let recorder = Recorder::new("console", crate::now());
        // Counters start at 0, or `increase()` would miss the first event.
        for result in ["ok", "failed"] {
            recorder.counter(POLLS, &[("result", result)]).absolute(0);
        }
        for result in Remediation::ALL {
            recorder.counter(REMEDIATIONS, &[("result", result.label())]).absolute(0);
        }
        recorder.gauge(LAST_SUCCESS, &[]).set(0);
        ConsoleMetrics { poll_durations: recorder.durations(POLL_DURATION), recorder, tls: Mutex::default() }
    }

    /// Sets the certificate that the metrics describe.
    pub(crate) fn set_tls(&self, tls: Option<ConsoleTls>) {
        *lock(&self.tls) = tls;
    }

    pub(crate) fn count_poll(&self, duration: Duration, has_succeeded: bool) {
        if has_succeeded {
            self.recorder.gauge(LAST_SUCCESS, &[]).set(crate::now());
        }
        self.recorder.counter(POLLS, &[("result", if has_succeeded { "ok" } else { "failed" })]).increment(1);
        self.poll_durations.record(duration);
    }

    pub(crate) fn count_remediation(&self, result: Remediation) {
        self.recorder.counter(REMEDIATIONS, &[("result", result.label())]).increment(1);
    }

    /// Copies the exporters' own counts, so that the metrics and the console's pages cannot disagree.
    fn set_exports(&self, statuses: &[ExportStatus]) {
        for (index, status) in statuses.iter().enumerate() {
            // A URL may hold a secret, so destinations of one vendor are numbered in the order of the configuration.
            let number =
                statuses[..=index].iter().filter(|other| other.name == status.name).count().to_string();
            let labels = [("api", status.name), ("destination", &number)];
            self.recorder.gauge(EXPORT_QUEUE_ITEMS, &labels).set(status.waiting as f64);
            self.recorder.gauge(EXPORT_QUEUE_CAPACITY, &labels).set(QUEUE_CAPACITY as f64);
            self.recorder.counter(EXPORT_SENT, &labels).absolute(status.sent);
            self.recorder.counter(EXPORT_DROPPED, &labels).absolute(status.dropped);
            self.recorder.gauge(EXPORT_FAILING, &labels).set(u8::from(status.error.is_some()));
        }
    }
}

impl Ops {
    /// Returns the console's own metrics in Prometheus's text format.
    pub fn render_metrics(&self) -> String {
        let recorder = &self.metrics.recorder;
        let open_incidents = lock(&self.incidents).open_count();
        recorder.gauge(OPEN_INCIDENTS, &[]).set(open_incidents as f64);
        recorder.gauge(STORE_FAILING, &[]).set(u8::from(self.store.error().is_some()));
        let tls = lock(&self.metrics.tls).clone();
        let expires_at_s = tls.as_ref().and_then(ConsoleTls::expires_at_s).unwrap_or(0);
        recorder.gauge(CERTIFICATE_EXPIRES, &[]).set(expires_at_s as f64);
        recorder.gauge(TLS_RELOAD_FAILING, &[]).set(u8::from(tls.is_some_and(|tls| tls.is_reload_failing())));
        self.metrics.set_exports(&self.exporters.statuses());
        recorder.render()
    }
}

/// `GET /metrics` on the console's own port, where it needs a viewer like every other route.
pub(crate) async fn page(State(console): State<Console>, _viewer: Viewer) -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], console.ops.render_metrics())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_has(metrics: &ConsoleMetrics, line: &str) {
        let page = metrics.recorder.render();
        assert!(page.contains(&format!("\npredis_console_{line}\n")), "no {line} in\n{page}");
    }

    #[test]
    fn a_failed_poll_is_not_a_success() {
        let metrics = ConsoleMetrics::new();
        metrics.count_poll(Duration::from_secs(2), false);
        assert_has(&metrics, "polls_total{result=\"failed\"} 1");
        assert_has(&metrics, "polls_total{result=\"ok\"} 0");
        assert_has(&metrics, "poll_duration_seconds_sum 2");
        assert_has(&metrics, "last_success_timestamp_seconds 0");
    }

    #[test]
    fn destinations_of_one_vendor_have_their_own_series() {
        let working = ExportStatus { name: "webhook", sent: 7, waiting: 0, dropped: 0, error: None };
        let other_vendor = ExportStatus { name: "datadog metrics", ..working.clone() };
        let failing =
            ExportStatus { waiting: 5, dropped: 2, error: Some("timed out".to_owned()), ..working.clone() };
        let metrics = ConsoleMetrics::new();
        metrics.set_exports(&[working, other_vendor, failing]);
        assert_has(&metrics, "export_failing{api=\"webhook\",destination=\"1\"} 0");
        assert_has(&metrics, "export_failing{api=\"webhook\",destination=\"2\"} 1");
        assert_has(&metrics, "export_queue_items{api=\"webhook\",destination=\"2\"} 5");
        assert_has(&metrics, "export_dropped_items_total{api=\"webhook\",destination=\"2\"} 2");
        assert_has(&metrics, "export_sent_items_total{api=\"datadog metrics\",destination=\"1\"} 7");
    }
}
