//! The `learning` section of INFO: the trainer and the models under `learned`, and otherwise what that policy would save.

use super::{Fields, OtherNodes, Request};
use predis_meta::{ActiveTrainer, ModelStatus};
use predis_model::{document::short, shadows::Shadows};
use predis_policy::PolicyKind;

/// The beginning of the names of the fields that only the primary knows.
pub(super) const ESTIMATE_PREFIX: &str = "learned_estimate";

pub(super) fn write(request: &Request<'_>, others: &OtherNodes, fields: &mut Fields) {
    let context = &request.server.context;
    let state = context.meta.published().state;
    let tenant = request.session.tenant();
    let trainer = match state.active_trainer(context.clock.wall_ms()) {
        Some(ActiveTrainer::BuiltIn(_)) => "built-in",
        Some(ActiveTrainer::External(_)) => "external",
        None => "none",
    };
    fields.put("trainer", trainer);
    if state.tenants().get(&tenant).is_some_and(|tenant| tenant.settings.policy == PolicyKind::Learned.name())
    {
        for (name, status) in [
            ("model_candidate", ModelStatus::Candidate),
            ("model_trial", ModelStatus::Trial),
            ("model_production", ModelStatus::Production),
        ] {
            fields.put(name, state.model_of(tenant, status).map_or("none", |(id, _)| short(id)));
        }
    } else if others.estimate.is_empty() {
        estimate(request, fields);
    } else {
        others.estimate.iter().for_each(|(name, value)| fields.put(name, value));
    }
}

fn estimate(request: &Request<'_>, fields: &mut Fields) {
    let memory = &request.server.context.engine.memory;
    let estimate = memory.read_shadows(request.session.tenant(), Shadows::estimate).flatten();
    fields.put(ESTIMATE_PREFIX, estimate.map_or("unavailable", |estimate| estimate.name()));
    let Some(savings) = estimate.and_then(|estimate| estimate.savings()) else { return };
    fields.put("learned_estimate_objective", savings.objective.name());
    fields.put("learned_estimate_reads", savings.reads);
    fields.put("learned_estimate_hit_ratio_gain", format_args!("{:.4}", savings.hit_ratio));
    fields.put("learned_estimate_misses_saved_perc", format_args!("{:.2}%", 100.0 * savings.misses));
    if let Some(share) = savings.origin_time {
        fields.put("learned_estimate_origin_time_saved_perc", format_args!("{:.2}%", 100.0 * share));
    }
}
