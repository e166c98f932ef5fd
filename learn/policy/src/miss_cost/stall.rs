//! Detects that all misses are slow at once. The keys that happen to miss then are no more expensive than the others.

/// A miss is slow if it takes this many octaves longer than is usual for its pattern, which is four times as long.
const SLOW_OCTAVES: f32 = 2.0;

/// The origin is stalled once this many misses in a row have been slow.
const STALL_MISSES: u32 = 4;

/// The number of slow misses over which the slowdown is averaged.
const SLOWDOWN_MISSES: u32 = 16;

/// A stall that lasts longer is the origin's new speed.
const MAX_STALL_US: u64 = 300_000_000;

#[derive(Debug, Default)]
pub(super) struct StallDetector {
    /// The number of consecutive slow misses, the time of the first, and their mean excess in octaves.
    slow_misses: u32,
    began_us: u64,
    slowdown_octaves: f32,
}

impl StallDetector {
    /// Adds a miss that took `excess_octaves` longer than is usual for its pattern.
    pub(super) fn add(&mut self, excess_octaves: f32, now_us: u64) {
        if excess_octaves < SLOW_OCTAVES {
            self.slow_misses = 0;
            return;
        }
        if self.slow_misses == 0 {
            self.began_us = now_us;
        }
        self.slow_misses = (self.slow_misses + 1).min(SLOWDOWN_MISSES);
        self.slowdown_octaves += (excess_octaves - self.slowdown_octaves) / self.slow_misses as f32;
    }

    /// Returns by how many octaves the origin is slower than usual, if it is stalled.
    pub(super) fn slowdown_octaves(&self, now_us: u64) -> Option<f32> {
        let is_stalled =
            self.slow_misses >= STALL_MISSES && now_us.saturating_sub(self.began_us) <= MAX_STALL_US;
        is_stalled.then_some(self.slowdown_octaves)
    }
}
