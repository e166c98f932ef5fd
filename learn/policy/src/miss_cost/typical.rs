//! The mean of the recent miss costs.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::MissCost;

/// The number of recent costs that are averaged.
const AVERAGED_COSTS: u32 = 256;

/// An update that is lost in a race does not matter to a mean, so it needs no lock.
#[derive(Debug, Default)]
pub(crate) struct TypicalCost {
    /// The mean in microseconds, as the bits of a float.
    mean: AtomicU32,
    count: AtomicU32,
}

impl TypicalCost {
    fn micros(&self) -> f32 {
        f32::from_bits(self.mean.load(Relaxed))
    }

    /// Adds a known cost.
    pub(crate) fn add(&self, cost: MissCost) {
        let count = AVERAGED_COSTS.min(self.count.load(Relaxed) + 1);
        let mean = self.micros() + (cost.micros() as f32 - self.micros()) / count as f32;
        self.mean.store(mean.to_bits(), Relaxed);
        self.count.store(count, Relaxed);
    }

    pub(crate) fn get(&self) -> MissCost {
        MissCost::from_micros(self.micros() as u64)
    }

    pub(crate) fn copy_from(&self, other: &TypicalCost) {
        self.mean.store(other.mean.load(Relaxed), Relaxed);
        self.count.store(other.count.load(Relaxed), Relaxed);
    }
}
