//! What the JSON routes of the Learning page return.

use super::{
    State, Trainer,
    estimate::Estimate,
    lineage::{Model, without_histories},
    measure::ACTUAL,
    readings::{DriftScores, DriftTest, TenantReading, keep_highest},
};
use crate::{
    markers::Marker,
    measure::REDIS_LFU,
    series::{Metric, TimeRange, UnixSeconds},
    store::History,
};
use predis_learn::evidence::{Evidence, Search, is_under_test};
use predis_proto::admin::{ModelStatus, Tenant};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The policy that uses models.
const LEARNED: &str = "learned";

/// The tenant whose model also serves the tenants that have none.
const DEFAULT_TENANT: &str = "default";

/// Two means are compared only if the lookups behind them differ by less than this share.
const MAX_WEIGHT_DIFFERENCE: f64 = 0.01;

/// The maximum number of events that a tenant's view has. The newest are kept.
const MAX_EVENTS: usize = 500;

/// How far learning has come for a tenant, or what keeps it from starting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Readiness {
    /// The tenant's policy is not `learned`.
    OtherPolicy,
    /// No node has shadow caches for it: it has no memory budget, or 16 other tenants have them.
    NoShadows,
    NoReads,
    /// No key has been evicted, so every policy has the same hit ratio.
    NotFull,
    Learning,
}

impl Readiness {
    pub(super) fn of(tenant: &Tenant, nodes: &TenantReading) -> Readiness {
        if tenant.policy != LEARNED {
            Readiness::OtherPolicy
        } else if nodes.values().all(|node| node.shadows.is_empty()) {
            Readiness::NoShadows
        } else if nodes.values().all(|node| node.hits + node.misses == 0.0) {
            Readiness::NoReads
        } else if nodes.values().all(|node| node.evictions == 0.0) {
            Readiness::NotFull
        } else {
            Readiness::Learning
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Overview {
    pub(super) trainer: Trainer,
    /// Those with the most lookups come first.
    pub(super) tenants: Vec<TenantSummary>,
}

#[derive(Debug, Serialize)]
pub(super) struct TenantSummary {
    pub(super) name: String,
    /// The configured policy.
    policy: String,
    readiness: Readiness,
    /// True if a node compares models and policies by origin time, so that a lower hit ratio can be a gain.
    optimizes_origin_time: bool,
    pub(super) has_shadows: bool,
    /// What `learned` would save under one of Redis's policies, according to the node that has compared the most reads.
    learned_estimate: Option<Estimate>,
    /// The nodes on which another policy evicts instead of `learned`, by that policy.
    fallbacks: BTreeMap<String, Vec<String>>,
    /// The model in force. It may be the default tenant's.
    production: Option<ModelView>,
    /// The model that is being tested.
    experiment: Option<ModelView>,
    last_drift_at: Option<UnixSeconds>,
    /// The number of times that a node has detected drift since it started, on the node with the most.
    drifts: u64,
    /// The real cache's hit ratio in the range.
    pub(super) hit_ratio: Option<f64>,
    /// The shadow policies in the range.
    pub(super) shadows: Vec<ShadowView>,
}

#[derive(Debug, PartialEq, Serialize)]
pub(super) struct ShadowView {
    pub(super) policy: String,
    pub(super) hit_ratio: Option<f64>,
    /// The real cache's hit ratio minus this one.
    pub(super) gain: Option<f64>,
}

#[derive(Debug, Serialize)]
pub(super) struct TenantDetail {
    #[serde(flatten)]
    pub(super) summary: TenantSummary,
    trainer: Trainer,
    drift_tests: Vec<DriftTestView>,
    /// The number of tests that must agree.
    drift_votes: Option<usize>,
    /// The events in the range, oldest first.
    events: Vec<Marker>,
    /// Newest first.
    models: Vec<ModelView>,
    /// The trainer's latest search for a model.
    search: Option<Search>,
}

#[derive(Debug, Serialize)]
struct DriftTestView {
    test: DriftTest,
    /// The highest score of any node in its latest window.
    score: Option<f64>,
    threshold: Option<f64>,
    score_at_last_drift: Option<f64>,
}

#[derive(Debug, Serialize)]
pub(super) struct ModelView {
    #[serde(flatten)]
    model: Model,
    /// In a list, its histories are empty.
    evidence: Option<Evidence>,
}

#[derive(Debug, Serialize)]
pub(super) struct ModelDetail {
    #[serde(flatten)]
    model: ModelView,
    trainer: Trainer,
    /// False once the cluster has forgotten the model.
    is_in_cluster: bool,
    /// The ids of the models that were made to replace it.
    children: Vec<String>,
}

impl State {
    fn model_view(&self, model: &Model) -> ModelView {
        let evidence = self.lineage.evidence(&model.id).cloned();
        let evidence = evidence.map(|evidence| evidence.given(model.status, self.trainer != Trainer::Absent));
        ModelView { model: model.clone(), evidence }
    }

    fn model_summary(&self, model: &Model) -> ModelView {
        let view = self.model_view(model);
        ModelView { evidence: view.evidence.as_ref().map(without_histories), ..view }
    }

    pub(super) fn model_detail(&self, model: &Model) -> ModelDetail {
        let is_child = |other: &&Model| {
            other.origin.as_ref().and_then(|origin| origin.parent.as_ref()) == Some(&model.id)
        };
        ModelDetail {
            model: self.model_view(model),
            trainer: self.trainer,
            is_in_cluster: self.lineage.is_listed(&model.id),
            children: self
                .lineage
                .listed()
                .into_iter()
                .filter(is_child)
                .map(|child| child.id.clone())
                .collect(),
        }
    }

    /// Describes a tenant, given the cluster's `models`. The hit ratios are left to [`TenantSummary::add_hit_ratios`].
    pub(super) fn tenant_summary(
        &self,
        tenant: &Tenant,
        nodes: &TenantReading,
        models: &[&Model],
    ) -> TenantSummary {
        let production_of = |name: &str| {
            models.iter().find(|model| model.tenant == name && model.status == ModelStatus::Production)
        };
        let production = production_of(&tenant.name).or_else(|| production_of(DEFAULT_TENANT));
        // The trainer and the nodes take a model on real keys first, and then the candidate with the lowest id.
        let waiting =
            models.iter().filter(|model| model.tenant == tenant.name && is_under_test(model.status));
        let experiment = waiting.min_by_key(|model| (model.status != ModelStatus::Trial, &model.id));

        let mut fallbacks: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for node in nodes.values() {
            let policy = node.active_policy.as_deref().unwrap_or(if node.is_in_fallback {
                "unknown"
            } else {
                LEARNED
            });
            if policy != LEARNED {
                fallbacks.entry(policy.to_owned()).or_default().push(node.name.clone());
            }
        }
        let mut policies: BTreeSet<&str> =
            nodes.values().flat_map(|node| node.shadows.keys()).map(String::as_str).collect();
        policies.extend(nodes.values().filter_map(|node| node.redis_lfu_hits).map(|_| REDIS_LFU));
        let shadow = |policy: &str| ShadowView { policy: policy.to_owned(), hit_ratio: None, gain: None };
        TenantSummary {
            name: tenant.name.clone(),
            policy: tenant.policy.clone(),
            readiness: Readiness::of(tenant, nodes),
            optimizes_origin_time: nodes.values().any(|node| node.optimizes_origin_time),
            has_shadows: !policies.is_empty(),
            learned_estimate: nodes
                .values()
                .filter_map(|node| node.estimate.clone())
                .max_by_key(|estimate| estimate.reads),
            fallbacks,
            production: production
                .filter(|_| tenant.policy == LEARNED)
                .map(|model| self.model_summary(model)),
            experiment: experiment.map(|model| self.model_summary(model)),
            last_drift_at: self.events.last_drift(&tenant.name).map(|drift| drift.at),
            drifts: nodes.values().filter_map(|node| node.drifts).fold(0.0, f64::max) as u64,
            hit_ratio: None,
            shadows: policies.into_iter().map(shadow).collect(),
        }
    }

    pub(super) fn tenant_detail(
        &self,
        tenant: &Tenant,
        nodes: &TenantReading,
        range: TimeRange,
        now: UnixSeconds,
    ) -> TenantDetail {
        let mut scores = DriftScores::new();
        nodes.values().for_each(|node| keep_highest(&mut scores, &node.scores));
        let last_drift = self.events.last_drift(&tenant.name);
        let drift_test = |test: DriftTest| DriftTestView {
            test,
            score: scores.get(&test).copied(),
            threshold: self.thresholds.map(|thresholds| test.threshold(&thresholds)),
            score_at_last_drift: last_drift.and_then(|drift| drift.score(test)),
        };
        let mut events = self.markers(Some(&tenant.name), range, now);
        events.drain(..events.len().saturating_sub(MAX_EVENTS));
        let models = self.lineage.listed();
        TenantDetail {
            summary: self.tenant_summary(tenant, nodes, &models),
            trainer: self.trainer,
            drift_tests: DriftTest::ALL.map(drift_test).into(),
            drift_votes: self.thresholds.map(|thresholds| thresholds.votes),
            events,
            search: self.searches.latest(&tenant.name).cloned(),
            models: models
                .iter()
                .filter(|model| model.tenant == tenant.name)
                .map(|model| self.model_summary(model))
                .collect(),
        }
    }
}

impl TenantSummary {
    /// Fills in the mean hit ratios of the real cache and the shadow policies in a range.
    pub(super) async fn add_hit_ratios(&mut self, history: &History, range: TimeRange) {
        if !self.has_shadows {
            return;
        }
        let series = |policy: &str| Metric::TenantShadowHitRatio.of(format!("{}/{policy}", self.name));
        let Some(actual) = history.mean(&series(ACTUAL), range).await else { return };
        self.hit_ratio = Some(actual.value);
        for shadow in &mut self.shadows {
            let Some(mean) = history.mean(&series(&shadow.policy), range).await else { continue };
            shadow.hit_ratio = Some(mean.value);
            if shadow.policy == REDIS_LFU {
                let gain = history.mean(&Metric::TenantGainOverRedisLfu.of(&self.name), range).await;
                shadow.gain = gain.map(|gain| gain.value);
                continue;
            }
            // A policy that had a shadow cache for only part of the range saw other traffic.
            let is_comparable = (actual.weight - mean.weight).abs() <= MAX_WEIGHT_DIFFERENCE * actual.weight;
            shadow.gain = is_comparable.then_some(actual.value - mean.value);
        }
    }
}
