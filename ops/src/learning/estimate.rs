//! What the `learned` policy would save a tenant that has one of Redis's policies, as its nodes' shadow caches estimate it.

use predis_client::Sample;
use serde::Serialize;

/// One node's estimate. The figures are absent until there is evidence, and negative for a loss.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct Estimate {
    /// `collecting`, `unclear`, `gain`, `no_gain` or `loss`.
    verdict: String,
    /// The sampled reads behind the figures.
    pub(super) reads: u64,
    /// The difference in hit ratio.
    hit_ratio_gain: Option<f64>,
    /// The shares of the misses and of the origin time that it would have saved.
    misses_saved: Option<f64>,
    origin_time_saved: Option<f64>,
}

impl Estimate {
    /// Adds a sample of `predis_learned_estimate_reads` or `predis_learned_estimate_ratio`.
    pub(super) fn add(&mut self, sample: &Sample) {
        match sample.label("figure") {
            "" => {
                sample.label("verdict").clone_into(&mut self.verdict);
                self.reads = sample.value as u64;
            }
            "hit_ratio" => self.hit_ratio_gain = Some(sample.value),
            "misses" => self.misses_saved = Some(sample.value),
            "origin_time" => self.origin_time_saved = Some(sample.value),
            _ => {}
        }
    }
}
