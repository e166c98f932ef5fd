//! The metrics of the host and device (GPU) memory tiers, the device's queue, and batch clients on the node's Unix socket.

use super::{
    catalog::{self, Metric},
    page::Page,
};
use predis_cluster::NodeState;
use predis_server::{
    Server,
    stats::tiers::{MetricFamily, families},
};

/// The families whose values come from [`families`], which INFO uses too.
const TIER_METRICS: &[Metric] = &[
    catalog::RING_BYTES,
    catalog::LOOKUP_KEYS_TOTAL,
    catalog::TIER_BYTES,
    catalog::TIER_HITS_TOTAL,
    catalog::TIER_ARRIVALS_TOTAL,
    catalog::DEVICE_KEYS,
    catalog::DEVICE_UNLISTED_KEYS,
    catalog::DEVICE_USED_BYTES,
    catalog::DEVICE_CAPACITY_BYTES,
    catalog::DEVICE_MOVES_TOTAL,
    catalog::GPU_UTILIZATION_RATIO,
    catalog::GPU_USED_BYTES,
    catalog::GPU_CAPACITY_BYTES,
];

pub(super) fn write(page: &mut Page, serving: &NodeState, server: &Server) {
    for MetricFamily { name, label, samples } in families(server) {
        let metric = TIER_METRICS.iter().find(|metric| metric.name.strip_prefix("predis_") == Some(name));
        debug_assert!(metric.is_some(), "predis_{name} is missing from TIER_METRICS");
        let Some(metric) = metric else { continue };
        let labels = |value| Vec::from_iter((!label.is_empty()).then_some((label, value)));
        let samples: Vec<_> = samples.into_iter().map(|(value, number)| (labels(value), number)).collect();
        page.family(metric, &samples);
    }
    let Some(counts) = serving.engine.partitions.device().map(|device| device.counts()) else { return };
    for (metric, histogram, per_unit) in [
        (&catalog::DEVICE_BATCH_SIZE, counts.batch_size, 1.0),
        (&catalog::DEVICE_QUEUE_SECONDS, counts.queue_us, 1e6),
    ] {
        page.header(metric);
        let buckets =
            histogram.buckets().map(|(bound, count)| (bound.map(|bound| bound as f64 / per_unit), count));
        page.series(metric, &[], buckets, histogram.sum as f64 / per_unit);
    }
}
