//! What other policies would have scored, whether the traffic has changed, and which models decide.

use super::{catalog, page::Page};
use crate::node::Running;
use predis_engine::ShadowReport;
use predis_meta::ClusterState;
use predis_model::{document::short, shadows::Score};

/// Writes it, of tenants that have shadows or models.
pub(super) fn write(page: &mut Page, running: &Running) {
    let memory = &running.serving.engine.memory;
    let state = running.serving.meta.published().state;
    models(page, running, &state);
    let events = running.server.collector.counts();
    page.family(
        &catalog::ACCESS_EVENTS_TOTAL,
        &[([("result", "taken")], events.drained), ([("result", "dropped")], events.dropped)],
    );
    let judged =
        state.tenants().values().filter_map(|tenant| Some((&*tenant.name, memory.shadow_report(tenant.id)?)));
    let judged: Vec<(&str, ShadowReport)> = judged.collect();
    if judged.is_empty() {
        return;
    }
    scores(page, &judged);
    drift(page, &judged);
    let by_tenant = |value: fn(&ShadowReport) -> u64| -> Vec<([(&str, &str); 1], u64)> {
        judged.iter().map(|(name, of)| ([("tenant", *name)], value(of))).collect()
    };
    page.family(&catalog::DRIFTS_TOTAL, &by_tenant(|of| of.drift.1));
    page.family(&catalog::POLICY_STANDS_IN, &by_tenant(|of| u64::from(of.fallback.is_some())));
    page.family(&catalog::SHADOW_ENTRIES, &by_tenant(|of| of.entries as u64));
    page.family(&catalog::SHADOW_DROPPED_TOTAL, &by_tenant(|of| of.dropped));
}

fn models(page: &mut Page, running: &Running, state: &ClusterState) {
    let memory = &running.serving.engine.memory;
    let in_force = state
        .tenants()
        .values()
        .filter_map(|tenant| Some((&*tenant.name, memory.active_models(tenant.id)?.models)));
    let in_force: Vec<_> = in_force.collect();
    let samples = in_force.iter().flat_map(|(tenant, models)| {
        let share = models.experiment.as_ref().map_or(0.0, |tried| f64::from(tried.share) / 10_000.0);
        let tried = models.experiment.as_ref().map(|tried| &tried.treatment);
        let all = [
            ("production", models.production.as_ref(), 1.0 - share),
            ("trial", tried, share),
            ("candidate", models.candidate.as_ref(), 0.0),
        ];
        all.into_iter().filter_map(|(status, known, share)| {
            Some(([("tenant", *tenant), ("model", short(&known?.id)), ("status", status)], share))
        })
    });
    let samples: Vec<_> = samples.collect();
    if !samples.is_empty() {
        page.family(&catalog::MODEL_KEYS_RATIO, &samples);
    }
}

fn scores(page: &mut Page, judged: &[(&str, ShadowReport)]) {
    let by_policy = |value: fn(&(Score, f64)) -> f64| -> Vec<([(&str, &str); 2], f64)> {
        let scores =
            judged.iter().flat_map(|(tenant, of)| of.scores.iter().map(move |score| (*tenant, score)));
        scores
            .map(|(tenant, score)| ([("tenant", tenant), ("policy", score.0.who.name())], value(score)))
            .collect()
    };
    page.family(&catalog::SHADOW_HIT_RATIO, &by_policy(|(_, ratio)| *ratio));
    page.family(&catalog::SHADOW_GAIN_RATIO, &by_policy(|(score, _)| score.recent_gain));
    page.family(&catalog::SHADOW_REQUESTS_TOTAL, &by_policy(|(score, _)| score.requests as f64));
}

fn drift(page: &mut Page, judged: &[(&str, ShadowReport)]) {
    let scores = judged.iter().flat_map(|(tenant, of)| {
        let scores = of.drift.0;
        let tests = [
            ("ages", scores.ages),
            ("sizes", scores.sizes),
            ("stability", scores.stability),
            ("predictions", scores.predictions),
            ("loss", scores.loss),
        ];
        tests.map(|(test, score)| ([("tenant", *tenant), ("test", test)], score))
    });
    page.family(&catalog::DRIFT_SCORE, &scores.collect::<Vec<_>>());
}
