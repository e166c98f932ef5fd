//! Derives the series of the Learning page from two snapshots.

use super::readings::{self, DriftScores, NodeReading, TenantReading, keep_highest};
use crate::{
    measure::REDIS_LFU,
    series::{Metric, Signals},
    snapshot::Snapshot,
};
use std::{cmp::Reverse, collections::BTreeMap};

/// The maximum number of tenants that get series. A node has shadow caches for as many, but nodes may choose others.
const MAX_TENANTS: usize = 16;

/// The subject under which the real cache is recorded beside the shadow policies. It covers the same nodes and polls
/// as they do, so the difference between their means is the true gain.
pub(super) const ACTUAL: &str = "actual";

/// Adds `TenantShadowHitRatio`, `TenantGainOverRedisLfu` and `DriftScore` for the tenants that have shadow caches.
pub(crate) fn measure(before: &Snapshot, now: &Snapshot, signals: &mut Signals) {
    let earlier = readings::read(before);
    let readings = readings::read(now);
    let has_shadows = |nodes: &TenantReading| nodes.values().any(|node| !node.shadows.is_empty());
    let mut tenants: Vec<_> = readings.iter().filter(|(_, nodes)| has_shadows(nodes)).collect();
    tenants.sort_by_key(|(_, nodes)| {
        Reverse(nodes.values().map(|node| (node.hits + node.misses) as u64).sum::<u64>())
    });

    for (tenant, nodes) in tenants.into_iter().take(MAX_TENANTS) {
        let mut total = Lookups::default();
        let mut scores = DriftScores::new();
        for (id, node) in nodes {
            keep_highest(&mut scores, &node.scores);
            let Some(previous) = earlier.get(tenant).and_then(|nodes| nodes.get(id)) else { continue };
            // The scores fall back within seconds of a detection, so a poll would often miss the peak.
            if previous.drifts.is_some() && node.drifts > previous.drifts {
                keep_highest(&mut scores, &node.detected_scores);
            }
            if let Some(lookups) = Lookups::between(previous, node) {
                total.add(lookups);
            }
        }
        if let Some((actual, lfu)) = total.hits.get(ACTUAL).zip(total.hits.get(REDIS_LFU)) {
            signals.set_weighted(
                Metric::TenantGainOverRedisLfu.of(tenant),
                (actual - lfu) / total.count,
                total.count,
            );
        }
        for (policy, hits) in total.hits {
            let id = Metric::TenantShadowHitRatio.of(format!("{tenant}/{policy}"));
            signals.set_weighted(id, (hits / total.count).clamp(0.0, 1.0), total.count);
        }
        for (test, score) in scores {
            signals.set(Metric::DriftScore.of(format!("{tenant}/{}", test.name())), score);
        }
    }
}

/// The lookups of one poll, and how many of them would have hit under each policy.
#[derive(Default)]
struct Lookups<'r> {
    count: f64,
    hits: BTreeMap<&'r str, f64>,
}

impl<'r> Lookups<'r> {
    /// Returns `None` if a counter was reset, or if the shadow caches counted nothing, as while they warm up.
    fn between(before: &NodeReading, now: &'r NodeReading) -> Option<Lookups<'r>> {
        let hits = now.hits - before.hits;
        let misses = now.misses - before.misses;
        if hits < 0.0 || misses < 0.0 || hits + misses == 0.0 || now.shadows.is_empty() {
            return None;
        }
        let mut lookups = Lookups { count: hits + misses, hits: BTreeMap::from([(ACTUAL, hits)]) };
        for (policy, shadow) in &now.shadows {
            let earlier =
                before.shadows.get(policy).filter(|earlier| earlier.sampled_reads < shadow.sampled_reads)?;
            lookups.hits.insert(policy, hits + shadow.extra_hits? - earlier.extra_hits?);
        }
        // This simulation warms up for longer than the shadow caches, and counts nothing until then.
        let baseline_hits = now.baseline_hits - before.baseline_hits;
        if let Some((earlier, later)) =
            before.redis_lfu_hits.zip(now.redis_lfu_hits).filter(|_| baseline_hits > 0.0)
        {
            lookups.hits.insert(REDIS_LFU, hits + later - earlier - baseline_hits);
        }
        Some(lookups)
    }

    /// Adds another node's lookups. While a change of policy spreads, only policies that all nodes have remain.
    fn add(&mut self, other: Lookups<'r>) {
        if self.count == 0.0 {
            *self = other;
            return;
        }
        self.count += other.count;
        self.hits.retain(|policy, hits| other.hits.get(policy).inspect(|more| *hits += **more).is_some());
    }
}
