//! Where the origin's time went in a time range: in all, beside the baseline, and by key pattern.

use super::usage::Means;
use crate::{
    series::{Metric, TimeRange},
    store::History,
};
use serde::Serialize;

/// The number of patterns in a report.
const MAX_PATTERNS: usize = 10;

/// The origin time of a range. All times are totals over the time that was measured.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct OriginTime {
    pub(super) spent_s: f64,
    /// The time that hits have saved.
    pub(super) saved_s: f64,
    /// Its range. The upper end counts a mean miss for each hit on a key without a cost.
    pub(super) saved_range_s: [f64; 2],
    /// The time that the baseline would have spent, if it was simulated.
    pub(super) baseline_spent_s: Option<f64>,
    /// The range of that estimate.
    pub(super) baseline_spent_range_s: Option<[f64; 2]>,
    /// The mean time of a measured miss.
    pub(super) miss_ms: Option<f64>,
    /// The share of the misses whose time was measured.
    pub(super) measured_share: Option<f64>,
    /// The share of `spent_s` that is a guess, or that may have been counted twice.
    pub(super) uncertain_share: f64,
    /// Those with the most time come first.
    pub(super) patterns: Vec<Pattern>,
    /// The rest of `spent_s`.
    pub(super) other_spent_s: f64,
}

/// The misses of the keys that have one pattern.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Pattern {
    pub(super) tenant: String,
    pub(super) pattern: String,
    pub(super) spent_s: f64,
    pub(super) misses: f64,
}

impl OriginTime {
    /// Returns `None` if the nodes have measured no miss cost.
    pub(super) fn new(means: &Means, patterns: Vec<Pattern>) -> Option<OriginTime> {
        let origin = means.usage.estimate.origin.filter(|origin| origin.spent_s + origin.saved_s > 0.0)?;
        let seconds = means.origin_measured_s?;
        let misses = means.usage.estimate.misses.filter(|misses| *misses > 0.0);
        let spent_s = origin.spent_s * seconds;
        let baseline = means.usage.map(|usage| Some(usage.origin?.baseline_spent_s()? * seconds));
        Some(OriginTime {
            spent_s,
            saved_s: origin.saved_s * seconds,
            saved_range_s: origin.saved_bounds_s().map(|rate| rate * seconds).range(),
            baseline_spent_s: baseline.estimate,
            baseline_spent_range_s: baseline.low.zip(baseline.high).map(Into::into),
            miss_ms: (origin.measured_misses > 0.0).then(|| 1e3 * origin.spent_s / origin.measured_misses),
            measured_share: misses.map(|misses| (origin.measured_misses / misses).min(1.0)),
            uncertain_share: origin.uncertain_share,
            other_spent_s: (spent_s - patterns.iter().map(|pattern| pattern.spent_s).sum::<f64>()).max(0.0),
            patterns,
        })
    }
}

/// Returns the patterns whose misses took the most time in a range.
pub(super) async fn patterns(history: &History, range: TimeRange) -> Vec<Pattern> {
    let total = async |metric: Metric, subject: &str| {
        history.mean(&metric.of(subject), range).await.map(|mean| mean.value * mean.weight)
    };
    let mut spent = Vec::new();
    for id in history.ids().into_iter().filter(|id| id.metric == Metric::PatternOriginSpent) {
        spent.extend(total(id.metric, &id.subject).await.map(|seconds| (id.subject, seconds)));
    }
    spent.sort_by(|(_, first), (_, second)| second.total_cmp(first));
    let mut patterns = Vec::new();
    for (subject, spent_s) in spent.into_iter().take(MAX_PATTERNS) {
        let Some((tenant, pattern)) = subject.split_once('/') else { continue };
        let misses = total(Metric::PatternMisses, &subject).await.unwrap_or(0.0).round();
        patterns.push(Pattern { tenant: tenant.to_owned(), pattern: pattern.to_owned(), spent_s, misses });
    }
    patterns
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{series::Signals, store::Store};

    #[tokio::test]
    async fn patterns_are_ranked_by_their_time_in_the_whole_range() {
        const START: f64 = 1_800_000_000.0;
        let store = Store::in_memory();
        for poll in 1..=10 {
            let mut signals = Signals::new(10.0);
            signals.set(Metric::PatternOriginSpent.of("shop/page:/a/*"), 0.5);
            signals.set(Metric::PatternMisses.of("shop/page:/a/*"), 100.0);
            signals.set(Metric::PatternOriginSpent.of("shop/report:*"), (poll == 3).then_some(2.0));
            store.history().record(START + 10.0 * f64::from(poll), &signals);
        }
        let found = patterns(store.history(), TimeRange { from: START, to: START + 200.0 }).await;
        let found = Vec::from_iter(found.iter().map(|it| (&*it.tenant, &*it.pattern, it.spent_s, it.misses)));
        assert_eq!(found, [("shop", "page:/a/*", 50.0, 10_000.0), ("shop", "report:*", 20.0, 0.0)]);
    }
}
