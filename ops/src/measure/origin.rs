//! The time that applications spend at their origin because of misses, in all and by key pattern.

use super::interval::{ByLabel, ClusterInterval};
use crate::{
    series::{Metric, Signals},
    snapshot::Snapshot,
};
use std::collections::BTreeMap;

/// Only this many patterns, those with the most origin time, have series in a poll.
const MAX_PATTERNS: usize = 20;

const SPENT: &str = "predis_origin_spent_seconds_total";

/// The series that are the sum of some counters' rates over all tenants but those of drills.
const TOTALS: [(Metric, &[&str]); 6] = [
    (Metric::OriginSpent, &[SPENT]),
    (Metric::OriginUncertain, &["predis_origin_uncertain_seconds_total"]),
    (Metric::OriginSaved, &["predis_origin_saved_seconds_total"]),
    (Metric::OriginLookups, &["predis_keyspace_hits_total", "predis_keyspace_misses_total"]),
    (Metric::MeasuredHits, &["predis_measured_hits_total"]),
    (Metric::MeasuredMisses, &["predis_measured_misses_total"]),
];

pub(super) fn measure(now: &Snapshot, interval: &ClusterInterval<'_>, signals: &mut Signals) {
    // A node of an older release measures nothing, and a sum over the others would look like a saving.
    if interval.nodes.iter().any(|node| node.before.sum(SPENT).is_none()) {
        return;
    }
    for (metric, names) in TOTALS {
        let rates = names.iter().flat_map(|name| interval.rates(name, "tenant").0);
        let real = rates.filter(|(tenant, _)| !now.is_drill_tenant(tenant));
        signals.set(metric.id(), real.map(|(_, rate)| rate).sum::<f64>());
    }
    let misses = pattern_rates(now, interval, "predis_pattern_misses_total");
    let mut spent = Vec::from_iter(pattern_rates(now, interval, "predis_pattern_origin_seconds_total").0);
    spent.sort_by(|(_, first), (_, second)| second.total_cmp(first));
    for (subject, seconds) in spent.into_iter().take(MAX_PATTERNS).filter(|(_, seconds)| *seconds > 0.0) {
        signals.set(Metric::PatternMisses.of(&subject), misses.get(&subject));
        signals.set(Metric::PatternOriginSpent.of(subject), seconds);
    }
}

/// Returns a counter's increase per second by `TENANT/PATTERN`.
fn pattern_rates(now: &Snapshot, interval: &ClusterInterval<'_>, name: &str) -> ByLabel {
    let mut rates = ByLabel::default();
    for node in &interval.nodes {
        let earlier: BTreeMap<_, _> =
            node.before.named(name).map(|sample| (&sample.labels, sample.value)).collect();
        for sample in node.now.named(name).filter(|sample| !now.is_drill_tenant(sample.label("tenant"))) {
            // A pattern that has just entered a node's top ten brings along time from earlier polls.
            let Some(earlier) = earlier.get(&sample.labels) else { continue };
            let subject = format!("{}/{}", sample.label("tenant"), sample.label("pattern"));
            rates.add(&subject, (sample.value - earlier).max(0.0) / node.seconds);
        }
    }
    rates
}
