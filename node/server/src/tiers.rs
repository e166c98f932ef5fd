//! The tiers and local consumers in numbers, the same for INFO and for metrics.

use crate::{LOOKUP_SOURCES, Server};
use std::sync::atomic::Ordering::Relaxed;

/// One metric: its name behind `predis_`, its help, and its samples by the value of its one label, if it has one.
pub struct Family {
    pub name: &'static str,
    pub help: &'static str,
    pub label: &'static str,
    pub samples: Vec<(&'static str, f64)>,
}

fn plain(name: &'static str, help: &'static str, value: u64) -> Family {
    Family { name, help, label: "", samples: vec![("", value as f64)] }
}

fn by_tier(name: &'static str, help: &'static str, device: u64, host: u64) -> Family {
    Family { name, help, label: "tier", samples: vec![("device", device as f64), ("host", host as f64)] }
}

/// All but the histograms.
pub fn families(server: &Server) -> Vec<Family> {
    let engine = &server.context.engine;
    let samples = LOOKUP_SOURCES
        .into_iter()
        .zip(server.looked_up.iter().map(|keys| keys.load(Relaxed) as f64))
        .collect();
    let mut families = vec![
        plain("ring_bytes", "What the rings of local consumers take.", server.context.rings.used_bytes()),
        Family {
            name: "lookup_keys_total",
            help: "Keys of look-ups, by who answered.",
            label: "source",
            samples,
        },
    ];
    let Some(device) = engine.partitions.device() else { return families };
    let (counts, mut counters, mut bytes) = (device.counts(), predis_shard::Counters::default(), 0);
    for tenant in engine.memory.tenants() {
        counters += engine.memory.stats(tenant).counters;
        bytes += engine.memory.budget(tenant).map_or(0, |budget| budget.used_bytes + budget.replica_bytes);
    }
    let (promotions, demotions) =
        (engine.tiers.promotions.load(Relaxed), engine.tiers.demotions.load(Relaxed));
    families.extend([
        by_tier(
            "tier_bytes",
            "What keys take of the budget, copies included.",
            counts.value_bytes,
            bytes.saturating_sub(counts.value_bytes),
        ),
        by_tier(
            "tier_hits_total",
            "Hits, by where the value lay.",
            counters.device_hits,
            counters.hits - counters.device_hits,
        ),
        by_tier(
            "tier_arrivals_total",
            "Strings that were promoted or demoted to a tier.",
            promotions,
            demotions,
        ),
        plain("device_keys", "Strings on the device.", counts.keys),
        plain(
            "device_unlisted_keys",
            "Those that look-ups get through the host: the table is full.",
            counts.unlisted_keys,
        ),
        plain("device_used_bytes", "What their slots take.", counts.used_bytes),
        plain("device_capacity_bytes", "What slots may take.", device.about().layout.arena_bytes),
        plain("device_moves_total", "Strings that were moved within the device to free pages.", counts.moves),
    ]);
    if let Some(usage) = counts.usage {
        let samples = vec![("", f64::from(usage.utilization_percent) / 100.0)];
        families.extend([
            Family {
                name: "gpu_utilization_ratio",
                help: "How busy all processes keep the GPU.",
                label: "",
                samples,
            },
            plain("gpu_used_bytes", "The GPU's memory that all processes have allocated.", usage.used_bytes),
            plain("gpu_capacity_bytes", "The GPU's memory.", usage.total_bytes),
        ]);
    }
    families
}
