//! INFO on what other policies would have scored.

use super::{Fields, Request};

/// Nothing, for a tenant without shadows.
pub(super) fn write(request: &Request<'_>, fields: &mut Fields) {
    let memory = &request.server.context.engine.memory;
    let Some(judged) = memory.judged(request.session.tenant()) else { return };
    fields.put("shadow_share_of_keys", format_args!("{:.5}", judged.share));
    fields.put("shadow_stand_in", judged.stand_in.map_or("none", |kind| kind.name()));
    fields.put("shadow_entries", judged.entries);
    for (score, ratio) in &judged.scores {
        let (all, recent, requests) = (ratio - judged.hit_ratio, score.recent_gain, score.requests);
        fields.put(
            &format!("shadow_{}", score.who.name()),
            format_args!("hit_ratio={ratio:.4},gain={all:.4},recent_gain={recent:.4},requests={requests}"),
        );
    }
    fields.put("drifts", judged.drift.1);
}
