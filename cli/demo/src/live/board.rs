//! The counters that the load workers update and the view samples.

use crate::score::{Hits, POLICIES};
use predis_load::latencies::Latencies;
use predis_types::lock;
use std::sync::{Mutex, MutexGuard};

/// What came of one batch of requests.
#[derive(Default)]
pub(super) struct Served {
    pub(super) requests: u64,
    pub(super) hits: u64,
    /// Requests that nobody served.
    pub(super) unserved: u64,
    /// What all shadows had found when the batch was asked of them.
    pub(super) shadows: [u64; POLICIES],
    /// Of GETs that were answered.
    pub(super) latencies: Latencies,
}

/// One reading of a [`Board`].
#[derive(Clone, Debug, Default)]
pub struct Sample {
    /// The hit counts since the start.
    pub total: Hits,
    /// The number of requests that failed since the start.
    pub unserved: u64,
    /// The median GET latency since the previous sample.
    pub p50_us: f64,
    /// The 99th percentile of GET latency since the previous sample.
    pub p99_us: f64,
}

#[derive(Default)]
struct Inner {
    total: Hits,
    unserved: u64,
    /// Since the last look.
    recent: Latencies,
    /// Before that.
    earlier: Latencies,
}

/// The shared counters of a running load.
#[derive(Default)]
pub struct Board(Mutex<Inner>);

impl Board {
    fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.0)
    }

    /// Counts a batch.
    pub(super) fn add(&self, served: &Served) {
        let mut inner = self.lock();
        inner.total.requests += served.requests;
        inner.total.cluster += served.hits;
        // Batches end in another order than they began.
        inner.total.shadows = std::array::from_fn(|at| inner.total.shadows[at].max(served.shadows[at]));
        inner.unserved += served.unserved;
        inner.recent.add(&served.latencies);
    }

    /// Returns the totals so far, and the latencies since the previous call.
    pub fn sample(&self) -> Sample {
        let mut guard = self.lock();
        let inner = &mut *guard;
        let recent = std::mem::take(&mut inner.recent);
        inner.earlier.add(&recent);
        Sample {
            total: inner.total,
            unserved: inner.unserved,
            p50_us: recent.percentile_us(50.0),
            p99_us: recent.percentile_us(99.0),
        }
    }

    /// How many requests there were.
    pub(crate) fn requests(&self) -> u64 {
        self.lock().total.requests
    }

    /// All latencies.
    pub(super) fn latencies(&self) -> Latencies {
        let inner = self.lock();
        let mut all = inner.earlier.clone();
        all.add(&inner.recent);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn batches_add_up_whatever_their_order() {
        let board = Board::default();
        let batch = |shadows, us| {
            let mut served = Served { requests: 10, hits: 4, unserved: 1, shadows, ..Served::default() };
            served.latencies.record(Duration::from_micros(us));
            served
        };
        board.add(&batch([9, 8, 7], 100));
        board.add(&batch([5, 4, 3], 100));
        let sample = board.sample();
        let total = Hits { requests: 20, cluster: 8, shadows: [9, 8, 7] };
        assert_eq!((sample.total, sample.unserved), (total, 2));
        assert!((sample.p50_us - 100.0).abs() < 1.0);
        board.add(&batch([10, 9, 8], 900));
        assert!(board.sample().p50_us > 800.0, "a sample has what is new");
        assert_eq!(board.latencies().count(), 3);
    }
}
