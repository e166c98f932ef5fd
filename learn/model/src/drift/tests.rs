//! Tests of drift detection on generated traffic of a million reads a day.

use super::*;
use predis_types::{Rng, SplitMix64};

const DAY: u64 = 1_000_000;

/// Traffic for a cache that holds the keys of the last 4000 reads.
struct Traffic {
    rng: SplitMix64,
    used_at: Vec<u64>,
    now: u64,
}

impl Traffic {
    fn new(seed: u64) -> Traffic {
        let mut traffic = Traffic { rng: SplitMix64::new(seed), used_at: vec![0; 1 << 16], now: 10_000 };
        (0..10_000).for_each(|_| _ = traffic.read(3));
        traffic
    }

    /// Returns a read of a catalogue with this skew. Its popular keys change slowly, it is a fifth larger at noon than at
    /// night, and it is scanned for 800 keys every hour.
    fn read(&mut self, skew: u32) -> Read {
        self.now += 1;
        let noon = (self.now % DAY).min(DAY - self.now % DAY);
        let rank = (0..skew).fold(20_000 + noon / 125, |bound, _| 1 + self.rng.below(bound));
        let key =
            if self.now % (DAY / 24) < 800 { self.rng.next_u64() } else { rank + self.now / 500 } as u16;
        let age = self.now - std::mem::replace(&mut self.used_at[usize::from(key)], self.now);
        let age = (age < 4_000).then_some(age as f64);
        Read { age, size: 100 + u64::from(key % 7), prediction: age.map(f64::recip), hit: age.is_some() }
    }
}

#[test]
fn a_month_of_the_same_traffic_is_no_drift() {
    let (mut traffic, mut drift) = (Traffic::new(1), Drift::new(Thresholds::default()));
    let drifts = (0..30 * DAY).filter(|_| drift.see(&traffic.read(3))).count();
    println!("drifts in 30 days: {drifts}");
    assert!(drifts <= 1, "{drifts}");
}

#[test]
fn another_workload_is_noticed_within_four_windows() {
    let noticed = (0..40).map(|seed| {
        let (mut traffic, mut drift) = (Traffic::new(seed), Drift::new(Thresholds::default()));
        assert!(!(0..50_000 + seed * 137).any(|_| drift.see(&traffic.read(3))));
        let skew = if seed % 2 == 0 { 1 } else { 6 };
        (1..DAY).find(|_| drift.see(&traffic.read(skew))).unwrap()
    });
    let mut noticed: Vec<u64> = noticed.collect();
    noticed.sort_unstable();
    println!("reads until a shift is noticed: {} in the median, {} at most", noticed[20], noticed[39]);
    assert!(noticed[39] <= 4 * WINDOW as u64);
}

#[test]
fn traffic_without_variety_divides_by_nothing() {
    let mut drift = Drift::new(Thresholds::default());
    assert!(!(0..20_000).any(|_| drift.see(&Read { age: None, size: 0, prediction: Some(0.0), hit: false })));
    assert_eq!(drift.scores(), Scores::default());
}

#[test]
fn among_bursts_a_change_is_one_that_lasts() {
    let (mut traffic, mut drift) = (Traffic::new(1), Drift::new(Thresholds::default()));
    let mut drifts =
        |windows: usize, skew| (0..windows * WINDOW).filter(|_| drift.see(&traffic.read(skew))).count();
    assert_eq!((0..50).map(|_| drifts(5, 3) + drifts(4, 1) + drifts(5, 3)).sum::<usize>(), 0);
    // With the misses after it a burst lasts for up to 14 windows.
    assert_eq!(drifts(28, 1), 1);
}

#[test]
fn hits_that_fall_for_good_are_a_drift_and_a_model_that_improves_is_none() {
    for (hit, expected) in [(false, 1), (true, 0)] {
        let (mut traffic, mut drift) = (Traffic::new(1), Drift::new(Thresholds::default()));
        assert!(!(0..20_000).any(|_| drift.see(&traffic.read(3))));
        let mut read = || Read { hit, prediction: hit.then_some(1.0), ..traffic.read(3) };
        assert_eq!((0..10_500).filter(|_| drift.see(&read())).count(), expected);
    }
}

#[test]
fn longer_keys_are_no_change_in_sizes_but_larger_values_are() {
    for (size, expected) in [(1_160, 0.0), (2_300, 1.0)] {
        let mut drift = Drift::new(Thresholds::default());
        let read = |size| Read { age: None, size, prediction: None, hit: false };
        (0..5 * WINDOW).for_each(|_| _ = drift.see(&read(1_150)));
        (0..WINDOW).for_each(|_| _ = drift.see(&read(size)));
        assert_eq!(drift.scores().sizes, expected);
    }
}
