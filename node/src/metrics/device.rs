//! The tiers, the device's queue, and local consumers.

use super::page::Page;
use crate::state::NodeState;
use predis_server::{
    Server,
    tiers::{Family, families},
};

pub(super) fn write(page: &mut Page, serving: &NodeState, front: &Server) {
    for Family { name, help, label, samples } in families(front) {
        let labels = |value| Vec::from_iter((!label.is_empty()).then_some((label, value)));
        let samples: Vec<_> = samples.into_iter().map(|(value, number)| (labels(value), number)).collect();
        let name = format!("predis_{name}");
        if name.ends_with("_total") {
            page.counter(&name, help, &samples)
        } else {
            page.gauge(&name, help, &samples)
        }
    }
    let Some(counts) = serving.engine.partitions.device().map(|device| device.counts()) else { return };
    for (name, help, histogram, per_unit) in [
        ("predis_device_batch_size", "Operations of each batch.", counts.batch_size, 1.0),
        ("predis_device_queue_seconds", "How long a batch waited for the device.", counts.queue_us, 1e6),
    ] {
        page.histogram(name, help);
        let buckets =
            histogram.buckets().map(|(bound, count)| (bound.map(|bound| bound as f64 / per_unit), count));
        page.series(name, &[], buckets, histogram.sum as f64 / per_unit);
    }
}
