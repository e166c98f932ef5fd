//! Reads the measurements that savings are computed from out of the history.

use super::{
    bounds::{Bounds, Coverage},
    measure::NO_MEMORY,
    prices::Baseline,
};
use crate::{
    series::{Metric, SeriesId, TimeRange, UnixSeconds},
    store::{History, Mean},
};
use predis_model::baselines::{BesideRedis, MEMORY_MULTIPLES, SIZES};

/// The maximum number of points in a chart.
const MAX_POINTS: usize = 240;

/// The measured origin time replaces the entered latency if at least this share of the misses were measured.
const MIN_MEASURED_SHARE: f64 = 0.5;

const ORIGIN_RATES: [Metric; 5] = [
    Metric::OriginSpent,
    Metric::OriginUncertain,
    Metric::OriginSaved,
    Metric::MeasuredMisses,
    Metric::MeasuredHits,
];

/// The series of the lead over Redis, in hits and in origin time.
const LEADS: [Metric; 2] = [Metric::HitsBeyondRedis, Metric::OriginSavedBeyondRedis];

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
    /// The share of `spent_s` that is a guess, or that may have been counted twice.
    pub(super) uncertain_share: f64,
    /// The time that the hits on keys with a miss cost have saved.
    pub(super) saved_s: f64,
    /// The same, if each of the other hits has saved a mean miss.
    all_saved_s: f64,
    /// The time that the baseline would not have saved.
    saved_beyond_baseline_s: Option<f64>,
    /// The misses per second that `spent_s` is the time of.
    pub(super) measured_misses: f64,
}

impl OriginUsage {
    /// Returns the usage without a baseline, given the hits per second and the values of [`ORIGIN_RATES`].
    pub(super) fn new(hits: f64, rates: [f64; 5]) -> OriginUsage {
        let [spent_s, uncertain_s, saved_s, measured_misses, measured_hits] = rates;
        let miss_s = if measured_misses > 0.0 { spent_s / measured_misses } else { 0.0 };
        OriginUsage {
            spent_s,
            uncertain_share: if spent_s > 0.0 { (uncertain_s / spent_s).min(1.0) } else { 0.0 },
            saved_s,
            all_saved_s: saved_s + (hits - measured_hits).max(0.0) * miss_s,
            saved_beyond_baseline_s: None,
            measured_misses,
        }
    }

    /// Returns the time that all hits have saved.
    pub(super) fn saved_bounds_s(&self) -> Bounds {
        Bounds { low: self.saved_s, ..Bounds::exactly(self.all_saved_s) }
            .with_uncertain_share(self.uncertain_share)
    }

    /// Returns the time that the baseline would have spent.
    pub(super) fn baseline_spent_s(&self) -> Option<f64> {
        // The estimate comes from a sample, so it can exceed what is possible.
        Some((self.spent_s + self.saved_beyond_baseline_s?.min(self.all_saved_s)).max(0.0))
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

    pub(super) fn reads(&self) -> Option<f64> {
        Some(self.hits? + self.misses?)
    }

    /// Returns the usage with this lead over the baseline, in hits and in origin time.
    pub(super) fn with_lead(self, hits: Option<f64>, saved_s: Option<f64>) -> Usage {
        let origin = self.origin.map(|origin| OriginUsage { saved_beyond_baseline_s: saved_s, ..origin });
        Usage { hits_beyond_baseline: hits, origin, ..self }
    }

    fn lead(&self) -> [Option<f64>; 2] {
        [self.hits_beyond_baseline, self.origin.and_then(|origin| origin.saved_beyond_baseline_s)]
    }

    /// Lowers the lead of one moment by its part of the distance from the estimate to the lower end of `means`.
    pub(super) fn at_lower_end(self, means: &Bounds<Usage>) -> Usage {
        let part = self.reads().zip(means.estimate.reads()).filter(|(_, mean)| *mean > 0.0);
        let part = part.map_or(0.0, |(reads, mean)| reads / mean);
        let [hits, saved_s] = [0, 1].map(|measure| {
            let distance = means.estimate.lead()[measure].zip(means.low.lead()[measure]);
            Some(self.lead()[measure]? - part * distance.map_or(0.0, |(estimate, low)| estimate - low))
        });
        self.with_lead(hits, saved_s)
    }
}

/// The means over a time range.
pub(super) struct Means {
    /// The usage, with the lead over the baseline as it is estimated and at both ends of its range.
    pub(super) usage: Bounds<Usage>,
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

/// Returns the subject of a baseline's series, or `None` if it is not simulated.
fn redis_policy(baseline: Baseline) -> Option<&'static str> {
    let [lru, lfu] = BesideRedis::POLICIES;
    match baseline {
        Baseline::NoCache => None,
        Baseline::Lru => Some(lru),
        Baseline::Lfu => Some(lfu),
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

async fn coverage(history: &History, range: TimeRange) -> Option<Coverage> {
    Some(Coverage {
        hits: without_drills(history, Metric::Hits, Metric::DrillHits, range).await?,
        simulated_hits: history.mean(&Metric::HitsBeyondScaledLru.of(NO_MEMORY), range).await,
    })
}

/// Returns the hits per second that an exact LRU with the same budget would have missed.
pub(super) async fn hits_beyond_lru(history: &History, range: TimeRange) -> Option<f64> {
    let lead = history.mean(&Metric::HitsBeyondLru.id(), range).await?;
    Some(coverage(history, range).await?.extend(lead, 0.0).estimate)
}

pub(super) async fn means(history: &History, baseline: Baseline, range: TimeRange) -> Means {
    let coverage = coverage(history, range).await;
    let hits = coverage.as_ref().map(|coverage| coverage.hits);
    let misses = without_drills(history, Metric::Misses, Metric::DrillMisses, range).await;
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
    let mut rates = [0.0; ORIGIN_RATES.len()];
    for (rate, metric) in rates.iter_mut().zip(ORIGIN_RATES) {
        *rate = scale * mean(history, metric.id(), range).await.unwrap_or(0.0);
    }
    let origin = OriginUsage::new(hits.map_or(0.0, |hits| hits.value), rates);
    let usage = Usage {
        hits: hits.map(|mean| mean.value),
        misses: misses.map(|mean| mean.value),
        hits_beyond_baseline: None,
        nodes: nodes.map(|mean| mean.value),
        nodes_down,
        memory_bytes: mean(history, Metric::MemoryBytes.id(), range).await,
        overhead_bytes: mean(history, Metric::MemoryOverheadBytes.id(), range).await,
        latency_us: mean(history, Metric::LatencyUs.id(), range).await,
        origin: lookups.map(|_| origin),
    };

    let (hits_lead, time_lead, compared) = match redis_policy(baseline) {
        None => (usage.hits.map(Bounds::exactly), Some(origin.saved_bounds_s()), hits),
        Some(policy) => {
            let lead = async |lead: Metric, margin: Metric| {
                let margin = mean(history, margin.of(policy), range).await?;
                Some(coverage.as_ref()?.extend(history.mean(&lead.of(policy), range).await?, margin))
            };
            let time_lead = lead(Metric::OriginSavedBeyondRedis, Metric::OriginSavedBeyondRedisMargin).await;
            (
                lead(Metric::HitsBeyondRedis, Metric::HitsBeyondRedisMargin).await,
                time_lead.map(|lead| lead.with_uncertain_share(origin.uncertain_share)),
                history.mean(&Metric::HitsBeyondRedis.of(policy), range).await,
            )
        }
    };
    let at = |end: fn(Bounds) -> f64| usage.with_lead(hits_lead.map(end), time_lead.map(end));
    Means {
        usage: Bounds {
            low: at(|lead| lead.low),
            estimate: at(|lead| lead.estimate),
            high: at(|lead| lead.high),
        },
        measured_s: hits.map(|mean| mean.weight),
        baseline_measured_s: compared.map(|mean| mean.weight),
        origin_measured_s: lookups.map(|mean| mean.weight / scale),
    }
}

pub(super) async fn lru_curve(history: &History, range: TimeRange) -> Option<LruCurve> {
    let scaled_bytes = mean(history, Metric::ScaledMemoryBytes.id(), range).await.unwrap_or(0.0);
    let coverage = coverage(history, range).await?;
    let mut lead = [0.0; SIZES];
    for (lead, multiple) in lead.iter_mut().zip(MEMORY_MULTIPLES) {
        let measured = history.mean(&Metric::HitsBeyondScaledLru.of(multiple.label), range).await?;
        *lead = coverage.extend(measured, 0.0).estimate;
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
    let mut ids = vec![hits_id.clone()];
    ids.extend(redis_policy(baseline).into_iter().flat_map(|policy| LEADS.map(|lead| lead.of(policy))));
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
    let usage = Usage {
        hits,
        misses: value(Metric::Misses.id()).map(|misses| (misses - or_zero(Metric::DrillMisses)).max(0.0)),
        hits_beyond_baseline: None,
        nodes: value(Metric::NodesUp.id()),
        nodes_down: or_zero(Metric::NodesDown),
        memory_bytes: value(Metric::MemoryBytes.id()),
        overhead_bytes: value(Metric::MemoryOverheadBytes.id()),
        latency_us: None,
        origin: value(Metric::OriginSpent.id())
            .and(hits)
            .map(|hits| OriginUsage::new(hits, ORIGIN_RATES.map(or_zero))),
    };
    let [hits, saved_s] = match redis_policy(baseline) {
        Some(policy) => LEADS.map(|lead| value(lead.of(policy))),
        None => [hits, usage.origin.map(|origin| origin.all_saved_s)],
    };
    usage.with_lead(hits, saved_s)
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
                signals.set(Metric::HitsBeyondRedis.of("allkeys-lru"), 910.0);
                signals.set(Metric::HitsBeyondRedisMargin.of("allkeys-lru"), 91.0);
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
            assert_close(means.usage.estimate.hits, 1_000.0);
            assert_close(means.usage.estimate.hits_beyond_baseline, expected);
            assert_close(means.usage.low.hits_beyond_baseline, 0.9 * 91.0);
            assert_close(means.usage.high.hits_beyond_baseline, 1.1 * expected);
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
        let mean = means(store.history(), Baseline::NoCache, RANGE).await.usage.low;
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
        let lower_end = means.usage.low.representative_origin().unwrap();
        assert_eq!(lower_end.baseline_spent_s(), Some(lower_end.spent_s), "the hits may have saved nothing");
        let origin = means.usage.estimate.representative_origin().unwrap();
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
