//! What other policies would have scored, whether the traffic has changed, and which models decide.

use super::page::Page;
use crate::node::Running;
use predis_engine::Judged;
use predis_meta::ClusterState;
use predis_model::{document::short, shadows::Score};

/// Writes it, of tenants that have shadows or models.
pub(super) fn write(page: &mut Page, running: &Running) {
    let memory = &running.serving.engine.memory;
    let state = running.serving.meta.published().state;
    models(page, running, &state);
    let (taken, dropped) = running.front.collector.counts();
    let help = "Sampled commands that a collector took, or that were dropped because none did in time.";
    page.counter(
        "predis_access_events_total",
        help,
        &[([("result", "taken")], taken), ([("result", "dropped")], dropped)],
    );
    let judged =
        state.tenants().values().filter_map(|tenant| Some((&*tenant.name, memory.judged(tenant.id)?)));
    let judged: Vec<(&str, Judged)> = judged.collect();
    if judged.is_empty() {
        return;
    }
    scores(page, &judged);
    drift(page, &judged);
    let by_tenant = |value: fn(&Judged) -> u64| -> Vec<([(&str, &str); 1], u64)> {
        judged.iter().map(|(name, of)| ([("tenant", *name)], value(of))).collect()
    };
    page.counter("predis_drifts_total", "How often the traffic has changed.", &by_tenant(|of| of.drift.1));
    let help = "1 while a plain policy stands in for learned, because it does better.";
    page.gauge("predis_policy_stands_in", help, &by_tenant(|of| u64::from(of.stand_in.is_some())));
    page.gauge(
        "predis_shadow_entries",
        "How many entries a shadow cache holds.",
        &by_tenant(|of| of.entries as u64),
    );
    let help = "Requests for sampled keys that learning and shadows did not see, so that none had to wait.";
    page.counter("predis_shadow_dropped_total", help, &by_tenant(|of| of.dropped));
}

fn models(page: &mut Page, running: &Running, state: &ClusterState) {
    let memory = &running.serving.engine.memory;
    let in_force = state
        .tenants()
        .values()
        .filter_map(|tenant| Some((&*tenant.name, memory.in_force(tenant.id)?.models)));
    let in_force: Vec<_> = in_force.collect();
    let samples = in_force.iter().flat_map(|(tenant, models)| {
        let share = models.trial.as_ref().map_or(0.0, |tried| f64::from(tried.share) / 10_000.0);
        let tried = models.trial.as_ref().map(|tried| &tried.known);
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
        page.gauge(
            "predis_model_keys_ratio",
            "The share of the keys that each verified model decides for.",
            &samples,
        );
    }
}

fn scores(page: &mut Page, judged: &[(&str, Judged)]) {
    let by_policy = |value: fn(&(Score, f64)) -> f64| -> Vec<([(&str, &str); 2], f64)> {
        let scores =
            judged.iter().flat_map(|(tenant, of)| of.scores.iter().map(move |score| (*tenant, score)));
        scores
            .map(|(tenant, score)| ([("tenant", tenant), ("policy", score.0.who.name())], value(score)))
            .collect()
    };
    page.gauge(
        "predis_shadow_hit_ratio",
        "The hit ratio that another policy would have had.",
        &by_policy(|(_, ratio)| *ratio),
    );
    let help = "By how much the hit ratio would be higher of late under another policy.";
    page.gauge("predis_shadow_gain_ratio", help, &by_policy(|(score, _)| score.recent_gain));
    page.counter(
        "predis_shadow_requests_total",
        "Reads that this rests on.",
        &by_policy(|(score, _)| score.requests as f64),
    );
}

fn drift(page: &mut Page, judged: &[(&str, Judged)]) {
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
    page.gauge(
        "predis_drift_score",
        "How far the traffic is from what it was, by each test.",
        &scores.collect::<Vec<_>>(),
    );
}
