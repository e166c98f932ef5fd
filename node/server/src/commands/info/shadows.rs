//! The `shadows` section of INFO: the hit ratios that other eviction policies would have achieved, as estimated by
//! shadow caches.

use super::{Fields, Request};

/// Writes the section, which is empty if the client's tenant has no shadow caches.
pub(super) fn write(request: &Request<'_>, fields: &mut Fields) {
    let memory = &request.server.context.engine.memory;
    let Some(report) = memory.shadow_report(request.session.tenant()) else { return };
    fields.put("shadow_share_of_keys", format_args!("{:.5}", report.share));
    fields.put("shadow_stand_in", report.fallback.map_or("none", |kind| kind.name()));
    fields.put("shadow_entries", report.entries);
    for (score, hit_ratio) in &report.scores {
        let gain = hit_ratio - report.hit_ratio;
        let recent_gain = score.recent_gain;
        let requests = score.requests;
        fields.put(
            &format!("shadow_{}", score.kind.name()),
            format_args!(
                "hit_ratio={hit_ratio:.4},gain={gain:.4},recent_gain={recent_gain:.4},requests={requests}"
            ),
        );
    }
    fields.put("drifts", report.drift.1);
}
