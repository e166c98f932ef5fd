//! A latency histogram whose bucket bounds are powers of two.
//!
//! Recording costs one atomic addition. Percentiles are bucket bounds, so they are accurate to a factor of two.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The number of buckets.
pub const BUCKETS: usize = 24;

/// Returns the inclusive upper bound of a bucket in microseconds (1, 2, 4, ...), or `None` for the unbounded last bucket.
pub const fn bound_us(bucket: usize) -> Option<u64> {
    if bucket + 1 < BUCKETS { Some(1 << bucket) } else { None }
}

/// Bucket counts that many threads can update concurrently.
pub(crate) struct Histogram([AtomicU64; BUCKETS]);

impl Histogram {
    pub(crate) const fn new() -> Histogram {
        Histogram([const { AtomicU64::new(0) }; BUCKETS])
    }

    /// Records `count` events that took `nanos` nanoseconds each.
    pub(crate) fn add(&self, nanos: u64, count: u64) {
        self.0[bucket_index(nanos)].fetch_add(count, Relaxed);
    }

    /// Returns the number of events in each bucket.
    pub(crate) fn counts(&self) -> &[AtomicU64; BUCKETS] {
        &self.0
    }
}

/// Returns the index of the first bucket whose bound is at least `nanos` nanoseconds.
fn bucket_index(nanos: u64) -> usize {
    let micros = nanos.div_ceil(1000).max(1);
    (micros.next_power_of_two().trailing_zeros() as usize).min(BUCKETS - 1)
}

/// A snapshot of one or more latency histograms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The number of events in each bucket. See [`bound_us`] for the bounds.
    pub buckets: [u64; BUCKETS],
    /// The total number of events.
    pub count: u64,
    /// The total duration of the events, in nanoseconds.
    pub sum_ns: u64,
}

impl Latency {
    /// Creates a snapshot of events whose total duration is `sum_ns`.
    pub(crate) fn new(buckets: [u64; BUCKETS], sum_ns: u64) -> Latency {
        Latency { buckets, count: buckets.iter().sum(), sum_ns }
    }

    /// Returns the events of both snapshots.
    #[must_use]
    pub fn merged(&self, other: &Latency) -> Latency {
        let buckets = std::array::from_fn(|bucket| self.buckets[bucket] + other.buckets[bucket]);
        Latency::new(buckets, self.sum_ns + other.sum_ns)
    }

    /// Returns a latency percentile in microseconds, rounded up to a bucket bound, or 0 if there are no events. The
    /// unbounded last bucket is reported as twice the previous bound.
    pub fn percentile_us(&self, percent: f64) -> u64 {
        let rank = (self.count as f64 * percent / 100.0).ceil() as u64;
        let mut cumulative = 0;
        for (bucket, count) in self.buckets.iter().enumerate() {
            cumulative += count;
            if cumulative >= rank && cumulative > 0 {
                return 1 << bucket;
            }
        }
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_fall_into_the_smallest_bucket_that_holds_them() {
        for (nanos, bound) in [(0, 1), (1000, 1), (1001, 2), (2000, 2), (4001, 8), (1_000_000, 1024)] {
            assert_eq!(bound_us(bucket_index(nanos)), Some(bound), "{nanos}");
        }
        assert_eq!(bound_us(bucket_index(u64::MAX)), None);
    }

    #[test]
    fn percentiles_are_bucket_bounds() {
        let histogram = Histogram::new();
        histogram.add(900, 98);
        histogram.add(3_000, 1);
        histogram.add(900_000, 1);
        assert_eq!(Latency::default().percentile_us(50.0), 0);
        let latency = Latency::new(histogram.counts().each_ref().map(|count| count.load(Relaxed)), 7);
        assert_eq!((latency.count, latency.sum_ns), (100, 7));
        let percentile = |percent| latency.percentile_us(percent);
        assert_eq!([50.0, 98.0, 99.0, 99.9].map(percentile), [1, 1, 4, 1024]);
    }
}
