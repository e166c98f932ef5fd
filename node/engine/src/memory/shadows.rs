//! What other policies would have scored on the traffic of tenants with a budget, and who stands in where learning does not pay.
//!
//! ```text
//!   Pool --what was seen of a share of the keys--> Shadows --is a plain policy better?--> Tenants: another pool
//! ```
//! Does not know how they judge.

use super::{models::Models, table::Table, tenancy::Memory};
use predis_model::{
    drift::{Scores, Thresholds},
    shadows::{Score, Shadows},
};
use predis_policy::{Lesson, PolicyKind, Pool};
use predis_types::{TenantId, lock};
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::Ordering::{Relaxed, Release},
    },
};

/// So many tenants have shadows at most: each takes some megabytes.
const MOST: usize = 16;

/// So many requests go through shadows for each call of [`Memory::learn`], of all tenants together.
const ALLOWANCE: usize = 256;

/// The shadows of a tenant, and by which models they go.
struct Of {
    shadows: Shadows,
    models: Arc<Models>,
}

impl Of {
    /// Goes by these models from now on.
    fn take_up(&mut self, models: &Arc<Models>) {
        let before = std::mem::replace(&mut self.models, models.clone());
        let is_replaced = before.production != models.production;
        if is_replaced && before.in_shadows().is_some() && before.in_shadows() == models.production.as_ref() {
            self.shadows.promote_candidate();
        } else if is_replaced {
            before.replace_production(models, self.shadows.pool());
        }
        if is_replaced || before.in_shadows() != models.in_shadows() {
            self.shadows.set_candidate(models.in_shadows().map(|known| &known.model));
        }
    }
}

/// The shadows by tenant.
#[derive(Default)]
pub(super) struct Watched(Mutex<BTreeMap<TenantId, Of>>);

impl Watched {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<TenantId, Of>> {
        lock(&self.0)
    }

    /// The tenant's hits and misses are counted anew.
    pub(super) fn reset_counters(&self, tenant: TenantId) {
        if let Some(of) = self.lock().get_mut(&tenant) {
            of.shadows.reset_more_hits();
        }
    }
}

/// What the shadows of a tenant say.
#[derive(Clone, Debug)]
pub struct Judged {
    /// The hit ratio of the tenant's own cache.
    pub hit_ratio: f64,
    /// Each policy with the hit ratio that it would have had.
    pub scores: Vec<(Score, f64)>,
    /// The model whose shadow is the candidate.
    pub candidate: Option<String>,
    /// Who stands in for the policy that the tenant has, if somebody does.
    pub stand_in: Option<PolicyKind>,
    /// What the tests of drift say, and how often the traffic has changed.
    pub drift: (Scores, u64),
    /// Which share of the keys is looked at.
    pub share: f64,
    /// How many entries a miniature holds.
    pub entries: usize,
    /// How much was not seen of what should have been.
    pub dropped: u64,
}

/// What decides for a tenant whose policy is `learned`.
#[derive(Clone, Debug)]
pub struct InForce {
    /// Its models, all verified.
    pub models: Arc<Models>,
    /// The share and salt by which its pool draws keys for a trial.
    pub split: Option<(u16, u64)>,
    /// How it evicts at this moment.
    pub policy: PolicyKind,
}

impl Memory {
    /// Has [`Memory::learn`] called by whoever calls this, and not by the node: for runs that are to be the same again.
    pub fn drive_learning(&self) {
        self.driven.store(true, Relaxed);
        self.suspend_models(false);
        self.watched.lock().clear();
    }

    /// Whether somebody else than the node says when to learn.
    pub fn is_learning_driven(&self) -> bool {
        self.driven.load(Relaxed)
    }

    /// Has the policies that learn draw conclusions, where it is time to, and shadows see what was asked for. To be called ten
    /// times a second.
    pub fn learn(&self, thresholds: Thresholds) {
        let tenants = self.tenants.load();
        let now_ms = self.partitions.now().told.steady_ms;
        let mut watched = self.watched.lock();
        choose(&mut watched, &tenants);
        let allowance = ALLOWANCE / watched.len().max(1);
        let mut changed = Vec::new();
        for id in tenants.ids() {
            let Some((pool, (policy, stand_in))) = tenants.pool(id).zip(tenants.terms(id)) else { continue };
            let Some(of) = watched.get_mut(&id) else {
                pool.ask_to_see(0.0);
                pool.learn();
                changed.extend(stand_in.map(|_| (id, None)));
                continue;
            };
            if let Some(models) = tenants.models(id).filter(|_| policy == PolicyKind::Learned) {
                of.take_up(models);
            }
            let (drifts, shadows) = (of.shadows.drift().1, &mut of.shadows);
            shadows.set_thresholds(thresholds);
            shadows.follow(pool, allowance, now_ms);
            if shadows.drift().1 != drifts {
                tracing::debug!(tenant = %id, scores = ?shadows.drift().0, "the traffic has changed");
            }
            if stand_in != shadows.stand_in() {
                changed.push((id, shadows.stand_in()));
            }
        }
        drop(watched);
        changed.into_iter().for_each(|(id, stand_in)| self.stand_in(id, stand_in));
    }

    /// Has another policy stand in for the one that a tenant has, or nobody any more.
    fn stand_in(&self, tenant: TenantId, stand_in: Option<PolicyKind>) {
        let learned = self.lesson(tenant).model;
        let _changing = self.tenants.change();
        if self.tenants.set_stand_in(tenant, stand_in) {
            if let Some((pool, model)) = self.tenants.load().pool(tenant).zip(learned) {
                pool.lean_on(Arc::new(model));
            }
            let now = stand_in.unwrap_or(PolicyKind::Learned).name();
            tracing::info!(%tenant, policy = now, "another policy does better on this traffic, and takes over");
            // The housekeeping puts the keys under it.
            self.behind.store(true, Release);
        }
    }

    /// Has other models decide for a tenant, if its policy learns.
    pub fn set_models(&self, tenant: TenantId, models: Models) {
        let _changing = self.tenants.change();
        self.tenants.set_models(tenant, models);
    }

    /// Has no model decide for any tenant, or models again.
    pub fn suspend_models(&self, is_suspended: bool) {
        let tenants = self.tenants.load();
        tenants.ids().filter_map(|id| tenants.pool(id)).for_each(|pool| pool.suspend_models(is_suspended));
    }

    /// What decides for a tenant; `None` unless its policy is `learned`.
    pub fn in_force(&self, tenant: TenantId) -> Option<InForce> {
        let tenants = self.tenants.load();
        let (_, stand_in) = tenants.terms(tenant).filter(|(policy, _)| *policy == PolicyKind::Learned)?;
        let pool = tenants.pool(tenant)?;
        let policy =
            if pool.goes_by_models() { PolicyKind::Learned } else { stand_in.unwrap_or(PolicyKind::Lru) };
        Some(InForce { models: tenants.models(tenant)?.clone(), split: pool.split(), policy })
    }

    /// Whether a model on trial decides for the tenant's key with this hash.
    pub fn is_on_trial(&self, tenant: TenantId, hash: u64) -> bool {
        self.tenants.load().pool(tenant).is_some_and(|pool| pool.is_on_trial(hash))
    }

    /// What a tenant's traffic has taught here. While a plain policy stands in, only the shadow of `learned` learns.
    pub fn lesson(&self, tenant: TenantId) -> Lesson {
        match self.tenants.load().pool(tenant).filter(|pool| pool.kind() == PolicyKind::Learned) {
            Some(pool) => pool.lesson(),
            None => self.watched.lock().get(&tenant).map(|of| of.shadows.pool().lesson()).unwrap_or_default(),
        }
    }

    /// What the shadows of a tenant say; `None`: it has none.
    pub fn judged(&self, tenant: TenantId) -> Option<Judged> {
        let dropped = self.tenants.load().pool(tenant)?.dropped();
        if !self.watched.lock().contains_key(&tenant) {
            return None;
        }
        let counters = self.stats(tenant).counters;
        let ratio = |more: f64| {
            ((counters.hits as f64 + more) / (counters.hits + counters.misses).max(1) as f64).clamp(0.0, 1.0)
        };
        let watched = self.watched.lock();
        let Of { shadows, models } = watched.get(&tenant)?;
        Some(Judged {
            hit_ratio: ratio(0.0),
            scores: shadows.scores().into_iter().map(|score| (score, ratio(score.more_hits))).collect(),
            candidate: models.in_shadows().map(|known| known.id.clone()),
            stand_in: shadows.stand_in(),
            drift: shadows.drift(),
            share: shadows.share(),
            entries: shadows.entries(),
            dropped,
        })
    }
}

/// Gives shadows to tenants that have a budget and may lose any key. Where there are too many, the full ones come first.
fn choose(watched: &mut BTreeMap<TenantId, Of>, tenants: &Table) {
    let worth_it = |id: TenantId| -> Option<(&Pool, PolicyKind)> {
        let (pool, (policy, _)) = tenants.pool(id).zip(tenants.terms(id))?;
        (pool.budget() != u64::MAX && PolicyKind::ALL.contains(&policy)).then_some((pool, policy))
    };
    watched.retain(|id, of| worth_it(*id).is_some_and(|(_, policy)| policy == of.shadows.policy()));
    for id in tenants.ids() {
        let Some((pool, policy)) = worth_it(id).filter(|_| !watched.contains_key(&id)) else { continue };
        let has_room =
            |id: &TenantId| worth_it(*id).is_some_and(|(pool, _)| pool.used() < pool.budget() / 10 * 9);
        if watched.len() == MOST
            && !has_room(&id)
            && let Some(other) = watched.keys().copied().find(has_room)
        {
            watched.remove(&other);
        }
        if watched.len() < MOST {
            watched.insert(id, Of { shadows: Shadows::new(policy, pool), models: Arc::default() });
        }
    }
}
