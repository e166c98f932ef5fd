//! Decides the trainer's next step for each tenant, from what the nodes report. It has no side effects.
//!
//! ```text
//!   no model yet, drift, or retraining is due          -> Train: a better candidate, if there is one
//!   its shadow cache is ahead of the control's         -> StartExperiment: it manages a share of the keys
//!   it still has, and latency and errors are as before -> Promote: it manages all keys, on probation
//!   it has not, or they are not                        -> Reject
//!   on probation it falls behind, or harms either      -> RollBack
//! ```
//! The shadow caches of both arms see the same requests, so any difference is due to the model. They are compared by origin
//! time if miss costs differ, and otherwise by hits.

mod experiment;
mod health;
mod probation;
mod progress;
mod reports;
#[cfg(test)]
mod simulated;
mod snapshot;
mod step;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use predis_model::comparison::Objective;
use predis_proto::admin::ModelStatus;

use crate::evidence::is_under_test;
use experiment::Experiment;
use health::Health;
use probation::Probation;
pub(crate) use reports::Reports;
pub(crate) use snapshot::{DEFAULT_TENANT, Snapshot};
pub use step::{Occasion, Step};

/// The pauses between the searches for a tenant's first model. Each has more traffic to replay than the one before. After the
/// last, only drift and the schedule lead to a search.
const FIRST_MODEL_PAUSES_MS: [u64; 4] = [30_000, 60_000, 180_000, 600_000];

/// The settings for training and evaluating models.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct TrainerSettings {
    /// The lift that a model must reach, as a difference of hit ratios from 0 to 1, weighted by the objective.
    pub min_gain: f64,
    /// The share of the keys that a model manages in its experiment, out of 10,000.
    pub share: u32,
    /// How long a model may take to prove itself, in shadow caches and again on real keys.
    pub max_duration_ms: u64,
    /// The interval at which a candidate is trained even without drift.
    pub interval_ms: u64,
    /// The minimum interval between two candidates.
    pub pause_ms: u64,
    /// How long after its promotion a model is rolled back if it does harm.
    pub probation_ms: u64,
    /// Whether latency and errors count as harm. They differ from run to run, so reproducible runs ignore them.
    pub checks_health: bool,
    /// Whether a tenant that has never had a model gets a search as soon as its cache is full.
    pub seeks_first_model: bool,
}

impl Default for TrainerSettings {
    fn default() -> TrainerSettings {
        const MINUTE_MS: u64 = 60_000;
        TrainerSettings {
            min_gain: 0.001,
            share: 1_000,
            max_duration_ms: 24 * 60 * MINUTE_MS,
            interval_ms: 24 * 60 * MINUTE_MS,
            pause_ms: 3 * MINUTE_MS,
            probation_ms: 15 * MINUTE_MS,
            checks_health: true,
            seeks_first_model: false,
        }
    }
}

/// The searches for a tenant's first model.
#[derive(Clone, Copy, Default)]
struct FirstModel {
    /// The number of searches so far.
    searches: usize,
    /// The time of the next one.
    due_ms: u64,
}

impl FirstModel {
    /// Returns the state after a search that has ended at `at_ms`, or `None` if that was the last.
    fn after_search(self, at_ms: u64) -> Option<FirstModel> {
        let pause_ms = FIRST_MODEL_PAUSES_MS.get(self.searches)?;
        Some(FirstModel { searches: self.searches + 1, due_ms: at_ms.saturating_add(*pause_ms) })
    }
}

/// The trainer's state for one tenant.
#[derive(Default)]
struct Tenant {
    experiment: Option<Experiment>,
    probation: Option<Probation>,
    health: Health,
    /// The tenant's production model at the last poll.
    production: Option<String>,
    /// The time of the last poll, or 0 before the first.
    polled_at_ms: u64,
    /// The number of times that each node has detected drift.
    drifts: BTreeMap<u64, u64>,
    /// Whether drift was detected since the last candidate was trained.
    is_after_drift: bool,
    /// Whether the nodes compared caches by origin time at the last poll.
    weighs_costs: bool,
    /// The latest time for the next candidate.
    due_ms: u64,
    /// The earliest time for the next candidate.
    not_before_ms: u64,
    /// It takes the place of drift and the schedule until a model is promoted, or the searches for one are used up.
    first_model: Option<FirstModel>,
}

/// The trainer's state for all tenants.
pub(crate) struct Plan {
    settings: TrainerSettings,
    tenants: BTreeMap<String, Tenant>,
    /// The evidence behind the steps, which the trainer publishes.
    pub(crate) reports: Reports,
}

impl Plan {
    /// Creates a plan that has seen no poll yet.
    pub(crate) fn new(settings: TrainerSettings) -> Plan {
        Plan { settings, tenants: BTreeMap::new(), reports: Reports::default() }
    }

    /// Returns the steps that are due after this poll. A step is returned again until it has been executed.
    pub(crate) fn next(&mut self, snapshot: &Snapshot) -> Vec<Step> {
        let settings = &self.settings;
        let names = snapshot.tenants();
        self.tenants.retain(|name, _| names.contains(name.as_str()) || !snapshot.have_all_replied());
        let steps = names.into_iter().filter_map(|name| {
            let tenant =
                self.tenants.entry(name.to_owned()).or_insert_with(|| Tenant::new(settings, name, snapshot));
            tenant.next(settings, name, snapshot)
        });
        let steps = steps.collect();
        let running = self.tenants.values().filter_map(|tenant| {
            let experiment = tenant.experiment.as_ref()?;
            is_under_test(snapshot.model(experiment.id())?.status())
                .then(|| experiment.report(settings, snapshot, tenant.promotion_obstacle(settings)))
        });
        self.reports.update(snapshot, running.collect());
        let probations = self.tenants.values().filter_map(|tenant| tenant.probation.as_ref());
        let probations = probations.map(|probation| (probation.id().to_owned(), probation.report()));
        self.reports.update_probations(snapshot, probations.collect());
        steps
    }

    /// Returns the settings.
    pub(crate) fn settings(&self) -> &TrainerSettings {
        &self.settings
    }

    /// Records that a step has been executed.
    pub(crate) fn done(&mut self, step: &Step, at_ms: u64) {
        if let Step::Train { tenant, .. } | Step::KeepModel { tenant, .. } = step
            && let Some(tenant) = self.tenants.get_mut(tenant)
        {
            // A search for a first model may have had too little of the new workload, so a drift stays due.
            tenant.is_after_drift &= tenant.first_model.is_some();
            tenant.first_model = tenant.first_model.and_then(|first| first.after_search(at_ms));
            tenant.due_ms = at_ms.saturating_add(self.settings.interval_ms);
            tenant.not_before_ms = at_ms.saturating_add(self.settings.pause_ms);
        }
    }
}

impl Tenant {
    /// Continues the schedule of the previous trainer, by the dates of the tenant's models.
    fn new(settings: &TrainerSettings, name: &str, snapshot: &Snapshot) -> Tenant {
        let models = snapshot.models.iter().filter(|model| model.tenant == name);
        let trained_at_ms =
            models.map(|model| model.added_at_ms).max().unwrap_or(u64::MAX).min(snapshot.at_ms);
        let has_had_model = [ModelStatus::Production, ModelStatus::RolledBack]
            .into_iter()
            .any(|status| snapshot.ids(name, status).next().is_some());
        Tenant {
            due_ms: trained_at_ms.saturating_add(settings.interval_ms),
            first_model: (settings.seeks_first_model && !has_had_model).then(FirstModel::default),
            ..Tenant::default()
        }
    }

    fn next(&mut self, settings: &TrainerSettings, name: &str, snapshot: &Snapshot) -> Option<Step> {
        let has_drifted = self.note_drifts(name, snapshot);
        self.note_promotion(settings, name, snapshot);
        let on_real_keys = snapshot.ids(name, ModelStatus::Trial).next();
        let harm = self
            .health
            .harm(snapshot, on_real_keys.is_some() || self.probation.is_some())
            .filter(|_| settings.checks_health);
        if let Some((id, reason)) = on_real_keys.zip(harm.clone()) {
            return Some(Step::Reject { id: id.to_owned(), reason });
        }
        if let Some(probation) = &mut self.probation
            && let Some(reason) = harm.or(probation.evaluate(name, snapshot))
        {
            return Some(Step::RollBack { id: probation.id().to_owned(), reason });
        }
        // Of several candidates, the nodes take the one with the lowest id first.
        let under_test = on_real_keys.or_else(|| snapshot.ids(name, ModelStatus::Candidate).min());
        self.experiment.take_if(|experiment| {
            Some(experiment.id()) != under_test || experiment.is_outdated(name, snapshot)
        });
        if let Some(id) = under_test {
            let experiment = self.experiment.get_or_insert_with(|| Experiment::new(id, name, snapshot));
            let step = experiment.next(settings, name, snapshot, on_real_keys.is_some(), has_drifted);
            let must_wait = self.promotion_obstacle(settings).is_some();
            return step.filter(|step| !(must_wait && matches!(step, Step::Promote { .. })));
        }
        self.occasion(snapshot.at_ms).map(|occasion| Step::Train { tenant: name.to_owned(), occasion })
    }

    /// Returns why a candidate is due, if one is.
    fn occasion(&self, now_ms: u64) -> Option<Occasion> {
        if let Some(first) = self.first_model {
            (now_ms >= first.due_ms).then_some(Occasion::FirstModel)
        } else if now_ms >= self.due_ms {
            Some(Occasion::Schedule)
        } else {
            (self.is_after_drift && now_ms >= self.not_before_ms).then_some(Occasion::Drift)
        }
    }

    /// Says what a promotion must wait for, apart from the result of its experiment.
    fn promotion_obstacle(&self, settings: &TrainerSettings) -> Option<&'static str> {
        if settings.checks_health && self.health.is_worse() {
            Some("latency and errors to return to normal")
        } else if self.probation.as_ref().is_some_and(Probation::is_behind) {
            // Beating a harmful model proves little, and a promotion would delete the model that a rollback restores.
            Some("a decision on the production model, which is behind on probation")
        } else {
            None
        }
    }

    /// Returns true if a node has detected drift since the last poll.
    fn note_drifts(&mut self, name: &str, snapshot: &Snapshot) -> bool {
        let mut has_drifted = false;
        for (node, judgement) in snapshot.shadow_reports(name) {
            has_drifted |=
                self.drifts.insert(node, judgement.drifts).is_some_and(|before| before < judgement.drifts);
        }
        self.is_after_drift |= has_drifted;
        // Costs may have begun to differ before this trainer started, or while the tenant or an old node ruled them out.
        if snapshot.have_all_replied() {
            let weighs_costs = snapshot.objective(name) == Objective::OriginTime;
            if weighs_costs && !self.weighs_costs {
                self.is_after_drift = true;
                self.first_model.iter_mut().for_each(|first| first.due_ms = 0);
            }
            self.weighs_costs = weighs_costs;
        }
        has_drifted
    }

    /// Starts the probation of a newly promoted model, or continues the one that a previous trainer began.
    fn note_promotion(&mut self, settings: &TrainerSettings, name: &str, snapshot: &Snapshot) {
        let production = snapshot.ids(name, ModelStatus::Production).next();
        if self.production.as_deref() != production {
            self.production = production.map(str::to_owned);
            if self.first_model.take().is_some() {
                self.is_after_drift = false;
            }
            let promoted =
                production.and_then(|id| snapshot.model(id)).filter(|model| !snapshot.was_restored(model));
            self.probation = promoted.map(|model| {
                // It was promoted since the last poll, whatever the difference between the cluster's clock and this one.
                let promoted_at_ms = model.changed_at_ms.max(self.polled_at_ms).min(snapshot.at_ms);
                let ends_at_ms = promoted_at_ms.saturating_add(settings.probation_ms);
                Probation::new(
                    &model.id,
                    ends_at_ms,
                    snapshot.objective(name),
                    snapshot.nodes_in_fallback(name),
                )
            });
        }
        self.polled_at_ms = snapshot.at_ms;
        self.probation.take_if(|probation| probation.has_ended(snapshot.at_ms));
    }
}
