//! Estimates what `learned` would save a tenant that has one of Redis's policies.
//!
//! A shadow cache with `learned` is compared with that of the tenant's policy, so the errors of sampling affect both alike. If miss
//! costs differ, it weighs keys by them, as the model that a trainer promotes would. It has no influence on eviction.

use predis_policy::{Model, PolicyKind, Settings};

use crate::comparison::{Comparison, Objective, Reads, Verdict};
use crate::miniature::Miniature;

/// The probability that a verdict is wrong.
const ALPHA: f64 = 0.05;

/// The number of reads in a block.
const BLOCK_READS: u64 = 200;

/// The smallest gain that counts as one, as a difference of (weighted) hit ratios. It is the trainer's default.
const MIN_GAIN: f64 = 0.001;

/// How `learned` compares with the tenant's policy.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Estimate {
    /// The cache has not been full for long enough.
    Collecting,
    /// The difference so far could be chance.
    Unclear,
    /// `learned` is better.
    Gain(Savings),
    /// It is not better by a tenth of a point.
    NoGain(Savings),
    /// It is worse.
    Loss(Savings),
}

impl Estimate {
    /// Returns the name that INFO and the metrics use.
    pub fn name(self) -> &'static str {
        match self {
            Estimate::Collecting => "collecting",
            Estimate::Unclear => "unclear",
            Estimate::Gain(_) => "gain",
            Estimate::NoGain(_) => "no_gain",
            Estimate::Loss(_) => "loss",
        }
    }

    /// Returns the figures, once there is evidence for a verdict.
    pub fn savings(self) -> Option<Savings> {
        match self {
            Estimate::Collecting | Estimate::Unclear => None,
            Estimate::Gain(savings) | Estimate::NoGain(savings) | Estimate::Loss(savings) => Some(savings),
        }
    }
}

/// What `learned` would have saved. A negative figure is a loss.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Savings {
    /// What the verdict rests on.
    pub objective: Objective,
    /// The number of sampled reads that were compared.
    pub reads: u64,
    /// Its hit ratio minus that of the tenant's policy.
    pub hit_ratio: f64,
    /// The share of the misses that it would have avoided.
    pub misses: f64,
    /// The share of the origin time that it would have saved, if miss costs were measured.
    pub origin_time: Option<f64>,
}

/// Some reads, and the hits of both caches on them.
#[derive(Clone, Copy, Default)]
struct Counts {
    reads: Reads,
    own_hits: Reads,
    learned_hits: Reads,
}

impl Counts {
    fn add(&mut self, is_own_hit: bool, is_learned_hit: bool, cost_us: u64) {
        self.reads.add(cost_us);
        if is_own_hit {
            self.own_hits.add(cost_us);
        }
        if is_learned_hit {
            self.learned_hits.add(cost_us);
        }
    }

    /// Returns the share of what the tenant's policy has missed that `learned` would have saved, unless nothing was missed.
    fn saved_share(&self, objective: Objective) -> Option<f64> {
        let [all, own, learned] =
            [self.reads, self.own_hits, self.learned_hits].map(|reads| reads.weight(objective) as f64);
        (all > own).then(|| (learned - own) / (all - own))
    }
}

pub(super) struct Estimator {
    pub(super) cache: Miniature,
    objective: Objective,
    /// The reads since the caches began to make different decisions.
    warm_up_reads: u64,
    block: Counts,
    total: Counts,
    comparison: Comparison,
}

impl Estimator {
    /// Returns an estimator if `policy` is one of Redis's that shadow caches simulate.
    pub(super) fn beside(policy: PolicyKind, budget: u64) -> Option<Estimator> {
        if !matches!(policy, PolicyKind::Lru | PolicyKind::AllkeysLfu | PolicyKind::Random) {
            return None;
        }
        let cache = Miniature::new(PolicyKind::Learned, budget);
        cache.pool().reset_to_model(Model::start_weighted(Settings::PROPORTIONAL_COST_PERCENT), false);
        cache.pool().ignore_costs(true);
        Some(Estimator {
            cache,
            objective: Objective::Hits,
            warm_up_reads: 0,
            block: Counts::default(),
            total: Counts::default(),
            comparison: Comparison::new(ALPHA),
        })
    }

    /// Makes the cache optimize `objective`. A change discards the counts, because hits and times cannot be added up.
    pub(super) fn set_objective(&mut self, objective: Objective) {
        self.cache.pool().ignore_costs(objective == Objective::Hits);
        if std::mem::replace(&mut self.objective, objective) != objective {
            self.restart();
        }
    }

    /// Discards the counts, and warms up again.
    pub(super) fn restart(&mut self) {
        self.warm_up_reads = 0;
        self.block = Counts::default();
        self.total = Counts::default();
        self.comparison = Comparison::new(ALPHA);
    }

    /// Counts a read of full caches, unless it is among the first `warm_up_reads`.
    pub(super) fn count(&mut self, is_own_hit: bool, is_learned_hit: bool, cost_us: u64, warm_up_reads: u64) {
        if self.total.reads.count == 0 && self.warm_up_reads < warm_up_reads {
            self.warm_up_reads += 1;
            return;
        }
        self.total.add(is_own_hit, is_learned_hit, cost_us);
        self.block.add(is_own_hit, is_learned_hit, cost_us);
        if self.block.reads.count == BLOCK_READS {
            let Counts { reads, own_hits, learned_hits } = std::mem::take(&mut self.block);
            let objective = self.objective;
            self.comparison.add(
                reads.scale(own_hits, objective),
                own_hits.weight(objective),
                learned_hits.weight(objective),
            );
        }
    }

    pub(super) fn estimate(&self) -> Estimate {
        if self.comparison.difference().is_none() {
            return Estimate::Collecting;
        }
        let Counts { reads, own_hits, learned_hits } = self.total;
        let savings = Savings {
            objective: self.objective,
            reads: reads.count,
            hit_ratio: (learned_hits.count as f64 - own_hits.count as f64) / reads.count as f64,
            misses: self.total.saved_share(Objective::Hits).unwrap_or_default(),
            origin_time: self.total.saved_share(Objective::OriginTime),
        };
        match self.comparison.verdict(MIN_GAIN) {
            Verdict::Open => Estimate::Unclear,
            Verdict::Better => Estimate::Gain(savings),
            Verdict::Alike => Estimate::NoGain(savings),
            Verdict::Worse => Estimate::Loss(savings),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the estimate after `blocks` blocks, in each of which the tenant's policy hits half of the reads.
    fn estimate_after(blocks: u64, learned_hits: impl Fn(u64) -> u64) -> Estimate {
        let mut estimator = Estimator::beside(PolicyKind::Lru, 10).unwrap();
        for block in 0..blocks {
            for read in 0..BLOCK_READS {
                estimator.count(read < 100, read < learned_hits(block), 0, 0);
            }
        }
        estimator.estimate()
    }

    #[test]
    fn there_are_no_figures_without_evidence() {
        assert_eq!(estimate_after(29, |_| 150), Estimate::Collecting);
        assert_eq!(estimate_after(40, |block| 81 + 40 * (block % 2)), Estimate::Unclear);
    }

    #[test]
    fn a_loss_and_a_tie_are_reported_as_such() {
        let savings = |hit_ratio, misses| Savings {
            objective: Objective::Hits,
            reads: 8_000,
            hit_ratio,
            misses,
            origin_time: None,
        };
        assert_eq!(estimate_after(40, |_| 120), Estimate::Gain(savings(0.1, 0.2)));
        assert_eq!(estimate_after(40, |_| 100), Estimate::NoGain(savings(0.0, 0.0)));
        assert_eq!(estimate_after(40, |_| 90), Estimate::Loss(savings(-0.05, -0.1)));
    }
}
