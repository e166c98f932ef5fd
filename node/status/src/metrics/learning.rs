//! The metrics of learned eviction: the estimated hit ratios of other policies, traffic drift, and the models in use.

use super::{ContinuedCounters, catalog, page::Page};
use predis_cluster::Running;
use predis_engine::ShadowReport;
use predis_meta::ClusterState;
use predis_model::{
    baselines::Benefit, comparison::Objective, document::short, drift::Scores, shadows::Score,
};

/// Writes the metrics of the tenants that have eviction models or shadow caches, which simulate other eviction policies.
pub(super) fn write(page: &mut Page, running: &Running, continued: &mut ContinuedCounters) {
    let memory = &running.serving.engine.memory;
    let state = running.serving.meta.published().state;
    models(page, running, &state);
    continued.retain_tenants(|name| state.tenants().values().any(|tenant| tenant.name == name));
    resets(page, running, &state, continued);
    let reports =
        state.tenants().values().filter_map(|tenant| Some((&*tenant.name, memory.shadow_report(tenant.id)?)));
    let reports: Vec<(&str, ShadowReport)> = reports.collect();
    if reports.is_empty() {
        return;
    }
    scores(page, &reports);
    counters(page, &reports, continued);
    beside_redis(page, &reports, continued);
    drift(page, &reports);
    estimates(page, &reports);
    let by_tenant = |value: fn(&ShadowReport) -> u64| -> Vec<([(&str, &str); 1], u64)> {
        reports.iter().map(|(name, report)| ([("tenant", *name)], value(report))).collect()
    };
    page.family(&catalog::POLICY_STANDS_IN, &by_tenant(|report| u64::from(report.fallback.is_some())));
    let weighs_costs = by_tenant(|report| u64::from(report.objective == Objective::OriginTime));
    page.family(&catalog::OPTIMIZES_ORIGIN_TIME, &weighs_costs);
    page.family(&catalog::SHADOW_ENTRIES, &by_tenant(|report| report.entries as u64));
    let lru_memory = reports
        .iter()
        .filter_map(|(tenant, report)| Some(([("tenant", *tenant)], report.baselines.recent_lru_memory?)));
    page.family(&catalog::SHADOW_LRU_MEMORY_RATIO, &lru_memory.collect::<Vec<_>>());
}

fn estimates(page: &mut Page, reports: &[(&str, ShadowReport)]) {
    let mut reads = Vec::new();
    let mut ratios = Vec::new();
    for (tenant, report) in reports {
        let Some(estimate) = report.estimate else { continue };
        let label = ("tenant", *tenant);
        let savings = estimate.savings();
        reads.push(([label, ("verdict", estimate.name())], savings.map_or(0, |savings| savings.reads)));
        let Some(savings) = savings else { continue };
        ratios.push(([label, ("figure", "hit_ratio")], savings.hit_ratio));
        ratios.push(([label, ("figure", "misses")], savings.misses));
        ratios.extend(savings.origin_time.map(|share| ([label, ("figure", "origin_time")], share)));
    }
    if !reads.is_empty() {
        page.family(&catalog::LEARNED_ESTIMATE_READS, &reads);
    }
    if !ratios.is_empty() {
        page.family(&catalog::LEARNED_ESTIMATE_RATIO, &ratios);
    }
}

fn counters(page: &mut Page, reports: &[(&str, ShadowReport)], continued: &mut ContinuedCounters) {
    let mut drifts = Vec::new();
    let mut dropped = Vec::new();
    let mut requests = Vec::new();
    let mut baselines = Vec::new();
    let mut saved = Vec::new();
    let mut hits = Vec::new();
    let mut extra_hits = Vec::new();
    for (tenant, report) in reports {
        let label = ("tenant", *tenant);
        drifts.push(([label], continued.next(&catalog::DRIFTS_TOTAL, tenant, &[], report.drift.1 as f64)));
        dropped.push((
            [label],
            continued.next(&catalog::SHADOW_DROPPED_TOTAL, tenant, &[], report.dropped as f64),
        ));
        for (score, _) in &report.scores {
            let policy = score.kind.name();
            let total =
                continued.next(&catalog::SHADOW_REQUESTS_TOTAL, tenant, &[policy], score.requests as f64);
            requests.push(([label, ("policy", policy)], total));
            let total = continued.next(&catalog::SHADOW_HITS_TOTAL, tenant, &[policy], score.hits as f64);
            hits.push(([label, ("policy", policy)], total));
            // Gains and losses are each kept monotonic, so their difference does not jump when the shadow caches are reset.
            let gained =
                continued.next(&catalog::SHADOW_EXTRA_HITS, tenant, &[policy, "gained"], score.gained_hits);
            let lost =
                continued.next(&catalog::SHADOW_EXTRA_HITS, tenant, &[policy, "lost"], score.lost_hits);
            extra_hits.push(([label, ("policy", policy)], gained - lost));
        }
        for row in report.baselines.hits.rows() {
            let metric = &catalog::SHADOW_BASELINE_HITS_TOTAL;
            let total = continued.next(metric, tenant, &[row.policy, row.memory], row.hits);
            baselines.push(([label, ("policy", row.policy), ("memory", row.memory)], total));
        }
        for (policy, seconds) in report.baselines.hits.saved.rows() {
            let total =
                continued.next(&catalog::SHADOW_BASELINE_SAVED_SECONDS_TOTAL, tenant, &[policy], seconds);
            saved.push(([label, ("policy", policy)], total));
        }
    }
    page.family(&catalog::DRIFTS_TOTAL, &drifts);
    page.family(&catalog::SHADOW_DROPPED_TOTAL, &dropped);
    page.family(&catalog::SHADOW_REQUESTS_TOTAL, &requests);
    page.family(&catalog::SHADOW_HITS_TOTAL, &hits);
    page.family(&catalog::SHADOW_EXTRA_HITS, &extra_hits);
    page.family(&catalog::SHADOW_BASELINE_HITS_TOTAL, &baselines);
    page.family(&catalog::SHADOW_BASELINE_SAVED_SECONDS_TOTAL, &saved);
}

fn beside_redis(page: &mut Page, reports: &[(&str, ShadowReport)], continued: &mut ContinuedCounters) {
    let mut write = |metric, value: fn(Benefit) -> f64| {
        let mut samples = Vec::new();
        for (tenant, report) in reports {
            for (policy, figure, benefit) in report.baselines.hits.beside_redis.rows() {
                let total = continued.next(metric, tenant, &[policy, figure], value(benefit));
                samples.push(([("tenant", *tenant), ("policy", policy), ("figure", figure)], total));
            }
        }
        page.family(metric, &samples);
    };
    write(&catalog::REDIS_HITS_TOTAL, |benefit| benefit.hits);
    write(&catalog::REDIS_SAVED_SECONDS_TOTAL, |benefit| benefit.saved_s);
}

fn resets(page: &mut Page, running: &Running, state: &ClusterState, continued: &mut ContinuedCounters) {
    let memory = &running.serving.engine.memory;
    let learning = state.tenants().values().filter(|tenant| memory.active_models(tenant.id).is_some());
    let samples = learning.map(|tenant| {
        let resets = memory.policy_resets(tenant.id) as f64;
        (
            [("tenant", &*tenant.name)],
            continued.next(&catalog::POLICY_RESETS_TOTAL, &tenant.name, &[], resets),
        )
    });
    page.family(&catalog::POLICY_RESETS_TOTAL, &samples.collect::<Vec<_>>());
}

fn models(page: &mut Page, running: &Running, state: &ClusterState) {
    let memory = &running.serving.engine.memory;
    let active_models =
        state.tenants().values().filter_map(|tenant| Some((&*tenant.name, memory.active_models(tenant.id)?)));
    let active_models: Vec<_> = active_models.collect();
    let policies = active_models
        .iter()
        .map(|(tenant, active)| ([("tenant", *tenant), ("policy", active.policy.name())], 1u64));
    if !active_models.is_empty() {
        page.family(&catalog::ACTIVE_POLICY, &policies.collect::<Vec<_>>());
    }
    let samples = active_models.iter().flat_map(|(tenant, active)| {
        let models = &active.models;
        let share =
            models.experiment.as_ref().map_or(0.0, |experiment| f64::from(experiment.share) / 10_000.0);
        let treatment = models.experiment.as_ref().map(|experiment| &experiment.treatment);
        let all = [
            ("production", models.production.as_ref(), 1.0 - share),
            ("trial", treatment, share),
            ("candidate", models.candidate.as_ref(), 0.0),
        ];
        all.into_iter().filter_map(|(status, model, share)| {
            Some(([("tenant", *tenant), ("model", short(&model?.id)), ("status", status)], share))
        })
    });
    let samples: Vec<_> = samples.collect();
    if !samples.is_empty() {
        page.family(&catalog::MODEL_KEYS_RATIO, &samples);
    }
}

fn scores(page: &mut Page, reports: &[(&str, ShadowReport)]) {
    let by_policy = |value: fn(&Score, f64) -> f64| -> Vec<([(&str, &str); 2], f64)> {
        let scores = reports
            .iter()
            .flat_map(|(tenant, report)| report.scores.iter().map(move |score| (*tenant, score)));
        scores
            .map(|(tenant, (score, ratio))| {
                ([("tenant", tenant), ("policy", score.kind.name())], value(score, *ratio))
            })
            .collect()
    };
    page.family(&catalog::SHADOW_HIT_RATIO, &by_policy(|_, ratio| ratio));
    page.family(&catalog::SHADOW_GAIN_RATIO, &by_policy(|score, _| score.recent_gain));
}

fn drift(page: &mut Page, reports: &[(&str, ShadowReport)]) {
    let by_test = |scores_of: fn(&ShadowReport) -> Option<Scores>| -> Vec<([(&str, &str); 2], f64)> {
        let tenants = reports.iter().filter_map(|(tenant, report)| Some((*tenant, scores_of(report)?)));
        let samples = tenants.flat_map(|(tenant, scores)| {
            let tests = [
                ("ages", scores.ages),
                ("sizes", scores.sizes),
                ("stability", scores.stability),
                ("predictions", scores.predictions),
                ("loss", scores.loss),
                ("costs", scores.costs),
            ];
            tests.map(|(test, score)| ([("tenant", tenant), ("test", test)], score))
        });
        samples.collect()
    };
    page.family(&catalog::DRIFT_SCORE, &by_test(|report| Some(report.drift.0)));
    let detected = by_test(|report| report.detected_scores);
    if !detected.is_empty() {
        page.family(&catalog::DRIFT_DETECTED_SCORE, &detected);
    }
}
