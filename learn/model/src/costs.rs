//! Remembers the miss costs of the sampled keys, evicted ones included, and tells whether they really differ.
//!
//! A measurement is noisy, so even equal costs look different. A model that kept the keys whose one measurement was high would
//! then seem to save time. The noise shows in repeated measurements of the same key, and is subtracted:
//!
//! ```text
//!   spread² = variance between keys - variance between two measurements of one key        (of the logarithms)
//! ```

use predis_policy::{AccessKind, MissCost, SampledAccess};
use predis_types::mix64;

/// The number of keys whose costs are remembered. A key displaces another that has the same slot.
const SLOTS: usize = 1 << 16;

/// The number of reads with a known cost in one window.
const WINDOW_READS: u32 = 2_000;

/// The keys of a window, and the repeated measurements, that a decision needs. A window lasts until it has enough keys.
const MIN_KEYS: f64 = 100.0;
const MIN_REPEATS: f64 = 100.0;

/// The spreads, in octaves, from which costs start and cease to differ.
const DIFFERENT_SPREAD: f64 = 0.6;
const EQUAL_SPREAD: f64 = 0.4;

/// The mean cost, in microseconds, below which costs do not start to differ. Such misses consist mostly of the round trip to the
/// cache, which varies with the size of the value and says nothing about the origin.
const MIN_MEAN_MICROS: f64 = 500.0;

/// The part of the repeated measurements that is left after a window.
const REPEATS_RETAINED: f64 = 0.7;

/// The weight of the latest window in the usual noise.
const USUAL_NOISE_RATE: f64 = 0.125;

/// The number of consecutive windows in which a change must show.
const DRIFT_WINDOWS: u32 = 2;

#[derive(Clone, Copy, Default)]
struct Slot {
    fingerprint: u16,
    cost: MissCost,
    /// Whether the application has stated the cost, so that its measurements do not count.
    is_stated: bool,
    /// The last window in which the key was counted.
    window: u8,
}

/// The costs of the distinct keys that were read in a window. Counting reads would let one hot key decide.
#[derive(Default)]
struct Window {
    reads: u32,
    keys: f64,
    micros: f64,
    octaves: f64,
    squared_octaves: f64,
}

impl Window {
    fn variance(&self) -> f64 {
        self.squared_octaves / self.keys - (self.octaves / self.keys).powi(2)
    }
}

fn octaves(cost: MissCost) -> f64 {
    f64::from(cost.level()) / f64::from(MissCost::LEVELS_PER_OCTAVE)
}

/// The miss costs of one tenant's sampled keys.
#[derive(Default)]
pub struct SampledCosts {
    /// It is allocated when the first cost is known.
    slots: Vec<Slot>,
    window: Window,
    window_number: u8,
    /// The recent repeated measurements, and the sum of their squared differences in octaves.
    repeats: f64,
    squared_differences: f64,
    typical: MissCost,
    do_differ: Option<bool>,
    usual_noise: Option<f64>,
    /// The spread at the last drift. It is 0 while costs are equal.
    baseline_spread: f64,
    score: f64,
    changed_windows: u32,
}

impl SampledCosts {
    /// Returns whether costs differ between keys, or `None` if too few have been measured.
    pub fn do_differ(&self) -> Option<bool> {
        self.do_differ
    }

    /// Returns the mean cost of the recently read keys.
    pub(crate) fn typical(&self) -> MissCost {
        self.typical
    }

    /// Returns by how many octaves the costs have changed relative to each other.
    pub(crate) fn score(&self) -> f64 {
        self.score
    }

    /// Returns true if no key has had a cost yet.
    pub(crate) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Adds an access, and returns its key's cost.
    pub fn see(&mut self, seen: &SampledAccess) -> MissCost {
        if self.slots.is_empty() {
            if !seen.miss_cost.is_known() {
                return MissCost::UNKNOWN;
            }
            self.slots = vec![Slot::default(); SLOTS];
            self.typical = seen.miss_cost;
        }
        let mixed = mix64(seen.hash);
        let fingerprint = (mixed >> 48) as u16;
        let slot = &mut self.slots[mixed as usize % SLOTS];
        if slot.fingerprint != fingerprint || !slot.cost.is_known() {
            if !seen.miss_cost.is_known() {
                return MissCost::UNKNOWN;
            }
            *slot = Slot { fingerprint, window: self.window_number.wrapping_sub(1), ..Slot::default() };
        }

        let is_stated = seen.kind == AccessKind::CostStated;
        let is_overruled = seen.kind == AccessKind::Inserted && slot.is_stated;
        if seen.miss_cost.is_known() && !is_overruled {
            let is_repeat = seen.kind == AccessKind::Inserted || is_stated && slot.is_stated;
            if is_repeat && slot.cost.is_known() {
                self.repeats += 1.0;
                self.squared_differences += (octaves(seen.miss_cost) - octaves(slot.cost)).powi(2);
            }
            slot.is_stated = is_stated || slot.is_stated && slot.cost == seen.miss_cost;
            slot.cost = seen.miss_cost;
        }

        if matches!(seen.kind, AccessKind::Hit | AccessKind::Missed) {
            self.window.reads += 1;
            if std::mem::replace(&mut slot.window, self.window_number) != self.window_number {
                self.window.keys += 1.0;
                self.window.micros += slot.cost.micros() as f64;
                self.window.octaves += octaves(slot.cost);
                self.window.squared_octaves += octaves(slot.cost).powi(2);
            }
        }
        slot.cost
    }

    /// Ends the window if it is complete. Returns true if the score has reached `threshold` for long enough, which is a drift.
    pub fn has_drifted(&mut self, threshold: f64) -> bool {
        if self.window.reads < WINDOW_READS || self.window.keys < MIN_KEYS {
            return false;
        }
        let window = std::mem::take(&mut self.window);
        self.window_number = self.window_number.wrapping_add(1);
        let mean_micros = window.micros / window.keys;
        self.typical = MissCost::from_micros(mean_micros as u64);
        if self.repeats < MIN_REPEATS {
            return false;
        }
        let noise = self.squared_differences / self.repeats / 2.0;
        self.repeats *= REPEATS_RETAINED;
        self.squared_differences *= REPEATS_RETAINED;

        // While costs change, the repeated measurements differ by more than the noise, which must not hide the spread.
        let usual_noise = *self.usual_noise.get_or_insert(noise);
        let do_differ = self.do_differ == Some(true);
        let assumed_noise = if do_differ { noise.min(usual_noise) } else { noise };
        let spread = (window.variance() - assumed_noise).max(0.0).sqrt();
        let do_differ = if do_differ {
            spread >= EQUAL_SPREAD
        } else {
            mean_micros >= MIN_MEAN_MICROS && spread >= DIFFERENT_SPREAD.max((noise / 2.0).sqrt())
        };
        self.do_differ = Some(do_differ);
        self.usual_noise = Some(usual_noise + (noise - usual_noise) * USUAL_NOISE_RATE);

        // Cheap and expensive keys may trade places while the spread stays the same.
        let moved = (2.0 * (noise - 2.0 * usual_noise)).max(0.0).sqrt();
        let (spread, moved) = if do_differ { (spread, moved) } else { (0.0, 0.0) };
        self.score = moved.max((spread - self.baseline_spread).abs());
        self.changed_windows = if self.score >= threshold { self.changed_windows + 1 } else { 0 };
        if self.changed_windows < DRIFT_WINDOWS {
            return false;
        }
        self.changed_windows = 0;
        self.baseline_spread = spread;
        self.usual_noise = Some(noise);
        true
    }
}

#[cfg(test)]
mod tests {
    use predis_types::{Rng, SplitMix64};

    use super::*;

    /// Sends reads of 3,000 keys, of which half miss and are measured within a factor of three. Returns the number of drifts.
    fn drifts(
        costs: &mut SampledCosts,
        rng: &mut SplitMix64,
        reads: u32,
        micros_of: fn(u64) -> u64,
    ) -> usize {
        let read = |_: &u32| {
            let key = rng.below(3_000);
            costs.see(&SampledAccess::new(key, AccessKind::Missed, 0, None));
            if rng.below(2) == 0 {
                let noise = (rng.below(1_000) as f64 / 500.0 - 1.0) * 3f64.log2();
                let measured = MissCost::from_micros((micros_of(key) as f64 * noise.exp2()) as u64);
                costs.see(&SampledAccess::new(key, AccessKind::Inserted, 1, None).with_miss_cost(measured));
            }
            costs.has_drifted(0.5)
        };
        (0..reads).filter(read).count()
    }

    #[test]
    fn noise_is_no_difference_and_a_change_in_costs_is_a_drift() {
        let mut costs = SampledCosts::default();
        let mut rng = SplitMix64::new(1);
        let mut after =
            |reads, micros_of| (drifts(&mut costs, &mut rng, reads, micros_of), costs.do_differ());
        assert_eq!(after(1_000, |_| 2_000), (0, None));
        assert_eq!(after(300_000, |_| 2_000), (0, Some(false)));
        assert_eq!(after(100_000, |_| 40_000), (0, Some(false)), "all keys have become expensive");

        let some_are_expensive: fn(u64) -> u64 = |key| if key % 5 == 0 { 2_000_000 } else { 40_000 };
        assert!(matches!(after(60_000, some_are_expensive), (1..=3, Some(true))));
        assert_eq!(after(300_000, some_are_expensive), (0, Some(true)));
        let others_are_expensive = |key| if key % 5 == 1 { 2_000_000 } else { 40_000 };
        assert!(matches!(after(60_000, others_are_expensive), (1..=3, Some(true))));
        assert!(matches!(after(100_000, |_| 40_000), (1.., Some(false))));
    }

    #[test]
    fn costs_of_the_size_of_a_round_trip_do_not_differ() {
        let mut costs = SampledCosts::default();
        let micros_of = |key| if key % 5 == 0 { 800 } else { 50 };
        assert_eq!(drifts(&mut costs, &mut SplitMix64::new(1), 100_000, micros_of), 0);
        assert_eq!(costs.do_differ(), Some(false));
    }

    #[test]
    fn a_stated_cost_overrules_later_measurements_and_outlives_an_eviction() {
        let mut costs = SampledCosts::default();
        let [measured, stated] = [100, 90_000].map(MissCost::from_micros);
        let mut see = |kind, cost| costs.see(&SampledAccess::new(7, kind, 1, None).with_miss_cost(cost));
        assert_eq!(see(AccessKind::Missed, MissCost::UNKNOWN), MissCost::UNKNOWN);
        assert_eq!(see(AccessKind::Inserted, measured), measured);
        assert_eq!(see(AccessKind::CostStated, stated), stated);
        assert_eq!(see(AccessKind::Missed, MissCost::UNKNOWN), stated);
        assert_eq!(see(AccessKind::Inserted, measured), stated);
        assert_eq!(see(AccessKind::Hit, measured), measured, "the application has stopped stating it");
        assert_eq!(costs.repeats, 0.0);
    }
}
