//! Keeps the counters of shadow caches (simulations of other eviction policies) monotonic. The caches are reset when a tenant's
//! policy, budget or candidate model changes.

use super::catalog::Metric;
use std::collections::BTreeMap;

/// One series of a counter whose source can restart.
#[derive(Default)]
struct Series {
    /// The sum of the last values that were read before each restart.
    carried: f64,
    last: f64,
}

/// The series that have been exported, by tenant and then by name and other labels.
///
/// A restart is recognized by a falling value, so values must be read and passed in under one lock. What a source counts between
/// the last scrape and its restart is not included.
#[derive(Default)]
pub(crate) struct ContinuedCounters(BTreeMap<String, BTreeMap<Vec<&'static str>, Series>>);

impl ContinuedCounters {
    /// Returns the value to export for a series whose source now has `value`. `labels` are those after the tenant.
    pub(super) fn next(&mut self, metric: &Metric, tenant: &str, labels: &[&'static str], value: f64) -> f64 {
        let key = [&[metric.name], labels].concat();
        let series = self.0.entry(tenant.to_owned()).or_default().entry(key).or_default();
        if value < series.last {
            series.carried += series.last;
        }
        series.last = value;
        series.carried + value
    }

    /// Forgets the series of the tenants that no longer exist.
    pub(super) fn retain_tenants(&mut self, exists: impl Fn(&str) -> bool) {
        self.0.retain(|tenant, _| exists(tenant));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::catalog::SHADOW_REQUESTS_TOTAL as METRIC;

    #[test]
    fn a_series_continues_after_its_source_restarts() {
        let mut counters = ContinuedCounters::default();
        let exported =
            [5.0, 9.0, 2.0, 2.0, 0.0, 4.0].map(|value| counters.next(&METRIC, "shop", &["lru"], value));
        assert_eq!(exported, [5.0, 9.0, 11.0, 11.0, 11.0, 15.0]);
        assert_eq!(counters.next(&METRIC, "shop", &["lfu"], 1.0), 1.0);
        counters.retain_tenants(|tenant| tenant != "shop");
        assert_eq!(counters.next(&METRIC, "shop", &["lru"], 1.0), 1.0);
    }
}
