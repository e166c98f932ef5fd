//! The mean of recent values, which several threads update.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The number of recent values that are averaged.
const AVERAGED_VALUES: u32 = 256;

/// An update that is lost in a race does not matter to a mean, so it needs no lock.
#[derive(Debug, Default)]
pub(crate) struct MovingMean {
    /// The bits of a float.
    mean: AtomicU32,
    count: AtomicU32,
}

impl MovingMean {
    /// Returns the mean, or 0 before the first value.
    pub(crate) fn get(&self) -> f32 {
        f32::from_bits(self.mean.load(Relaxed))
    }

    pub(crate) fn add(&self, value: f32) {
        let count = AVERAGED_VALUES.min(self.count.load(Relaxed) + 1);
        let mean = self.get();
        self.mean.store((mean + (value - mean) / count as f32).to_bits(), Relaxed);
        self.count.store(count, Relaxed);
    }

    pub(crate) fn copy_from(&self, other: &MovingMean) {
        self.mean.store(other.mean.load(Relaxed), Relaxed);
        self.count.store(other.count.load(Relaxed), Relaxed);
    }
}
