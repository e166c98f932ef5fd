//! The `device` section of INFO: the storage tiers, the GPU, and lookups by programs on the node's machine.

use super::{Fields, Request};
use crate::stats::tiers::families;

/// Writes the section. Most fields mirror a metric, and are named after the metric and its label.
pub(super) fn write(request: &Request<'_>, fields: &mut Fields) {
    let device = request.server.context.engine.partitions.device();
    fields.put("device", device.map_or("host", |device| &device.about().name));
    for family in families(request.server) {
        for (label, value) in family.samples {
            fields.put(
                format!("{}_{label}", family.name.trim_end_matches("_total")).trim_end_matches('_'),
                value,
            );
        }
    }
    if let Some(counts) = device.map(|device| device.counts()) {
        fields.put("device_batches", counts.batch_size.count());
        fields.put("device_mean_batch_size", format_args!("{:.1}", counts.batch_size.mean()));
        fields.put("device_mean_queue_usec", format_args!("{:.1}", counts.queue_us.mean()));
    }
}
