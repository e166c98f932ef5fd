//! The shadow cache of a replaced model, which keeps running for a while after a promotion.
//!
//! The promoted model's shadow cache sees the same reads, so the trainer can tell whether the promotion costs hits.

use crate::miniature::Miniature;

/// How long a node simulates the replaced model. It is longer than the trainer's probation, which begins a little later.
pub const PROBATION_SHADOW_MS: u64 = 20 * 60_000;

/// The results of the promoted and the replaced model on the same reads, since the promotion.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProbationScore {
    /// The sampled reads.
    pub reads: u64,
    /// The hits with the promoted model.
    pub hits: u64,
    /// The hits with the model that it replaced.
    pub previous_hits: u64,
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

    pub(super) fn count_read(&mut self, is_hit: bool, is_previous_hit: bool) {
        self.score.reads += 1;
        self.score.hits += u64::from(is_hit);
        self.score.previous_hits += u64::from(is_previous_hit);
    }
}
