//! Reads the measurements that savings are computed from out of the history.

use super::{measure::NO_MEMORY, prices::Baseline};
use crate::{
    series::{Metric, SeriesId, TimeRange, UnixSeconds},
    store::{History, Mean},
};
use predis_model::baselines::{MEMORY_MULTIPLES, SIZES};

/// The maximum number of points in a chart.
const MAX_POINTS: usize = 240;

/// Two means whose weights differ by less than this share describe the same polls.
const WEIGHT_TOLERANCE: f64 = 0.01;

/// The cluster's rates and levels at one time, or their means. What was not measured is `None`.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Usage {
    /// Hits per second.
    pub(super) hits: Option<f64>,
    /// Misses per second.
    pub(super) misses: Option<f64>,
    /// Hits per second that the baseline's Redis would have missed.
    pub(super) hits_beyond_baseline: Option<f64>,
    pub(super) nodes: Option<f64>,
    /// The memory of keys, including replicas.
    pub(super) memory_bytes: Option<f64>,
    /// The memory of the processes beyond that. History from the previous release does not have it.
    pub(super) overhead_bytes: Option<f64>,
    pub(super) latency_us: Option<f64>,
}

/// The means over a time range.
pub(super) struct Means {
    pub(super) usage: Usage,
    /// For how long hits were measured.
    pub(super) measured_s: Option<f64>,
    /// For how long the baseline's hits were.
    pub(super) baseline_measured_s: Option<f64>,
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

/// Returns the series of the hits that a baseline would have missed.
fn series_of(baseline: Baseline) -> SeriesId {
    match baseline {
        Baseline::NoCache => Metric::Hits.id(),
        Baseline::Lru => Metric::HitsBeyondLru.id(),
        Baseline::Lfu => Metric::HitsBeyondLfu.id(),
    }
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
    let hits = history.mean(&Metric::Hits.id(), range).await;
    let beyond = history.mean(&series_of(baseline), range).await;
    let simulated_hits = history.mean(&Metric::HitsBeyondScaledLru.of(NO_MEMORY), range).await;
    let lead =
        beyond.as_ref().zip(hits.as_ref()).map(|(lead, hits)| extend(lead, hits, simulated_hits.as_ref()));
    Means {
        usage: Usage {
            hits: hits.as_ref().map(|mean| mean.value),
            misses: mean(history, Metric::Misses.id(), range).await,
            hits_beyond_baseline: lead,
            nodes: mean(history, Metric::NodesUp.id(), range).await,
            memory_bytes: mean(history, Metric::MemoryBytes.id(), range).await,
            overhead_bytes: mean(history, Metric::MemoryOverheadBytes.id(), range).await,
            latency_us: mean(history, Metric::LatencyUs.id(), range).await,
        },
        measured_s: hits.map(|mean| mean.weight),
        baseline_measured_s: beyond.map(|mean| mean.weight),
    }
}

pub(super) async fn lru_curve(history: &History, range: TimeRange) -> Option<LruCurve> {
    let scaled_bytes = mean(history, Metric::ScaledMemoryBytes.id(), range).await.unwrap_or(0.0);
    let hits = history.mean(&Metric::Hits.id(), range).await?;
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

    let beyond_id = series_of(baseline);
    let ids = [
        hits_id,
        Metric::Misses.id(),
        beyond_id,
        Metric::NodesUp.id(),
        Metric::MemoryBytes.id(),
        Metric::MemoryOverheadBytes.id(),
    ];
    let query = history.query(&ids, TimeRange { from, to: range.to }, MAX_POINTS).await;
    let [hits, misses, beyond, nodes, memory, overhead] = ids.each_ref().map(|wanted| {
        query.series.iter().find(|(id, _)| id == wanted).map_or(&[][..], |(_, points)| points.as_slice())
    });
    let usage = hits.iter().map(|point| {
        let [misses, hits_beyond_baseline, nodes, memory_bytes, overhead_bytes] =
            [misses, beyond, nodes, memory, overhead].map(|points| {
                let nearest = points.partition_point(|other| other.at < point.at - query.step_s / 2.0);
                points
                    .get(nearest)
                    .filter(|other| other.at <= point.at + query.step_s / 2.0)
                    .map(|other| other.value)
            });
        let usage = Usage {
            hits: Some(point.value),
            misses,
            hits_beyond_baseline,
            nodes,
            memory_bytes,
            overhead_bytes,
            latency_us: None,
        };
        (point.at, usage)
    });
    Points { step_s: query.step_s, usage: usage.collect() }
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
    async fn a_young_history_is_charted_poll_by_poll() {
        let points = points(store(true).history(), Baseline::Lru, RANGE).await;
        let leads: Vec<_> = points.usage.iter().map(|(_, usage)| usage.hits_beyond_baseline).collect();
        assert_eq!(leads, [&[None; 9][..], &[Some(910.0)]].concat());
    }
}
