//! Measures the cost of a tenant's misses on one node, as the time between a miss and the write that creates the key.

use std::sync::Mutex;

use predis_types::{Database, lock};

use super::MissCost;
use super::patterns::{PatternTime, Patterns};
use super::pending::{PendingMisses, Wait};

/// The maximum number of patterns in a report.
const REPORTED_PATTERNS: usize = 10;

/// A miss is slow if it takes this many octaves longer than is usual for its pattern, which is four times as long.
const SLOW_OCTAVES: f32 = 2.0;

/// The origin is stalled once this many misses in a row have been slow.
const STALL_MISSES: u32 = 4;

/// The number of slow misses over which the slowdown is averaged.
const SLOWDOWN_MISSES: u32 = 16;

/// A stall that lasts longer is the origin's new speed.
const MAX_STALL_US: u64 = 300_000_000;

/// The time that applications have spent at their origin after misses. No figure falls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OriginTime {
    /// The number of misses that were measured.
    pub misses: u64,
    /// Their total time.
    pub spent_us: u64,
    /// The key patterns whose misses have cost most.
    pub patterns: Vec<PatternTime>,
}

/// Detects that all misses are slow at once. The keys that happen to miss then are no more expensive than the others.
#[derive(Debug, Default)]
struct StallDetector {
    /// The number of consecutive slow misses, the time of the first, and their mean excess in octaves.
    slow_misses: u32,
    began_us: u64,
    slowdown_octaves: f32,
}

impl StallDetector {
    /// Adds a miss that took `excess_octaves` longer than is usual for its pattern.
    fn add(&mut self, excess_octaves: f32, now_us: u64) {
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
    fn slowdown_octaves(&self, now_us: u64) -> Option<f32> {
        let is_stalled =
            self.slow_misses >= STALL_MISSES && now_us.saturating_sub(self.began_us) <= MAX_STALL_US;
        is_stalled.then_some(self.slowdown_octaves)
    }
}

#[derive(Debug, Default)]
struct Totals {
    misses: u64,
    spent_us: u64,
    patterns: Patterns,
    stall: StallDetector,
}

/// The measurement of one tenant's misses on one node. All of its partitions share it.
#[derive(Debug, Default)]
pub struct CostMeter {
    pending: PendingMisses,
    totals: Mutex<Totals>,
}

impl CostMeter {
    /// Records that a client has found the key with this hash missing.
    #[inline(never)]
    pub fn note_miss(&self, hash: u64, now_us: u64) {
        self.pending.insert(hash, now_us);
    }

    /// Records that one command reads or writes these keys. Those that are being missed divide their time between them.
    pub fn note_batch(&self, hashes: impl Iterator<Item = u64> + Clone, now_us: u64) {
        let missed = hashes.filter(|hash| self.pending.contains(*hash, now_us));
        let count = missed.clone().count();
        if count > 1 {
            missed.for_each(|hash| self.pending.share(hash, count));
        }
    }

    /// Records that a missed key is one of `count` that a command has missed on several nodes.
    pub fn note_batch_member(&self, hash: u64, count: usize) {
        self.pending.share(hash, count);
    }

    /// Records that a key is being created. Returns its cost if it was missed shortly before.
    #[inline]
    pub fn note_creation(&self, hash: u64, key: &[u8], now_us: u64) -> MissCost {
        match self.pending.take(hash, now_us) {
            // Without any time in between, one script or pipeline has read and written the key.
            Some(wait) if wait.since_first_miss_us > 0 => self.measure(hash, key, wait, now_us),
            _ => MissCost::UNKNOWN,
        }
    }

    #[inline(never)]
    fn measure(&self, hash: u64, key: &[u8], wait: Wait, now_us: u64) -> MissCost {
        let totals = &mut *lock(&self.totals);
        let pattern = totals.patterns.of_key(Database::split(key).1);
        let usual_octaves = pattern.usual_octaves();
        let longest_us = wait.since_first_miss_us.div_ceil(wait.sharers);
        let shortest_us = wait.since_last_miss_us.div_ceil(wait.sharers).max(1);

        // Repeated misses come from clients that all compute the key, or from one that polls it. The two look the same, so the
        // time since the first miss counts only as far as similar keys make it plausible.
        let is_ambiguous = wait.is_repeated && longest_us > 2 * shortest_us;
        if is_ambiguous && wait.since_last_miss_us == 0 && usual_octaves.is_none() {
            return MissCost::UNKNOWN;
        }
        let spent_us =
            if is_ambiguous { pattern.highest_usual_us().clamp(shortest_us, longest_us) } else { longest_us };
        totals.misses += 1;
        totals.spent_us += spent_us;
        pattern.count(hash, spent_us);

        let octaves = (spent_us as f32).log2();
        if let Some(usual_octaves) = usual_octaves.filter(|_| !is_ambiguous) {
            totals.stall.add(octaves - usual_octaves, now_us);
        }
        match totals.stall.slowdown_octaves(now_us) {
            _ if is_ambiguous => MissCost::from_micros(spent_us),
            Some(slowdown_octaves) => MissCost::from_micros((octaves - slowdown_octaves).exp2() as u64),
            None => {
                pattern.learn(octaves);
                MissCost::from_micros(spent_us)
            }
        }
    }

    /// Returns what has been measured so far.
    pub fn origin_time(&self) -> OriginTime {
        let totals = lock(&self.totals);
        OriginTime {
            misses: totals.misses,
            spent_us: totals.spent_us,
            patterns: totals.patterns.most_expensive(REPORTED_PATTERNS),
        }
    }
}
