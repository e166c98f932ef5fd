//! Chooses a fallback policy when a conventional policy does better than `learned` in the shadow caches.
//!
//! A switch discards what the cache knows about its keys, so the other policy must be significantly better.

use predis_policy::PolicyKind;

use crate::comparison::{Comparison, Objective, Reads, Verdict};

/// After this many blocks the older of two overlapping comparisons restarts, so that old traffic does not count.
const RESTART_BLOCKS: u64 = 120;

/// The probability that a comparison is wrong.
const ALPHA: f64 = 0.01;

/// The lead in hit ratio, weighted by the objective, that a conventional policy needs to take over.
const FALLBACK_MIN_GAIN: f64 = 0.003;

/// The lead that `learned` needs to end a fallback.
const RETURN_MIN_GAIN: f64 = 0.001;

/// The fallback decision for one tenant whose policy is `learned`.
#[derive(Default)]
pub(crate) struct Guard {
    fallback: Option<PolicyKind>,
    objective: Objective,
    /// For each policy, two comparisons with the active policy that began at different times.
    comparisons: Vec<[Comparison; 2]>,
    blocks: u64,
}

impl Guard {
    /// Returns the conventional policy that should evict instead of `learned`, if there is one.
    pub(crate) fn fallback(&self) -> Option<PolicyKind> {
        self.fallback
    }

    /// Adds a block of reads with the hits of each policy, always in the same order.
    pub(crate) fn add(&mut self, objective: Objective, reads: Reads, hits: &[(PolicyKind, Reads)]) {
        if std::mem::replace(&mut self.objective, objective) != objective {
            self.comparisons.clear();
        }
        let active = self.fallback.unwrap_or(PolicyKind::Learned);
        let Some(&(_, own)) = hits.iter().find(|(kind, _)| *kind == active) else { return };
        self.comparisons.resize(hits.len(), [Comparison::new(ALPHA), Comparison::new(ALPHA)]);
        self.blocks += 1;
        let mut best: Option<(PolicyKind, f64)> = None;
        for (&(kind, hits), comparisons) in hits.iter().zip(&mut self.comparisons) {
            let min_gain = if kind == PolicyKind::Learned { RETURN_MIN_GAIN } else { FALLBACK_MIN_GAIN };
            for comparison in comparisons.iter_mut() {
                comparison.add(reads.scale(own, objective), own.weight(objective), hits.weight(objective));
                let gain = comparison.difference().map_or(0.0, |difference| difference.mean);
                if comparison.verdict(min_gain) == Verdict::Better && best.is_none_or(|(_, most)| gain > most)
                {
                    best = Some((kind, gain));
                }
            }
            if self.blocks.is_multiple_of(RESTART_BLOCKS) {
                comparisons.swap(0, 1);
                comparisons[1] = Comparison::new(ALPHA);
            }
        }
        if let Some((kind, _)) = best {
            *self = Guard {
                fallback: (kind != PolicyKind::Learned).then_some(kind),
                objective,
                ..Guard::default()
            };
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
