//! Statistics on the memory tiers (device and host) and on local consumers. INFO and the metrics page both use them.

use crate::{Server, server::LOOKUP_SOURCES};
use std::sync::atomic::Ordering::Relaxed;

/// One metric with at most one label, and its current samples.
pub struct MetricFamily {
    /// The metric's name, without the `predis_` prefix.
    pub name: &'static str,
    /// The metric's help text.
    pub help: &'static str,
    /// The name of the label, or an empty string if the metric has none.
    pub label: &'static str,
    /// The samples, as pairs of label value and metric value.
    pub samples: Vec<(&'static str, f64)>,
}

fn unlabeled(name: &'static str, help: &'static str, value: u64) -> MetricFamily {
    MetricFamily { name, help, label: "", samples: vec![("", value as f64)] }
}

fn by_tier(name: &'static str, help: &'static str, device: u64, host: u64) -> MetricFamily {
    MetricFamily {
        name,
        help,
        label: "tier",
        samples: vec![("device", device as f64), ("host", host as f64)],
    }
}

/// Returns all tier and consumer metrics except the histograms. Tier metrics are omitted if the node has no device.
pub fn families(server: &Server) -> Vec<MetricFamily> {
    let engine = &server.context.engine;
    let samples = LOOKUP_SOURCES
        .into_iter()
        .zip(server.looked_up.iter().map(|keys| keys.load(Relaxed) as f64))
        .collect();
    let mut families = vec![
        unlabeled(
            "ring_bytes",
            "Bytes allocated to the shared-memory rings of local consumers.",
            server.context.rings.used_bytes(),
        ),
        MetricFamily {
            name: "lookup_keys_total",
            help: "Keys requested in lookups, by the source that served them.",
            label: "source",
            samples,
        },
    ];
    let Some(device) = engine.partitions.device() else { return families };
    let counts = device.counts();
    // Shards count both tiers together, so the host's share is the total minus the device's share.
    let mut counters = predis_shard::Counters::default();
    let mut total_bytes = 0;
    for tenant in engine.memory.tenants() {
        counters += engine.memory.stats(tenant).counters;
        total_bytes +=
            engine.memory.budget(tenant).map_or(0, |budget| budget.used_bytes + budget.replica_bytes);
    }
    let promotions = engine.tiers.promotions.load(Relaxed);
    let demotions = engine.tiers.demotions.load(Relaxed);
    families.extend([
        by_tier(
            "tier_bytes",
            "Bytes of the memory budget used by keys in each tier, including replicas.",
            counts.value_bytes,
            total_bytes.saturating_sub(counts.value_bytes),
        ),
        by_tier(
            "tier_hits_total",
            "Cache hits, by the tier that stored the value.",
            counters.device_hits,
            counters.hits - counters.device_hits,
        ),
        by_tier(
            "tier_arrivals_total",
            "Strings promoted to the device tier or demoted to the host tier.",
            promotions,
            demotions,
        ),
        unlabeled("device_keys", "Strings stored on the device.", counts.keys),
        unlabeled(
            "device_unlisted_keys",
            "Device strings that lookups must reach through the host, because the table is full.",
            counts.unlisted_keys,
        ),
        unlabeled(
            "device_used_bytes",
            "Bytes of device memory used by the slots that hold strings.",
            counts.used_bytes,
        ),
        unlabeled(
            "device_capacity_bytes",
            "Total bytes of device memory reserved for slots.",
            device.about().layout.arena_bytes,
        ),
        unlabeled("device_moves_total", "Strings moved within device memory to free pages.", counts.moves),
    ]);
    if let Some(usage) = counts.usage {
        let samples = vec![("", f64::from(usage.utilization_percent) / 100.0)];
        families.extend([
            MetricFamily {
                name: "gpu_utilization_ratio",
                help: "GPU utilization by all processes, from 0 to 1.",
                label: "",
                samples,
            },
            unlabeled("gpu_used_bytes", "Bytes of GPU memory allocated by all processes.", usage.used_bytes),
            unlabeled("gpu_capacity_bytes", "Total bytes of GPU memory.", usage.total_bytes),
        ]);
    }
    families
}
