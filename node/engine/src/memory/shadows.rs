//! Runs shadow caches, which estimate the hit ratio that other policies would achieve on the traffic of tenants with a
//! budget. When a conventional policy beats `learned`, the tenant is switched to that policy as a fallback.
//!
//! ```text
//! pool --accesses to a sample of the keys--> shadow caches --a conventional policy is better--> new pools for the tenant
//! ```
//! `predis_model` simulates the caches and compares the policies.

use super::{Memory, models::Models, table::TenantTable};
use predis_model::{
    baselines::{BaselineReport, REDIS_OVERHEAD_BYTES},
    comparison::Objective,
    drift::{Scores, Thresholds},
    shadows::{Estimate, ProbationScore, Score, Shadows},
};
use predis_policy::{PolicyKind, TrainingStats};
use predis_types::{TenantId, lock};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::Ordering::{Relaxed, Release},
    },
};

/// The maximum number of tenants that have shadow caches. The caches of one tenant use a few megabytes.
const MAX_SHADOWED_TENANTS: usize = 16;

/// The average number of requests that one call of [`Memory::learn`] replays in the shadow caches of all tenants together.
const REQUESTS_PER_CALL: usize = 256;

/// The shadow caches of one tenant, and the models that they use.
pub(super) struct TenantShadows {
    caches: Shadows,
    models: Arc<Models>,
}

impl TenantShadows {
    /// Switches the shadow caches to `models`.
    fn set_models(&mut self, models: &Arc<Models>) {
        let previous = std::mem::replace(&mut self.models, models.clone());
        let is_production_replaced = previous.production != models.production;
        let previous_candidate = previous.shadow_candidate();
        if is_production_replaced
            && previous_candidate.is_some()
            && previous_candidate == models.production.as_ref()
        {
            self.caches.promote_candidate();
        } else if is_production_replaced {
            self.caches.end_probation();
            previous.replace_production(models, self.caches.pool());
        }
        if is_production_replaced || previous_candidate != models.shadow_candidate() {
            self.caches.set_candidate(models.shadow_candidate().map(|named| &named.model));
        }
        if is_production_replaced {
            self.caches.rebase_sample();
        }
    }
}

/// The results of a tenant's shadow caches.
#[derive(Clone, Debug)]
pub struct ShadowReport {
    /// The hit ratio of the tenant's real cache.
    pub hit_ratio: f64,
    /// The score of each simulated policy, and the hit ratio that the real cache would have had with that policy.
    pub scores: Vec<(Score, f64)>,
    /// The ID of the candidate model that a shadow cache evaluates, if any.
    pub candidate: Option<String>,
    /// The ID of a recently promoted model, and its results beside those of the model that it replaced.
    pub probation: Option<(String, ProbationScore)>,
    /// The fallback policy that replaces the tenant's configured policy, if any.
    pub fallback: Option<PolicyKind>,
    /// The latest scores of the drift tests, and the number of times that they have detected a change in the traffic.
    pub drift: (Scores, u64),
    /// The scores with which the drift tests last detected a change.
    pub detected_scores: Option<Scores>,
    /// The fraction of the keys that is sampled.
    pub share: f64,
    /// The number of entries in one shadow cache.
    pub entries: usize,
    /// The number of sampled accesses that were dropped before the shadow caches could replay them.
    pub dropped: u64,
    /// The hits that LRU at several sizes, and Redis's LFU, would have had.
    pub baselines: BaselineReport,
    /// What the shadow caches are compared by.
    pub objective: Objective,
    /// What `learned` would save, if the tenant has one of Redis's policies.
    pub estimate: Option<Estimate>,
}

/// The models and the policy that are in effect for a tenant whose configured policy is `learned`.
#[derive(Clone, Debug)]
pub struct ActiveModels {
    /// The tenant's models, all of which have been verified.
    pub models: Arc<Models>,
    /// The share (out of 10,000) and the salt with which the pool assigns keys to the treatment arm, if an experiment is
    /// running.
    pub split: Option<(u16, u64)>,
    /// The policy that currently evicts: `learned`, the fallback policy, or LRU while models are suspended.
    pub policy: PolicyKind,
}

impl Memory {
    /// Makes the caller, instead of the node's background task, responsible for calling [`Memory::learn`], so that runs are
    /// reproducible. It also resumes suspended models and discards the shadow caches.
    pub fn enable_manual_learning(&self) {
        self.is_learning_manual.store(true, Relaxed);
        self.suspend_models(false);
        lock(&self.shadows).clear();
    }

    /// Returns true if [`Memory::enable_manual_learning`] has been called.
    pub fn is_learning_manual(&self) -> bool {
        self.is_learning_manual.load(Relaxed)
    }

    /// Lets the `learned` policies train if they are due, replays sampled requests in the shadow caches, and sets or clears
    /// fallback policies according to the results. `thresholds` configures drift detection. Call it ten times a second under load.
    pub fn learn(&self, thresholds: Thresholds) {
        let table = self.tenants.load();
        let now_ms = self.partitions.now().steady.steady_ms;
        let mut shadows = lock(&self.shadows);
        assign_shadows(&mut shadows, &table);
        let requests_per_tenant = REQUESTS_PER_CALL / shadows.len().max(1);
        let extra_per_byte = self.redis_extra_per_byte(&table);
        let mut fallback_changes = Vec::new();
        for (&id, tenant) in &table.tenants {
            let pool = &tenant.primary_pool;
            let Some(tenant_shadows) = shadows.get_mut(&id) else {
                // Without shadow caches, the pool need not sample, and nothing could ever end a fallback, so it ends now.
                pool.set_shadow_share(0.0);
                pool.ignore_costs(tenant.objective == Objective::Hits);
                pool.learn();
                if tenant.fallback.is_some() {
                    fallback_changes.push((id, None));
                }
                continue;
            };
            if tenant.policy == PolicyKind::Learned {
                tenant_shadows.set_models(&tenant.models);
            }
            let caches = &mut tenant_shadows.caches;
            let (_, drifts_before) = caches.drift();
            caches.set_thresholds(thresholds);
            caches.set_objective(tenant.objective);
            caches.set_redis_extra_bytes((extra_per_byte * pool.used() as f64) as u64);
            caches.follow(pool, requests_per_tenant, now_ms);
            let (scores, drifts) = caches.drift();
            if drifts != drifts_before {
                tracing::debug!(tenant = %id, ?scores, "detected drift in the tenant's traffic");
            }
            if tenant.fallback != caches.fallback() {
                fallback_changes.push((id, caches.fallback()));
            }
        }
        // `set_fallback` may lock the shadow caches again.
        drop(shadows);
        for (id, fallback) in fallback_changes {
            self.set_fallback(id, fallback);
        }
    }

    /// Sets the resident memory that this node needs beyond its keys. It affects only the estimates for Redis.
    pub fn set_overhead_bytes(&self, overhead_bytes: u64) {
        self.overhead_bytes.store(overhead_bytes, Relaxed);
    }

    /// Returns the memory that a Redis of this node's size would have in addition for each byte of keys.
    fn redis_extra_per_byte(&self, table: &TenantTable) -> f64 {
        let extra_bytes = self.overhead_bytes.load(Relaxed).saturating_sub(REDIS_OVERHEAD_BYTES);
        let budgets = table.ids().filter_map(|id| self.budget(id));
        let key_bytes: u64 = budgets.map(|budget| budget.used_bytes + budget.replica_bytes).sum();
        extra_bytes as f64 / key_bytes.max(1) as f64
    }

    /// Sets a tenant's fallback policy; `None` switches back to `learned`.
    fn set_fallback(&self, tenant: TenantId, fallback: Option<PolicyKind>) {
        // The switch replaces the tenant's pools, so the model that has been learned so far is carried over.
        let learned_model = self.training_stats(tenant).model;
        let _update_guard = self.tenants.lock_for_update();
        if self.tenants.set_fallback(tenant, fallback) {
            if let Some((pool, model)) = self.tenants.load().pool(tenant).zip(learned_model) {
                pool.set_prior(Arc::new(model));
            }
            let policy = fallback.unwrap_or(PolicyKind::Learned).name();
            tracing::info!(%tenant, policy, "switched to an eviction policy that performs better on the tenant's traffic");
            // `Memory::expire` migrates the keys to the new pools in the background.
            self.needs_migration.store(true, Release);
        }
    }

    /// Sets a tenant's models. They take effect only if the tenant's policy is `learned`.
    pub fn set_models(&self, tenant: TenantId, models: Models) {
        let _update_guard = self.tenants.lock_for_update();
        self.tenants.set_models(tenant, models);
    }

    /// Sets what the `learned` policy optimizes for a tenant.
    pub fn set_objective(&self, tenant: TenantId, objective: Objective) {
        let _update_guard = self.tenants.lock_for_update();
        self.tenants.set_objective(tenant, objective);
    }

    /// Suspends or resumes the models of all tenants. While they are suspended, the `learned` policy evicts in LRU order.
    pub fn suspend_models(&self, is_suspended: bool) {
        let table = self.tenants.load();
        table.ids().filter_map(|id| table.pool(id)).for_each(|pool| pool.suspend_models(is_suspended));
    }

    /// Returns the models and the policy that are in effect for a tenant, or `None` unless its configured policy is
    /// `learned`.
    pub fn active_models(&self, tenant: TenantId) -> Option<ActiveModels> {
        let table = self.tenants.load();
        let tenant = table.tenants.get(&tenant).filter(|tenant| tenant.policy == PolicyKind::Learned)?;
        let pool = &tenant.primary_pool;
        let policy =
            if pool.uses_models() { PolicyKind::Learned } else { tenant.fallback.unwrap_or(PolicyKind::Lru) };
        Some(ActiveModels { models: tenant.models.clone(), split: pool.split(), policy })
    }

    /// Returns true if the tenant's key with this hash is in the treatment arm of an experiment.
    pub fn is_in_treatment(&self, tenant: TenantId, hash: u64) -> bool {
        self.tenants.load().pool(tenant).is_some_and(|pool| pool.is_in_treatment(hash))
    }

    /// Returns the training statistics that this node has gathered from a tenant's traffic. While another policy evicts,
    /// they come from the shadow cache of `learned`.
    pub fn training_stats(&self, tenant: TenantId) -> TrainingStats {
        match self.tenants.load().pool(tenant).filter(|pool| pool.kind() == PolicyKind::Learned) {
            Some(pool) => pool.training_stats(),
            None => lock(&self.shadows)
                .get(&tenant)
                .map(|shadows| shadows.caches.pool().training_stats())
                .unwrap_or_default(),
        }
    }

    /// Calls `read` with a tenant's shadow caches. Returns `None` if the tenant has none.
    pub fn read_shadows<T>(&self, tenant: TenantId, read: impl FnOnce(&Shadows) -> T) -> Option<T> {
        lock(&self.shadows).get(&tenant).map(|shadows| read(&shadows.caches))
    }

    /// Returns the results of a tenant's shadow caches, or `None` if the tenant has none.
    pub fn shadow_report(&self, tenant: TenantId) -> Option<ShadowReport> {
        let dropped = self.tenants.load().pool(tenant)?.dropped();
        // Summing the counters locks every partition, so it is skipped for tenants without shadow caches.
        if !lock(&self.shadows).contains_key(&tenant) {
            return None;
        }
        let counters = self.stats(tenant).counters;
        // A shadow cache's score is the number of hits that it estimates beyond those of the real cache.
        let hit_ratio_with = |extra_hits: f64| {
            let lookups = (counters.hits + counters.misses).max(1);
            ((counters.hits as f64 + extra_hits) / lookups as f64).clamp(0.0, 1.0)
        };
        let shadows = lock(&self.shadows);
        let TenantShadows { caches, models } = shadows.get(&tenant)?;
        Some(ShadowReport {
            hit_ratio: hit_ratio_with(0.0),
            scores: caches
                .scores()
                .into_iter()
                .map(|score| (score, hit_ratio_with(score.more_hits)))
                .collect(),
            candidate: models.shadow_candidate().map(|named| named.id.clone()),
            probation: caches
                .probation_score()
                .and_then(|score| Some((models.production.as_ref()?.id.clone(), score))),
            fallback: caches.fallback(),
            drift: caches.drift(),
            detected_scores: caches.detected_scores(),
            share: caches.share(),
            entries: caches.entries(),
            dropped,
            baselines: caches.baselines(),
            objective: caches.objective(),
            estimate: caches.estimate(),
        })
    }

    /// Resets the hit counts of a tenant's shadow caches, which are relative to the counters of the real cache.
    pub(super) fn reset_shadow_counters(&self, tenant: TenantId) {
        if let Some(shadows) = lock(&self.shadows).get_mut(&tenant) {
            shadows.caches.reset_more_hits();
        }
    }
}

/// Gives shadow caches to the tenants that have a budget and a policy that can be simulated, and removes the caches of all
/// other tenants. If too many tenants qualify, those that use at least 90 % of their budget take priority.
fn assign_shadows(shadows: &mut BTreeMap<TenantId, TenantShadows>, table: &TenantTable) {
    let eligible = |id: TenantId| {
        let tenant = table.tenants.get(&id).filter(|tenant| tenant.primary_pool.budget() != u64::MAX)?;
        Some((tenant.policy.simulated_as(&tenant.primary_pool.usage())?, &tenant.primary_pool))
    };
    let has_free_memory =
        |id: &TenantId| eligible(*id).is_some_and(|(_, pool)| pool.used() < pool.budget() / 10 * 9);
    shadows.retain(|id, existing| {
        let Some((policy, pool)) = eligible(*id) else { return false };
        if policy != existing.caches.policy() {
            // The baselines' hits are exported as counters, so they outlive a change of policy.
            let mut caches = Shadows::new(policy, pool);
            caches.continue_baselines_from(existing.caches.baselines().hits);
            *existing = TenantShadows { caches, models: Arc::default() };
        }
        true
    });
    for id in table.ids() {
        let Some((policy, pool)) = eligible(id).filter(|_| !shadows.contains_key(&id)) else { continue };
        if shadows.len() == MAX_SHADOWED_TENANTS
            && !has_free_memory(&id)
            && let Some(displaced) = shadows.keys().copied().find(has_free_memory)
        {
            shadows.remove(&displaced);
        }
        if shadows.len() < MAX_SHADOWED_TENANTS {
            let caches = Shadows::new(policy, pool);
            shadows.insert(id, TenantShadows { caches, models: Arc::default() });
        }
    }
}
