//! Chooses a fallback policy when a conventional policy does better than `learned` in the shadow caches.
//!
//! A switch discards part of what the cache knows about its keys, so the other policy must be significantly better. Protected
//! keys, such as sessions, are judged apart from the total: LRU takes over if the real cache loses them, and while they are being
//! read, no other conventional policy does, because none protects them.

use predis_policy::PolicyKind;

use crate::comparison::{Comparison, Objective, Reads, Verdict};
use crate::protected::ProtectedReads;

/// After this many blocks the older of two overlapping comparisons restarts, so that old traffic does not count.
const RESTART_BLOCKS: u64 = 120;

/// The probability that a comparison is wrong.
const ALPHA: f64 = 0.01;

/// The lead in hit ratio, weighted by the objective, that a conventional policy needs to take over.
const FALLBACK_MIN_GAIN: f64 = 0.003;

/// The lead that `learned` needs to end a fallback.
const RETURN_MIN_GAIN: f64 = 0.001;

/// The number of blocks for which `learned` cannot return after it has lost protected keys. Its shadow cache may not show the loss.
const BARRED_BLOCKS: u64 = 20 * RESTART_BLOCKS;

/// The fallback decision for one tenant whose policy is `learned`.
#[derive(Default)]
pub(crate) struct Guard {
    fallback: Option<PolicyKind>,
    objective: Objective,
    /// For each policy, two comparisons with the active policy that began at different times.
    comparisons: Vec<[Comparison; 2]>,
    blocks: u64,
    /// The recent reads of protected keys in the real cache.
    protected: ProtectedReads,
    /// The number of blocks until `learned` may return.
    barred_blocks: u64,
}

impl Guard {
    /// Returns the conventional policy that should evict instead of `learned`, if there is one.
    pub(crate) fn fallback(&self) -> Option<PolicyKind> {
        self.fallback
    }

    /// Counts a read of a protected key in the real cache and in LRU's shadow cache.
    pub(crate) fn count_protected(&mut self, is_hit: bool, is_lru_hit: bool) {
        self.protected.add(is_hit, is_lru_hit);
    }

    fn may_run(&self, kind: PolicyKind) -> bool {
        match kind {
            PolicyKind::Lru => true,
            PolicyKind::Learned => self.barred_blocks == 0,
            _ => self.protected.lru_hits == 0,
        }
    }

    fn switch_to(&mut self, kind: PolicyKind) {
        self.fallback = (kind != PolicyKind::Learned).then_some(kind);
        self.comparisons.clear();
        self.blocks = 0;
        self.protected = ProtectedReads { lru_hits: self.protected.lru_hits, ..ProtectedReads::default() };
    }

    /// Adds a block of reads with the hits of each policy, always in the same order.
    pub(crate) fn add(&mut self, objective: Objective, reads: Reads, hits: &[(PolicyKind, Reads)]) {
        if std::mem::replace(&mut self.objective, objective) != objective {
            self.comparisons.clear();
        }
        let active = self.fallback.unwrap_or(PolicyKind::Learned);
        let Some(&(_, own)) = hits.iter().find(|(kind, _)| *kind == active) else { return };
        self.barred_blocks = self.barred_blocks.saturating_sub(1);
        if active == PolicyKind::Learned && self.protected.is_behind() {
            self.barred_blocks = BARRED_BLOCKS;
        }
        if !self.may_run(active) {
            return self.switch_to(PolicyKind::Lru);
        }
        self.comparisons.resize(hits.len(), [Comparison::new(ALPHA), Comparison::new(ALPHA)]);
        self.blocks += 1;
        let mut best: Option<(PolicyKind, f64)> = None;
        for (index, &(kind, hits)) in hits.iter().enumerate() {
            let may_run = self.may_run(kind);
            let comparisons = &mut self.comparisons[index];
            let min_gain = if kind == PolicyKind::Learned { RETURN_MIN_GAIN } else { FALLBACK_MIN_GAIN };
            for comparison in comparisons.iter_mut() {
                comparison.add(reads.scale(own, objective), own.weight(objective), hits.weight(objective));
                let gain = comparison.difference().map_or(0.0, |difference| difference.mean);
                if may_run
                    && comparison.verdict(min_gain) == Verdict::Better
                    && best.is_none_or(|(_, most)| gain > most)
                {
                    best = Some((kind, gain));
                }
            }
            if self.blocks.is_multiple_of(RESTART_BLOCKS) {
                comparisons.swap(0, 1);
                comparisons[1] = Comparison::new(ALPHA);
            }
        }
        if self.blocks.is_multiple_of(RESTART_BLOCKS) {
            self.protected.halve();
        }
        if let Some((kind, _)) = best {
            self.switch_to(kind);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PolicyKind::{Learned, Lru, S3fifo};
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn the_best_conventional_policy_runs_while_learning_does_not_pay() {
        let (mut guard, mut rng) = (Guard::default(), SplitMix64::new(1));
        let mut after = |blocks: u32, [lru, s3fifo, learned]: [u64; 3]| {
            for _ in 0..blocks {
                let hits = [(Lru, lru), (S3fifo, s3fifo), (Learned, learned)];
                let reads = |count| Reads { count, cost_us: 0 };
                guard.add(
                    Objective::Hits,
                    reads(500),
                    &hits.map(|(kind, hits)| (kind, reads(hits + rng.below(9)))),
                );
            }
            guard.fallback()
        };
        assert_eq!(after(20_000, [200, 250, 250]), None, "an equal does not take over");
        assert_eq!(after(240, [270, 260, 250]), Some(Lru));
        assert_eq!(after(240, [250, 270, 250]), Some(S3fifo));
        assert_eq!(after(240, [250, 270, 280]), None);
    }

    #[test]
    fn protected_keys_outweigh_the_total() {
        let mut guard = Guard::default();
        let mut after = |blocks: u64, [s3fifo, learned]: [u64; 2], protected_hits: &[bool]| {
            for block in 0..blocks {
                protected_hits.iter().for_each(|is_hit| guard.count_protected(*is_hit, true));
                let reads = |count: u64| Reads { count: count + block % 3, cost_us: 0 };
                guard.add(
                    Objective::Hits,
                    reads(500),
                    &[(Lru, reads(200)), (S3fifo, reads(s3fifo)), (Learned, reads(learned))],
                );
            }
            guard.fallback()
        };
        assert_eq!(after(240, [300, 250], &[]), Some(S3fifo));
        assert_eq!(after(1, [300, 250], &[true]), Some(Lru), "S3-FIFO does not protect sessions");
        assert_eq!(after(240, [300, 250], &[true]), None);
        assert_eq!(after(60, [300, 250], &[true, false]), Some(Lru));
        assert_eq!(after(BARRED_BLOCKS - 100, [300, 250], &[true]), Some(Lru));
        assert_eq!(after(240, [300, 250], &[true]), None);
    }

    #[test]
    fn fewer_hits_that_save_more_time_are_no_reason_to_fall_back() {
        for (objective, expected) in [(Objective::OriginTime, None), (Objective::Hits, Some(Lru))] {
            let mut guard = Guard::default();
            for block in 0..240 {
                let reads = |count: u64, cost_us| Reads { count: count + block % 3, cost_us };
                guard.add(
                    objective,
                    reads(500, 9_000),
                    &[(Lru, reads(300, 5_000)), (Learned, reads(270, 7_000))],
                );
            }
            assert_eq!(guard.fallback(), expected);
        }
    }
}
