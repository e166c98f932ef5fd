//! Decides the trainer's next step for each tenant, from what the nodes report. It has no side effects.
//!
//! ```text
//!   drift was detected, or retraining is due           -> Learn: a better candidate, if there is one
//!   its shadow cache is ahead of the control's         -> Try: it manages a share of the keys
//!   it still has, and latency and errors are as before -> Promote: it manages all keys, on probation
//!   it has not, or they are not                        -> Refuse
//!   on probation it falls behind, or harms either      -> RollBack
//! ```
//! The shadow caches of both arms see the same requests, so any difference is due to the model. They are compared by origin
//! time if miss costs differ, and otherwise by hits.

mod experiment;
mod health;
mod look;
mod probation;
mod progress;
mod reports;
#[cfg(test)]
mod simulated;
mod step;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use predis_model::comparison::Objective;
use predis_proto::admin::ModelStatus;

use crate::evidence::is_under_test;
use experiment::Experiment;
use health::Health;
pub(crate) use look::Look;
use probation::Probation;
pub(crate) use reports::Reports;
pub use step::Step;

/// The settings for training and evaluating models.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Terms {
    /// The lift that a model must reach, as a difference of hit ratios from 0 to 1, weighted by the objective.
    pub least_gain: f64,
    /// The share of the keys that a model manages in its experiment, out of 10,000.
    pub share: u32,
    /// How long a model may take to prove itself, in shadow caches and again on real keys.
    pub longest_ms: u64,
    /// The interval at which a candidate is trained even without drift.
    pub every_ms: u64,
    /// The minimum interval between two candidates.
    pub pause_ms: u64,
    /// How long after its promotion a model is rolled back if it does harm.
    pub probation_ms: u64,
    /// Whether latency and errors count as harm. They differ from run to run, so reproducible runs ignore them.
    pub heeds_health: bool,
}

impl Default for Terms {
    fn default() -> Terms {
        const MINUTE_MS: u64 = 60_000;
        Terms {
            least_gain: 0.001,
            share: 1_000,
            longest_ms: 24 * 60 * MINUTE_MS,
            every_ms: 24 * 60 * MINUTE_MS,
            pause_ms: 3 * MINUTE_MS,
            probation_ms: 15 * MINUTE_MS,
            heeds_health: true,
        }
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
    has_changed: bool,
    /// Whether the nodes compared caches by origin time at the last poll.
    weighs_costs: bool,
    /// The latest time for the next candidate.
    due_ms: u64,
    /// The earliest time for the next candidate.
    not_before_ms: u64,
}

/// The trainer's state for all tenants.
pub(crate) struct Plan {
    terms: Terms,
    tenants: BTreeMap<String, Tenant>,
    /// The evidence behind the steps, which the trainer publishes.
    pub(crate) reports: Reports,
}

impl Plan {
    /// Creates a plan that has seen no poll yet.
    pub(crate) fn new(terms: Terms) -> Plan {
        Plan { terms, tenants: BTreeMap::new(), reports: Reports::default() }
    }

    /// Returns the steps that are due after this poll. A step is returned again until it has been executed.
    pub(crate) fn next(&mut self, look: &Look) -> Vec<Step> {
        let terms = &self.terms;
        let names = look.tenants();
        self.tenants.retain(|name, _| names.contains(name.as_str()) || !look.have_all_replied());
        let steps = names.into_iter().filter_map(|name| {
            let tenant =
                self.tenants.entry(name.to_owned()).or_insert_with(|| Tenant::new(terms, name, look));
            tenant.next(terms, name, look)
        });
        let steps = steps.collect();
        let running = self.tenants.values().filter_map(|tenant| {
            let experiment = tenant.experiment.as_ref()?;
            is_under_test(look.model(experiment.id())?.status())
                .then(|| experiment.report(terms, look, tenant.promotion_obstacle(terms)))
        });
        self.reports.update(look, running.collect());
        let probations = self.tenants.values().filter_map(|tenant| tenant.probation.as_ref());
        let probations = probations.map(|probation| (probation.id().to_owned(), probation.report()));
        self.reports.update_probations(look, probations.collect());
        steps
    }

    /// Returns the settings.
    pub(crate) fn terms(&self) -> &Terms {
        &self.terms
    }

    /// Records that a step has been executed.
    pub(crate) fn done(&mut self, step: &Step, at_ms: u64) {
        if let Step::Learn { tenant, .. } | Step::KeepModel { tenant, .. } = step
            && let Some(tenant) = self.tenants.get_mut(tenant)
        {
            tenant.has_changed = false;
            tenant.due_ms = at_ms.saturating_add(self.terms.every_ms);
            tenant.not_before_ms = at_ms.saturating_add(self.terms.pause_ms);
        }
    }
}

impl Tenant {
    /// Continues the schedule of the previous trainer, by the dates of the tenant's models.
    fn new(terms: &Terms, name: &str, look: &Look) -> Tenant {
        let models = look.models.iter().filter(|model| model.tenant == name);
        let trained_at_ms = models.map(|model| model.added_at_ms).max().unwrap_or(u64::MAX).min(look.at_ms);
        Tenant { due_ms: trained_at_ms.saturating_add(terms.every_ms), ..Tenant::default() }
    }

    fn next(&mut self, terms: &Terms, name: &str, look: &Look) -> Option<Step> {
        let has_drifted = self.note_drifts(name, look);
        self.note_promotion(terms, name, look);
        let on_real_keys = look.ids(name, ModelStatus::Trial).next();
        let harm = self
            .health
            .harm(look, on_real_keys.is_some() || self.probation.is_some())
            .filter(|_| terms.heeds_health);
        if let Some((id, reason)) = on_real_keys.zip(harm.clone()) {
            return Some(Step::Refuse { id: id.to_owned(), reason });
        }
        if let Some(probation) = &mut self.probation
            && let Some(reason) = harm.or(probation.evaluate(name, look))
        {
            return Some(Step::RollBack { id: probation.id().to_owned(), reason });
        }
        // Of several candidates, the nodes take the one with the lowest id first.
        let under_test = on_real_keys.or_else(|| look.ids(name, ModelStatus::Candidate).min());
        self.experiment
            .take_if(|experiment| Some(experiment.id()) != under_test || experiment.is_outdated(name, look));
        if let Some(id) = under_test {
            let experiment = self.experiment.get_or_insert_with(|| Experiment::new(id, name, look));
            let step = experiment.next(terms, name, look, on_real_keys.is_some(), has_drifted);
            let must_wait = self.promotion_obstacle(terms).is_some();
            return step.filter(|step| !(must_wait && matches!(step, Step::Promote { .. })));
        }
        let is_due = look.at_ms >= self.due_ms;
        (is_due || self.has_changed && look.at_ms >= self.not_before_ms)
            .then(|| Step::Learn { tenant: name.to_owned(), has_changed: !is_due })
    }

    /// Says what a promotion must wait for, apart from the result of its experiment.
    fn promotion_obstacle(&self, terms: &Terms) -> Option<&'static str> {
        if terms.heeds_health && self.health.is_worse() {
            Some("latency and errors to return to normal")
        } else if self.probation.as_ref().is_some_and(Probation::is_behind) {
            // Beating a harmful model proves little, and a promotion would delete the model that a rollback restores.
            Some("a decision on the production model, which is behind on probation")
        } else {
            None
        }
    }

    /// Returns true if a node has detected drift since the last poll.
    fn note_drifts(&mut self, name: &str, look: &Look) -> bool {
        let mut has_drifted = false;
        for (node, judgement) in look.judgements(name) {
            has_drifted |=
                self.drifts.insert(node, judgement.drifts).is_some_and(|before| before < judgement.drifts);
        }
        self.has_changed |= has_drifted;
        // Costs may have begun to differ before this trainer started, or while the tenant or an old node ruled them out.
        if look.have_all_replied() {
            let weighs_costs = look.objective(name) == Objective::OriginTime;
            self.has_changed |= weighs_costs && !self.weighs_costs;
            self.weighs_costs = weighs_costs;
        }
        has_drifted
    }

    /// Starts the probation of a newly promoted model, or continues the one that a previous trainer began.
    fn note_promotion(&mut self, terms: &Terms, name: &str, look: &Look) {
        let production = look.ids(name, ModelStatus::Production).next();
        if self.production.as_deref() != production {
            self.production = production.map(str::to_owned);
            let promoted = production.and_then(|id| look.model(id)).filter(|model| !look.was_restored(model));
            self.probation = promoted.map(|model| {
                // It was promoted since the last poll, whatever the difference between the cluster's clock and this one.
                let promoted_at_ms = model.changed_at_ms.max(self.polled_at_ms).min(look.at_ms);
                let ends_at_ms = promoted_at_ms.saturating_add(terms.probation_ms);
                Probation::new(&model.id, ends_at_ms, look.objective(name), look.nodes_in_fallback(name))
            });
        }
        self.polled_at_ms = look.at_ms;
        self.probation.take_if(|probation| probation.has_ended(look.at_ms));
    }
}
