//! The learning metrics of a snapshot, by tenant and node.

use super::estimate::Estimate;
use crate::{
    measure::{EXPERIMENT_ARMS, REDIS_LFU},
    snapshot::Snapshot,
};
use predis_client::Sample;
use predis_model::drift::Thresholds;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A drift test that has a score.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum DriftTest {
    Ages,
    Sizes,
    Stability,
    Predictions,
    Loss,
    Costs,
}

impl DriftTest {
    pub(super) const ALL: [DriftTest; 6] = [
        DriftTest::Ages,
        DriftTest::Sizes,
        DriftTest::Stability,
        DriftTest::Predictions,
        DriftTest::Loss,
        DriftTest::Costs,
    ];

    /// Returns the name in metrics and series.
    pub(super) fn name(self) -> &'static str {
        match self {
            DriftTest::Ages => "ages",
            DriftTest::Sizes => "sizes",
            DriftTest::Stability => "stability",
            DriftTest::Predictions => "predictions",
            DriftTest::Loss => "loss",
            DriftTest::Costs => "costs",
        }
    }

    /// Says what a score above the threshold means.
    pub(super) fn finding(self) -> &'static str {
        match self {
            DriftTest::Ages => "keys are reused after other intervals",
            DriftTest::Sizes => "value sizes changed",
            DriftTest::Stability => "the mix of hot and cold keys changed",
            DriftTest::Predictions => "the policy's predictions moved",
            DriftTest::Loss => "the hit ratio fell",
            DriftTest::Costs => "miss costs changed",
        }
    }

    pub(super) fn threshold(self, thresholds: &Thresholds) -> f64 {
        match self {
            DriftTest::Ages | DriftTest::Sizes => thresholds.distance,
            DriftTest::Stability => thresholds.stability,
            DriftTest::Predictions => thresholds.predictions,
            DriftTest::Loss => thresholds.loss,
            DriftTest::Costs => thresholds.costs,
        }
    }
}

pub(super) type DriftScores = BTreeMap<DriftTest, f64>;

/// Raises each score in `highest` to that in `scores`.
pub(super) fn keep_highest(highest: &mut DriftScores, scores: &DriftScores) {
    for (&test, &score) in scores {
        highest.entry(test).and_modify(|known| *known = known.max(score)).or_insert(score);
    }
}

/// The counters of one shadow cache.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Shadow {
    pub(super) sampled_reads: f64,
    /// How many more hits than the real cache the policy would have had. An older release does not report it.
    pub(super) extra_hits: Option<f64>,
}

/// What one node reports about one tenant.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeReading {
    pub(super) name: String,
    pub(super) hits: f64,
    pub(super) misses: f64,
    pub(super) evictions: f64,
    /// The shadow caches by policy. Empty if the node has none for the tenant.
    pub(super) shadows: BTreeMap<String, Shadow>,
    /// The hits of the real cache and of Redis's LFU, in the simulation that the Savings page uses too.
    pub(super) baseline_hits: f64,
    pub(super) redis_lfu_hits: Option<f64>,
    /// True if models and policies are compared by origin time.
    pub(super) optimizes_origin_time: bool,
    /// The number of times that drift was detected. `None` without shadow caches.
    pub(super) drifts: Option<f64>,
    /// Empty until the first window has been scored.
    pub(super) scores: DriftScores,
    /// The scores with which drift was last detected.
    pub(super) detected_scores: DriftScores,
    pub(super) is_in_fallback: bool,
    /// The policy that evicts now. Only reported if the tenant's policy is `learned`.
    pub(super) active_policy: Option<String>,
    /// What `learned` would save. Only reported under Redis's policies.
    pub(super) estimate: Option<Estimate>,
}

/// What the nodes report about one tenant, by the node's id.
pub(super) type TenantReading = BTreeMap<u64, NodeReading>;

/// What the nodes report, by the tenant's name.
pub(super) type Readings = BTreeMap<String, TenantReading>;

pub(super) fn read(snapshot: &Snapshot) -> Readings {
    let mut readings = Readings::new();
    for node in &snapshot.status.nodes {
        let Some(metrics) = snapshot.metrics.get(&node.id) else { continue };
        let mut by_tenant: BTreeMap<&str, NodeReading> = BTreeMap::new();
        for sample in metrics.0.iter().filter(|sample| !sample.label("tenant").is_empty()) {
            by_tenant.entry(sample.label("tenant")).or_default().add(sample);
        }
        for (tenant, mut reading) in by_tenant {
            reading.name.clone_from(&node.name);
            reading.shadows.retain(|policy, _| !EXPERIMENT_ARMS.contains(&policy.as_str()));
            // A node reports zeros before its first window. Real windows never agree that exactly.
            if reading.scores.values().all(|score| *score == 0.0) {
                reading.scores.clear();
            }
            readings.entry(tenant.to_owned()).or_default().insert(node.id, reading);
        }
    }
    readings
}

impl NodeReading {
    fn add(&mut self, sample: &Sample) {
        let value = sample.value;
        let policy = || sample.label("policy").to_owned();
        let score = || {
            DriftTest::ALL
                .into_iter()
                .find(|test| test.name() == sample.label("test"))
                .map(|test| (test, value))
        };
        match sample.name.as_str() {
            "predis_keyspace_hits_total" => self.hits = value,
            "predis_keyspace_misses_total" => self.misses = value,
            "predis_evicted_keys_total" => self.evictions = value,
            "predis_shadow_requests_total" => self.shadows.entry(policy()).or_default().sampled_reads = value,
            "predis_shadow_extra_hits" => self.shadows.entry(policy()).or_default().extra_hits = Some(value),
            "predis_shadow_baseline_hits_total" => match sample.label("policy") {
                "actual" => self.baseline_hits = value,
                REDIS_LFU => self.redis_lfu_hits = Some(value),
                _ => {}
            },
            "predis_optimizes_origin_time" => self.optimizes_origin_time = value > 0.0,
            "predis_drifts_total" => self.drifts = Some(value),
            "predis_drift_score" => self.scores.extend(score()),
            "predis_drift_detected_score" => self.detected_scores.extend(score()),
            "predis_policy_stands_in" => self.is_in_fallback = value > 0.0,
            "predis_learned_estimate_reads" | "predis_learned_estimate_ratio" => {
                self.estimate.get_or_insert_default().add(sample);
            }
            "predis_active_policy" => self.active_policy = Some(policy()),
            _ => {}
        }
    }
}
