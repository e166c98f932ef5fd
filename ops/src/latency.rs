//! Histograms of command durations, and their percentiles.

use std::collections::BTreeMap;

/// The histogram of each command.
pub(crate) type CommandHistograms = BTreeMap<String, Histogram>;

/// A cumulative histogram, as Prometheus defines it.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Histogram {
    /// In ascending order of their bounds. The last has no finite bound, and counts all observations.
    buckets: Vec<Bucket>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Bucket {
    bound_s: f64,
    /// The number of observations that do not exceed the bound.
    count: f64,
}

impl Histogram {
    /// Appends a bucket whose bound exceeds those so far.
    pub(crate) fn push(&mut self, bound_s: f64, count: f64) {
        self.buckets.push(Bucket { bound_s, count });
    }

    pub(crate) fn count(&self) -> f64 {
        self.buckets.last().map_or(0.0, |bucket| bucket.count)
    }

    /// Adds the observations of `other`.
    pub(crate) fn add(&mut self, other: &Histogram) {
        self.combine(other, 1.0);
    }

    /// Removes the observations of `other`, which must be among this histogram's.
    pub(crate) fn subtract(&mut self, other: &Histogram) {
        self.combine(other, -1.0);
        // A node reads its buckets one by one while commands run, so two readings can disagree slightly.
        let mut least = 0.0;
        for bucket in &mut self.buckets {
            bucket.count = bucket.count.max(least);
            least = bucket.count;
        }
    }

    /// Nodes of different releases may have different bounds. Only those that both histograms have are kept.
    fn combine(&mut self, other: &Histogram, sign: f64) {
        if other.buckets.is_empty() {
            return;
        }
        if self.buckets.is_empty() {
            self.buckets.extend(other.buckets.iter().map(|bucket| Bucket { count: 0.0, ..*bucket }));
        }
        self.buckets.retain_mut(|bucket| {
            let found = other.buckets.binary_search_by(|theirs| theirs.bound_s.total_cmp(&bucket.bound_s));
            found.map(|index| bucket.count += sign * other.buckets[index].count).is_ok()
        });
    }

    /// Returns the duration in microseconds that a `share` of the observations do not exceed. It interpolates within a bucket
    /// as Prometheus's `histogram_quantile` does, so that both show the same figure.
    pub(crate) fn percentile_us(&self, share: f64) -> Option<f64> {
        let rank = share * self.count();
        let mut below = Bucket { bound_s: 0.0, count: 0.0 };
        for bucket in &self.buckets {
            if bucket.count >= rank && bucket.count > 0.0 {
                let width_s = if bucket.bound_s.is_finite() { bucket.bound_s - below.bound_s } else { 0.0 };
                return Some(
                    1e6 * (below.bound_s + width_s * (rank - below.count) / (bucket.count - below.count)),
                );
            }
            below = *bucket;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn histogram(buckets: &[(f64, f64)]) -> Histogram {
        Histogram { buckets: buckets.iter().map(|&(bound_s, count)| Bucket { bound_s, count }).collect() }
    }

    #[test]
    fn percentiles_interpolate_within_their_bucket() {
        let durations = histogram(&[(1.0, 0.0), (2.0, 80.0), (4.0, 98.0), (f64::INFINITY, 100.0)]);
        assert_eq!(durations.percentile_us(0.5), Some(1.625e6));
        assert_eq!(durations.percentile_us(0.89), Some(3e6));
        assert_eq!(durations.percentile_us(0.99), Some(4e6), "the last bucket has no upper bound");
        assert_eq!(histogram(&[(1.0, 0.0), (f64::INFINITY, 0.0)]).percentile_us(0.5), None);
    }

    #[test]
    fn histograms_with_different_bounds_combine_on_the_shared_ones() {
        let mut sum = Histogram::default();
        sum.add(&histogram(&[(1.0, 1.0), (1.5, 2.0), (2.0, 3.0), (f64::INFINITY, 4.0)]));
        sum.add(&histogram(&[(1.0, 10.0), (2.0, 20.0), (f64::INFINITY, 30.0)]));
        assert_eq!(sum, histogram(&[(1.0, 11.0), (2.0, 23.0), (f64::INFINITY, 34.0)]));
        sum.subtract(&histogram(&[(1.0, 12.0), (2.0, 13.0), (f64::INFINITY, 14.0)]));
        assert_eq!(sum, histogram(&[(1.0, 0.0), (2.0, 10.0), (f64::INFINITY, 20.0)]));
    }
}
