//! Statistics on the memory tiers (device and host) and on local consumers. INFO and the metrics page both use them.

use crate::{Server, server::LOOKUP_SOURCES};
use std::sync::atomic::Ordering::Relaxed;

/// One metric with at most one label, and its current samples.
pub struct MetricFamily {
    /// The metric's name, without the `predis_` prefix.
    pub name: &'static str,
    /// The name of the label, or an empty string if the metric has none.
    pub label: &'static str,
    /// The samples, as pairs of label value and metric value.
    pub samples: Vec<(&'static str, f64)>,
}

fn unlabeled(name: &'static str, value: u64) -> MetricFamily {
    MetricFamily { name, label: "", samples: vec![("", value as f64)] }
}

fn by_tier(name: &'static str, device: u64, host: u64) -> MetricFamily {
    MetricFamily { name, label: "tier", samples: vec![("device", device as f64), ("host", host as f64)] }
}

/// Returns all tier and consumer metrics except the histograms. Tier metrics are omitted if the node has no device.
pub fn families(server: &Server) -> Vec<MetricFamily> {
    let engine = &server.context.engine;
    let samples = LOOKUP_SOURCES
        .into_iter()
        .zip(server.looked_up.iter().map(|keys| keys.load(Relaxed) as f64))
        .collect();
    let mut families = vec![
        unlabeled("ring_bytes", server.context.rings.used_bytes()),
        MetricFamily { name: "lookup_keys_total", label: "source", samples },
    ];
    let Some(device) = engine.partitions.device() else { return families };
    let counts = device.counts();
    // Shards count both tiers together, so the host's share is the total minus the device's share.
    let mut counters = predis_shard::Counters::default();
    engine.memory.counters().into_iter().for_each(|(_, of_partition)| counters += of_partition);
    let mut total_bytes = 0;
    for tenant in engine.memory.tenants() {
        total_bytes +=
            engine.memory.budget(tenant).map_or(0, |budget| budget.used_bytes + budget.replica_bytes);
    }
    let promotions = engine.tiers.promotions.load(Relaxed);
    let demotions = engine.tiers.demotions.load(Relaxed);
    families.extend([
        by_tier("tier_bytes", counts.value_bytes, total_bytes.saturating_sub(counts.value_bytes)),
        by_tier("tier_hits_total", counters.device_hits, counters.hits - counters.device_hits),
        by_tier("tier_arrivals_total", promotions, demotions),
        unlabeled("device_keys", counts.keys),
        unlabeled("device_unlisted_keys", counts.unlisted_keys),
        unlabeled("device_used_bytes", counts.used_bytes),
        unlabeled("device_capacity_bytes", device.about().layout.arena_bytes),
        unlabeled("device_moves_total", counts.moves),
    ]);
    if let Some(usage) = counts.usage {
        let samples = vec![("", f64::from(usage.utilization_percent) / 100.0)];
        families.extend([
            MetricFamily { name: "gpu_utilization_ratio", label: "", samples },
            unlabeled("gpu_used_bytes", usage.used_bytes),
            unlabeled("gpu_capacity_bytes", usage.total_bytes),
        ]);
    }
    families
}
