//! Reads the measurements that savings are computed from out of the history.

use super::{measure::NO_MEMORY, prices::Baseline};
use crate::{
    series::{Metric, SeriesId, TimeRange, UnixSeconds},
    store::{History, Mean},
};
use predis_model::baselines::{MEMORY_MULTIPLES, SIZES};
use std::collections::BTreeMap;

/// The maximum number of points in a chart.
const MAX_POINTS: usize = 240;

/// Two means whose weights differ by less than this share describe the same polls.
const WEIGHT_TOLERANCE: f64 = 0.01;

/// The measured origin time replaces the entered latency if at least this share of the misses were measured.
const MIN_MEASURED_SHARE: f64 = 0.5;

const ORIGIN_RATES: [Metric; 4] =
    [Metric::OriginSpent, Metric::OriginSaved, Metric::MeasuredMisses, Metric::MeasuredHits];

/// The cluster's rates and levels at one time, or their means, without the traffic of drills. What was not measured is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Usage {
    /// Hits per second.
    pub(super) hits: Option<f64>,
    /// Misses per second.
    pub(super) misses: Option<f64>,
    /// Hits per second that the baseline's Redis would have missed.
    pub(super) hits_beyond_baseline: Option<f64>,
    /// The nodes that are up.
    pub(super) nodes: Option<f64>,
    /// The members that are down, and cost money all the same.
    pub(super) nodes_down: f64,
    /// The memory of keys, including replicas.
    pub(super) memory_bytes: Option<f64>,
    /// The memory of the processes beyond that. History from the previous release does not have it.
    pub(super) overhead_bytes: Option<f64>,
    pub(super) latency_us: Option<f64>,
    /// Absent if the nodes are of an older release.
    pub(super) origin: Option<OriginUsage>,
}

/// The time that misses cost, in seconds per second.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct OriginUsage {
    pub(super) spent_s: f64,
    /// The time that the hits on keys with a miss cost have saved.
    pub(super) saved_s: f64,
    /// The time that the baseline would not have saved.
    pub(super) saved_beyond_baseline_s: Option<f64>,
    /// The misses per second that `spent_s` is the time of.
    pub(super) measured_misses: f64,
}

impl OriginUsage {
    /// Returns the usage, given the hits per second and a function that returns the rate of each series about origin time.
    fn new(
        baseline: Baseline,
        hits: f64,
        saved_beyond_redis_s: Option<f64>,
        rate: impl Fn(Metric) -> f64,
    ) -> OriginUsage {
        let [spent_s, saved_s, measured_misses, measured_hits] = ORIGIN_RATES.map(rate);
        // A key that was written without a miss has no cost. As in the simulations of Redis, it counts as a typical one.
        let miss_s = if measured_misses > 0.0 { spent_s / measured_misses } else { 0.0 };
        let all_saved_s = saved_s + (hits - measured_hits).max(0.0) * miss_s;
        let saved_beyond_baseline_s = match baseline {
            Baseline::NoCache => Some(all_saved_s),
            // The estimate comes from a sample, so it can exceed what is possible.
            Baseline::Lru | Baseline::Lfu => {
                saved_beyond_redis_s.map(|seconds| seconds.min(all_saved_s).max(-spent_s))
            }
        };
        OriginUsage { spent_s, saved_s, saved_beyond_baseline_s, measured_misses }
    }

    /// Returns the time that the baseline would have spent.
    pub(super) fn baseline_spent_s(&self) -> Option<f64> {
        Some(self.spent_s + self.saved_beyond_baseline_s?)
    }
}

impl Usage {
    /// Returns the origin time if it describes most misses. An application may never store what it has missed.
    pub(super) fn representative_origin(&self) -> Option<OriginUsage> {
        let misses = self.misses?;
        self.origin.filter(|origin| {
            origin.spent_s + origin.saved_s > 0.0 && origin.measured_misses >= MIN_MEASURED_SHARE * misses
        })
    }
}

/// The means over a time range.
pub(super) struct Means {
    pub(super) usage: Usage,
    /// For how long hits were measured.
    pub(super) measured_s: Option<f64>,
    /// For how long the baseline's hits were.
    pub(super) baseline_measured_s: Option<f64>,
    /// The time in which the rates of `usage.origin` add up to the origin time that was measured.
    pub(super) origin_measured_s: Option<f64>,
}

/// The mean measurements of the simulated LRU caches.
#[derive(Clone, Copy, Debug)]
pub(super) struct LruCurve {
    /// Hits per second that LRU would have missed with each of [`MEMORY_MULTIPLES`].
    pub(super) lead: [f64; SIZES],
    /// The memory of the full tenants, which is what the multiples apply to. It is 0 if none was ever full.
    pub(super) scaled_bytes: f64,
}

/// The usage at each point of a chart.
pub(super) struct Points {
    pub(super) step_s: f64,
    pub(super) usage: Vec<(UnixSeconds, Usage)>,
}

impl Points {
    /// Returns the time from the first measurement to the last.
    pub(super) fn period(&self) -> Option<TimeRange> {
        let ((from, _), (to, _)) = self.usage.first().zip(self.usage.last())?;
        Some(TimeRange { from: *from, to: *to })
    }
}

/// Returns the series of the hits that a baseline would have missed.
fn series_of(baseline: Baseline) -> SeriesId {
    match baseline {
        Baseline::NoCache => Metric::Hits.id(),
        Baseline::Lru => Metric::HitsBeyondLru.id(),
        Baseline::Lfu => Metric::HitsBeyondLfu.id(),
    }
}

/// Returns the series of the origin time that a baseline would not have saved.
fn origin_series_of(baseline: Baseline) -> SeriesId {
    match baseline {
        Baseline::NoCache => Metric::OriginSaved.id(),
        Baseline::Lru => Metric::OriginSavedBeyondLru.id(),
        Baseline::Lfu => Metric::OriginSavedBeyondLfu.id(),
    }
}

/// Returns the mean of a series over the polls of `whole`, counting it as 0 in those that lack it.
async fn spread_over(whole: &Mean, history: &History, metric: Metric, range: TimeRange) -> f64 {
    let part = history.mean(&metric.id(), range).await;
    part.map_or(0.0, |part| part.value * (part.weight / whole.weight).min(1.0))
}

/// Returns the mean of the rate `all`, without the part of it that belongs to drills.
async fn without_drills(history: &History, all: Metric, drills: Metric, range: TimeRange) -> Option<Mean> {
    let all = history.mean(&all.id(), range).await?;
    Some(Mean { value: (all.value - spread_over(&all, history, drills, range).await).max(0.0), ..all })
}

pub(super) async fn mean(history: &History, id: SeriesId, range: TimeRange) -> Option<f64> {
    history.mean(&id, range).await.map(|mean| mean.value)
}

/// Extends the mean of a baseline's series to the whole range, parts of which may not have been simulated.
///
/// The simulated part may have been much busier than the rest, so the lead is kept as a share of the hits. That needs
/// `simulated_hits`, the hits of the same polls. Without them, the rest of the range counts as no difference.
fn extend(lead: &Mean, hits: &Mean, simulated_hits: Option<&Mean>) -> f64 {
    let is_of_same_polls = |mean: &&Mean| (mean.weight - lead.weight).abs() <= WEIGHT_TOLERANCE * lead.weight;
    match simulated_hits.filter(is_of_same_polls).filter(|mean| mean.value > 0.0) {
        Some(simulated_hits) => lead.value * hits.value / simulated_hits.value,
        None => lead.value * (lead.weight / hits.weight).min(1.0),
    }
}

pub(super) async fn means(history: &History, baseline: Baseline, range: TimeRange) -> Means {
    let hits = without_drills(history, Metric::Hits, Metric::DrillHits, range).await;
    let misses = without_drills(history, Metric::Misses, Metric::DrillMisses, range).await;
    let simulated_hits = history.mean(&Metric::HitsBeyondScaledLru.of(NO_MEMORY), range).await;
    let extended = |lead: Option<&Mean>| {
        let (lead, hits) = lead.zip(hits.as_ref())?;
        Some(if baseline == Baseline::NoCache {
            lead.value
        } else {
            extend(lead, hits, simulated_hits.as_ref())
        })
    };
    let beyond = match baseline {
        Baseline::NoCache => hits,
        Baseline::Lru | Baseline::Lfu => history.mean(&series_of(baseline), range).await,
    };
    let nodes = history.mean(&Metric::NodesUp.id(), range).await;
    let nodes_down = match &nodes {
        Some(nodes) => spread_over(nodes, history, Metric::NodesDown, range).await,
        None => 0.0,
    };
    // After an upgrade, origin time covers only a part of the range. It is extended to the rest in proportion to the lookups.
    let lookups = history.mean(&Metric::OriginLookups.id(), range).await;
    let all_lookups = [hits, misses].iter().flatten().map(|mean| mean.value).sum::<f64>();
    let scale = lookups
        .filter(|mean| mean.value > 0.0 && all_lookups > 0.0)
        .map_or(1.0, |mean| all_lookups / mean.value);
    let mut rates = BTreeMap::new();
    for metric in ORIGIN_RATES {
        rates.insert(metric, scale * mean(history, metric.id(), range).await.unwrap_or(0.0));
    }
    let saved_beyond_s = extended(history.mean(&origin_series_of(baseline), range).await.as_ref());
    let origin = OriginUsage::new(baseline, hits.map_or(0.0, |hits| hits.value), saved_beyond_s, |metric| {
        rates[&metric]
    });
    Means {
        usage: Usage {
            hits: hits.map(|mean| mean.value),
            misses: misses.map(|mean| mean.value),
            hits_beyond_baseline: extended(beyond.as_ref()),
            nodes: nodes.map(|mean| mean.value),
            nodes_down,
            memory_bytes: mean(history, Metric::MemoryBytes.id(), range).await,
            overhead_bytes: mean(history, Metric::MemoryOverheadBytes.id(), range).await,
            latency_us: mean(history, Metric::LatencyUs.id(), range).await,
            origin: lookups.map(|_| origin),
        },
        measured_s: hits.map(|mean| mean.weight),
        baseline_measured_s: beyond.map(|mean| mean.weight),
        origin_measured_s: lookups.map(|mean| mean.weight / scale),
    }
}

pub(super) async fn lru_curve(history: &History, range: TimeRange) -> Option<LruCurve> {
    let scaled_bytes = mean(history, Metric::ScaledMemoryBytes.id(), range).await.unwrap_or(0.0);
    let hits = without_drills(history, Metric::Hits, Metric::DrillHits, range).await?;
    let simulated_hits = history.mean(&Metric::HitsBeyondScaledLru.of(NO_MEMORY), range).await;
    let mut lead = [0.0; SIZES];
    for (lead, multiple) in lead.iter_mut().zip(MEMORY_MULTIPLES) {
        let measured = history.mean(&Metric::HitsBeyondScaledLru.of(multiple.label), range).await?;
        *lead = extend(&measured, &hits, simulated_hits.as_ref());
    }
    Some(LruCurve { lead, scaled_bytes })
}

pub(super) async fn points(history: &History, baseline: Baseline, range: TimeRange) -> Points {
    // A young history would fill only a point or two of a long range, so the range is narrowed to where there is data.
    let hits_id = Metric::Hits.id();
    let overview = history.query(std::slice::from_ref(&hits_id), range, MAX_POINTS).await;
    let first_at = overview.series.first().and_then(|(_, points)| points.first()).map(|point| point.at);
    let from = first_at.map_or(range.from, |at| range.from.max(at - overview.step_s));

    let levels = [Metric::NodesUp, Metric::NodesDown, Metric::MemoryBytes, Metric::MemoryOverheadBytes];
    let rates = [Metric::Misses, Metric::DrillHits, Metric::DrillMisses];
    let mut ids = vec![hits_id.clone(), series_of(baseline), origin_series_of(baseline)];
    ids.extend(levels.into_iter().chain(rates).chain(ORIGIN_RATES).map(Metric::id));
    let query = history.query(&ids, TimeRange { from, to: range.to }, MAX_POINTS).await;
    let points_of = |wanted: &SeriesId| {
        query.series.iter().find(|(id, _)| id == wanted).map_or(&[][..], |(_, points)| points.as_slice())
    };
    let usage = points_of(&hits_id).iter().map(|point| {
        let value = |id: SeriesId| {
            let points = points_of(&id);
            let nearest = points.partition_point(|other| other.at < point.at - query.step_s / 2.0);
            points
                .get(nearest)
                .filter(|other| other.at <= point.at + query.step_s / 2.0)
                .map(|other| other.value)
        };
        (point.at, usage_at(point.value, baseline, value))
    });
    Points { step_s: query.step_s, usage: usage.collect() }
}

/// Returns the usage at one point of a chart, given the cluster's hits and a function that returns the other series' values.
fn usage_at(all_hits: f64, baseline: Baseline, value: impl Fn(SeriesId) -> Option<f64>) -> Usage {
    let or_zero = |metric: Metric| value(metric.id()).unwrap_or(0.0);
    let hits = Some((all_hits - or_zero(Metric::DrillHits)).max(0.0));
    Usage {
        hits,
        misses: value(Metric::Misses.id()).map(|misses| (misses - or_zero(Metric::DrillMisses)).max(0.0)),
        hits_beyond_baseline: if baseline == Baseline::NoCache { hits } else { value(series_of(baseline)) },
        nodes: value(Metric::NodesUp.id()),
        nodes_down: or_zero(Metric::NodesDown),
        memory_bytes: value(Metric::MemoryBytes.id()),
        overhead_bytes: value(Metric::MemoryOverheadBytes.id()),
        latency_us: None,
        origin: value(Metric::OriginSpent.id())
            .and(hits)
            .map(|hits| OriginUsage::new(baseline, hits, value(origin_series_of(baseline)), or_zero)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{savings::comparison::tests::assert_close, series::Signals, store::Store};

    const START: UnixSeconds = 1_800_000_000.0;
    const RANGE: TimeRange = TimeRange { from: START - 86_400.0, to: START + 200.0 };

    /// Records nine quiet polls, and a busy one in which Predis has a tenth more hits than each baseline.
    fn store(has_simulated_hits: bool) -> Store {
        let store = Store::in_memory();
        for poll in 1..=10 {
            let mut signals = Signals::new(10.0);
            signals.set(Metric::Hits.id(), if poll < 10 { 100.0 } else { 9_100.0 });
            if poll == 10 {
                signals.set(Metric::HitsBeyondLru.id(), 910.0);
                signals.set(Metric::HitsBeyondScaledLru.of(NO_MEMORY), has_simulated_hits.then_some(9_100.0));
            }
            store.history().record(START + 10.0 * f64::from(poll), &signals);
        }
        store
    }

    #[tokio::test]
    async fn the_lead_of_a_busy_moment_is_not_applied_to_a_quiet_range() {
        for (has_simulated_hits, expected) in [(true, 100.0), (false, 91.0)] {
            let means = means(store(has_simulated_hits).history(), Baseline::Lru, RANGE).await;
            assert_close(means.usage.hits, 1_000.0);
            assert_close(means.usage.hits_beyond_baseline, expected);
            assert_eq!((means.measured_s, means.baseline_measured_s), (Some(100.0), Some(10.0)));
        }
    }

    #[tokio::test]
    async fn a_drill_is_left_out_and_a_node_that_is_down_is_counted() {
        let store = Store::in_memory();
        for poll in 1..=10 {
            let is_late = poll > 5;
            let mut signals = Signals::new(10.0);
            signals.set(Metric::Hits.id(), if is_late { 500.0 } else { 100.0 });
            signals.set(Metric::DrillHits.id(), is_late.then_some(400.0));
            signals.set(Metric::NodesUp.id(), if is_late { 2.0 } else { 3.0 });
            signals.set(Metric::NodesDown.id(), is_late.then_some(1.0));
            store.history().record(START + 10.0 * f64::from(poll), &signals);
        }
        let points = points(store.history(), Baseline::NoCache, RANGE).await;
        let mean = means(store.history(), Baseline::NoCache, RANGE).await.usage;
        for usage in points.usage.iter().map(|(_, usage)| usage).chain([&mean]) {
            assert_close(usage.hits, 100.0);
            assert_close(usage.hits_beyond_baseline, 100.0);
            assert_close(usage.nodes.map(|up| up + usage.nodes_down), 3.0);
        }
        assert_eq!(points.period(), Some(TimeRange { from: START + 10.0, to: START + 100.0 }));
    }

    #[tokio::test]
    async fn origin_time_is_extended_to_earlier_polls_and_to_hits_without_a_cost() {
        let store = Store::in_memory();
        for poll in 1..=10 {
            let busy = if poll == 10 { 11.0 } else { 1.0 };
            let mut signals = Signals::new(10.0);
            signals.set(Metric::Hits.id(), 90.0 * busy);
            signals.set(Metric::Misses.id(), 10.0 * busy);
            // Only the last poll has origin time: each miss takes 10 ms, and no key that is hit has a cost.
            for (metric, rate) in [
                (Metric::OriginLookups, 1_100.0),
                (Metric::MeasuredMisses, 110.0),
                (Metric::OriginSpent, 1.1),
            ] {
                signals.set(metric.id(), (poll == 10).then_some(rate));
            }
            store.history().record(START + 10.0 * f64::from(poll), &signals);
        }
        let means = means(store.history(), Baseline::NoCache, RANGE).await;
        let origin = means.usage.representative_origin().unwrap();
        assert!((origin.baseline_spent_s().unwrap() - 200.0 * 0.01).abs() < 1e-4, "{origin:?}");
        assert!((origin.spent_s * means.origin_measured_s.unwrap() - 11.0).abs() < 1e-4, "{origin:?}");
    }

    #[tokio::test]
    async fn a_young_history_is_charted_poll_by_poll() {
        let points = points(store(true).history(), Baseline::Lru, RANGE).await;
        let leads: Vec<_> = points.usage.iter().map(|(_, usage)| usage.hits_beyond_baseline).collect();
        assert_eq!(leads, [&[None; 9][..], &[Some(910.0)]].concat());
    }
}
