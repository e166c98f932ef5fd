//! Never worse for long: compares the policy that runs with all others in the shadows, and names the one that should run.
//!
//! A change costs a cache what it knew of its keys, so the other one must be better beyond doubt. Does not know caches.

use predis_policy::PolicyKind;

use crate::comparison::{Comparison, Verdict};

/// After so many blocks the older of two comparisons begins anew, so that what was long ago does not count.
const ROUND: u64 = 120;

/// How often a comparison may be wrong.
const ALPHA: f64 = 0.01;

/// By how much a plain policy must be better to take over, and `learned` to come back.
const TAKES_OVER: f64 = 0.003;
const COMES_BACK: f64 = 0.001;

/// Watches over a tenant whose policy is `learned`.
#[derive(Default)]
pub(crate) struct Guard {
    stand_in: Option<PolicyKind>,
    /// Each policy beside the one that runs, begun at two times.
    rounds: Vec<[Comparison; 2]>,
    blocks: u64,
}

impl Guard {
    /// The plain policy that should run in place of `learned`, if one should.
    pub(crate) fn stand_in(&self) -> Option<PolicyKind> {
        self.stand_in
    }

    /// Adds a block of reads with the hits of each policy, always in the same order.
    pub(crate) fn add(&mut self, reads: u64, hits: &[(PolicyKind, u64)]) {
        let runs = self.stand_in.unwrap_or(PolicyKind::Learned);
        let Some(&(_, own)) = hits.iter().find(|(kind, _)| *kind == runs) else { return };
        self.rounds.resize(hits.len(), [Comparison::new(ALPHA), Comparison::new(ALPHA)]);
        self.blocks += 1;
        let mut best: Option<(PolicyKind, f64)> = None;
        for (&(kind, hits), rounds) in hits.iter().zip(&mut self.rounds) {
            let least = if kind == PolicyKind::Learned { COMES_BACK } else { TAKES_OVER };
            for round in rounds.iter_mut() {
                round.add(reads, own, hits);
                let gain = round.difference().map_or(0.0, |difference| difference.mean);
                if round.verdict(least) == Verdict::Better && best.is_none_or(|(_, most)| gain > most) {
                    best = Some((kind, gain));
                }
            }
            if self.blocks.is_multiple_of(ROUND) {
                rounds.swap(0, 1);
                rounds[1] = Comparison::new(ALPHA);
            }
        }
        if let Some((kind, _)) = best {
            *self = Guard { stand_in: (kind != PolicyKind::Learned).then_some(kind), ..Guard::default() };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use PolicyKind::{Learned, Lru, S3fifo};
    use predis_types::{Rng, SplitMix64};

    #[test]
    fn the_best_plain_policy_runs_while_learning_does_not_pay() {
        let (mut guard, mut rng) = (Guard::default(), SplitMix64::new(1));
        let mut after = |blocks: u32, [lru, s3fifo, learned]: [u64; 3]| {
            for _ in 0..blocks {
                let hits = [(Lru, lru), (S3fifo, s3fifo), (Learned, learned)];
                guard.add(500, &hits.map(|(kind, hits)| (kind, hits + rng.below(9))));
            }
            guard.stand_in()
        };
        assert_eq!(after(20_000, [200, 250, 250]), None, "an equal does not take over");
        assert_eq!(after(240, [270, 260, 250]), Some(Lru));
        assert_eq!(after(240, [250, 270, 250]), Some(S3fifo));
        assert_eq!(after(240, [250, 270, 280]), None);
    }
}
