//! The shadow cache of a replaced model, which keeps running for a while after a promotion.
//!
//! The promoted model's shadow cache sees the same reads, so the trainer can tell whether the promotion does harm.

use crate::comparison::Reads;
use crate::miniature::Miniature;
use crate::protected::ProtectedReads;

/// How long a node simulates the replaced model. It is longer than the trainer's probation, which begins a little later.
pub const PROBATION_SHADOW_MS: u64 = 20 * 60_000;

/// The results of the promoted and the replaced model on the same reads, since the promotion.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProbationScore {
    /// The sampled reads.
    pub reads: Reads,
    /// The hits with the promoted model.
    pub hits: Reads,
    /// The hits with the model that it replaced.
    pub previous_hits: Reads,
    /// The promoted model's reads of protected keys, beside those of LRU.
    pub protected: ProtectedReads,
    /// The reads that hit with only one of the two models, and the sum of the squares of their miss costs in microseconds.
    differing_reads: u64,
    squared_costs: f64,
}

impl ProbationScore {
    /// Returns the root mean square of the costs on which the models differ. It bounds what chance can do to their difference.
    pub fn rms_cost_us(&self) -> f64 {
        (self.squared_costs / self.differing_reads.max(1) as f64).sqrt()
    }
}

pub(super) struct Probation {
    /// The control of the experiment that led to the promotion.
    pub(super) previous: Miniature,
    pub(super) score: ProbationScore,
    ends_at_ms: u64,
}

impl Probation {
    pub(super) fn new(previous: Miniature, now_ms: u64) -> Probation {
        let ends_at_ms = now_ms.saturating_add(PROBATION_SHADOW_MS);
        Probation { previous, score: ProbationScore::default(), ends_at_ms }
    }

    pub(super) fn has_ended(&self, now_ms: u64) -> bool {
        now_ms >= self.ends_at_ms
    }

    pub(super) fn count_read(&mut self, is_hit: bool, is_previous_hit: bool, cost_us: u64) {
        self.score.reads.add(cost_us);
        if is_hit != is_previous_hit {
            self.score.differing_reads += 1;
            self.score.squared_costs += (cost_us as f64).powi(2);
        }
        if is_hit {
            self.score.hits.add(cost_us);
        }
        if is_previous_hit {
            self.score.previous_hits.add(cost_us);
        }
    }
}
