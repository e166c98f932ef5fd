//! Detects a *workload shift*: the cached keys are no longer used, and the policy evicts new keys that are needed again.
//!
//! ```text
//!   accesses:  old old new old | new new new(again) new new(again) ...
//!                              '-- a run: its score rises with each new key, and falls sharply with each old one
//! ```
//! This is a cumulative sum test. A scan also consists of new keys, but it does not read them again, so it is no shift. The
//! detector keeps scoring after a shift, and retracts it if the old keys return. All times are request counts.

/// The score that an access to an old key subtracts. A new key adds one.
const OLD_KEY_PENALTY: f32 = 30.0;

/// The score that a shift needs, as a share of the sampled entries, and at least.
const SCORE_SHARE: f32 = 0.1;
const MIN_SCORE: f32 = 60.0;

/// The score is capped at this multiple of what a shift needs, so that a few old keys are enough to retract one.
const SCORE_CAP: f32 = 1.5;

/// The repeated misses that a shift needs, as a share of the sampled entries, and at least.
const REPEATED_MISS_SHARE: f32 = 0.004;
const MIN_REPEATED_MISSES: f32 = 4.0;

/// Another run begins after this many misses for each sampled entry. In a run that lasted for ever, every key would be new.
const RUN_SPACING: f32 = 0.7;

/// An access to a sampled key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Access {
    pub(super) at: u64,
    /// The time of the key's previous access, if that is known.
    pub(super) previous_at: Option<u64>,
    /// Whether the key was not in the cache.
    pub(super) is_miss: bool,
}

/// A conclusion of the detector.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// A new workload began at this time.
    Shifted { at: u64 },
    /// The last shift was only a pause of the old workload.
    Retracted,
}

/// The evidence that a new workload began at one time.
#[derive(Clone, Copy, Debug, Default)]
struct Run {
    began_at: u64,
    score: f32,
    misses: f32,
    /// The misses of keys that had been accessed during the run. Keeping the new keys would have avoided them.
    repeated_misses: f32,
}

impl Run {
    fn after(access: &Access) -> Run {
        Run { began_at: access.at + 1, ..Run::default() }
    }

    /// Adds an access, and returns false if the run is refuted.
    fn add(&mut self, access: &Access, max_score: f32) -> bool {
        self.misses += f32::from(access.is_miss);
        match access.previous_at {
            Some(at) if at >= self.began_at => self.repeated_misses += f32::from(access.is_miss),
            None if access.is_miss => self.score = (self.score + 1.0).min(max_score),
            _ => self.score -= OLD_KEY_PENALTY,
        }
        self.score >= 0.0
    }
}

/// The detector of one cache.
#[derive(Clone, Debug, Default)]
pub(super) struct ShiftDetector {
    /// The runs that may become a shift, the older one first. They overlap, so that a shift is not missed because a run was
    /// given up just after it.
    runs: [Run; 2],
    /// The run of the last shift, while that can be retracted.
    shift: Option<Run>,
}

impl ShiftDetector {
    /// Returns the time of the last shift, unless that was retracted or has expired.
    pub(super) fn shifted_at(&self) -> Option<u64> {
        self.shift.map(|run| run.began_at)
    }

    /// Makes a shift final if it began before `time`.
    pub(super) fn expire_before(&mut self, time: u64) {
        self.shift.take_if(|run| run.began_at < time);
    }

    /// Discards the evidence up to and including `access`. It is called while the cache fills, when every key is new.
    pub(super) fn skip(&mut self, access: &Access) {
        self.runs = [Run::after(access); 2];
    }

    /// Adds an access in a full cache, of whose entries `sampled_entries` are in the sample.
    pub(super) fn add(&mut self, access: &Access, sampled_entries: f32) -> Option<Change> {
        let min_score = (SCORE_SHARE * sampled_entries).max(MIN_SCORE);
        let min_repeated_misses = (REPEATED_MISS_SHARE * sampled_entries).max(MIN_REPEATED_MISSES);
        let max_score = SCORE_CAP * min_score;
        for run in &mut self.runs {
            if !run.add(access, max_score) {
                *run = Run::after(access);
            }
        }
        self.runs.sort_by_key(|run| run.began_at);

        let is_shift = |run: &Run| run.score >= min_score && run.repeated_misses >= min_repeated_misses;
        if let Some(run) = self.runs.into_iter().find(is_shift) {
            *self = ShiftDetector { runs: [Run::after(access); 2], shift: Some(run) };
            return Some(Change::Shifted { at: run.began_at });
        }
        let [_, newer] = self.runs;
        if newer.misses > (RUN_SPACING * sampled_entries).max(2.0 * min_score) {
            self.runs = [newer, Run::after(access)];
        }
        self.shift.take_if(|run| !run.add(access, max_score)).map(|_| Change::Retracted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRIES: f32 = 1_000.0;

    /// Feeds a detector, and records its conclusions.
    #[derive(Default)]
    struct Traffic {
        detector: ShiftDetector,
        now: u64,
        changes: Vec<Change>,
    }

    impl Traffic {
        fn access(&mut self, previous_at: Option<u64>, is_miss: bool) {
            self.now += 1;
            self.changes.extend(self.detector.add(&Access { at: self.now, previous_at, is_miss }, ENTRIES));
        }

        fn old_hits(&mut self, count: u32) {
            (0..count).for_each(|_| self.access(Some(0), false));
        }

        fn scan(&mut self, keys: u32) {
            (0..keys).for_each(|_| self.access(None, true));
        }

        /// Accesses new keys, of which every fifth is missed a second time.
        fn new_workload(&mut self, keys: u32) {
            for _ in 0..keys / 5 {
                self.scan(5);
                self.access(Some(self.now), true);
            }
        }

        fn warm() -> Traffic {
            let mut traffic = Traffic { now: 10, ..Traffic::default() };
            traffic.detector.skip(&Access { at: 10, previous_at: None, is_miss: true });
            traffic.old_hits(90);
            traffic
        }
    }

    #[test]
    fn a_shift_is_dated_to_its_first_access_and_retracted_when_old_keys_return() {
        let mut traffic = Traffic::warm();
        traffic.new_workload(95);
        assert_eq!(traffic.changes, []);
        traffic.new_workload(10);
        assert_eq!(traffic.changes, [Change::Shifted { at: 101 }]);

        traffic.old_hits(1);
        assert_eq!(traffic.detector.shifted_at(), Some(101));
        traffic.old_hits(5);
        assert_eq!((traffic.changes.last(), traffic.detector.shifted_at()), (Some(&Change::Retracted), None));
    }

    #[test]
    fn a_scan_is_no_shift_and_neither_is_new_traffic_beside_the_old() {
        let mut traffic = Traffic::warm();
        traffic.scan(100_000);
        traffic.old_hits(10);
        for _ in 0..1_000 {
            traffic.old_hits(1);
            traffic.new_workload(20);
        }
        assert_eq!(traffic.changes, []);
    }

    #[test]
    fn a_shift_after_a_scan_of_any_length_is_found_at_once() {
        for scanned in (0..3_000).step_by(7) {
            let mut traffic = Traffic::warm();
            traffic.scan(scanned);
            let first_at = traffic.now + 1;
            // The new workload keeps returning to its first key, which refutes every run that begins too late.
            for _ in 0..25 {
                traffic.new_workload(5);
                traffic.access(Some(first_at), false);
            }
            assert!(matches!(traffic.changes[..], [Change::Shifted { at }] if at <= first_at), "{scanned}");
        }
    }
}
