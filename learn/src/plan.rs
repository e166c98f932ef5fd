//! What is to be done about a cluster's models next, by what its nodes say; pure.
//!
//! ```text
//!   the traffic has changed, or it is time      -> Learn: a candidate, which nodes try in their shadow caches
//!   its shadow hits more often                  -> Try: it decides for some keys
//!   it still does, and nodes serve as before    -> Promote: for all
//!   it does not, or they do not                 -> Refuse
//!   soon after, a plain policy stands in, or nodes serve worse -> RollBack
//! ```
//! Shadows of candidate and control see the same requests, so what differs is the model. Does not know how nodes are asked.

mod experiment;
mod health;
mod look;
mod progress;
mod reports;
mod step;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use predis_proto::admin::ModelStatus;

use crate::evidence::is_under_test;
use experiment::Experiment;
use health::Health;
pub(crate) use look::Look;
pub(crate) use reports::Reports;
pub use step::Step;

/// By what a candidate is made and judged.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Terms {
    /// By how much its hit ratio must be higher, from 0 to 1.
    pub least_gain: f64,
    /// For how many of 10,000 keys it decides on trial.
    pub share: u32,
    /// How long one may take to show that it is better, in shadows and again on trial.
    pub longest_ms: u64,
    /// How often one is made though nothing has changed.
    pub every_ms: u64,
    /// How long after one was made no other is.
    pub pause_ms: u64,
    /// How long after a promotion trouble is taken to be its fault.
    pub probation_ms: u64,
    /// Whether latency and errors count. They differ from run to run.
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

/// A model that was promoted a short while ago.
struct Probation {
    id: String,
    until_ms: u64,
    /// The nodes where a plain policy stood in before.
    excused: BTreeSet<u64>,
}

/// What is known of one tenant.
#[derive(Default)]
struct Tenant {
    experiment: Option<Experiment>,
    probation: Option<Probation>,
    health: Health,
    /// The models that were seen in production: one that comes back by a rollback is not on probation.
    promoted: BTreeSet<String>,
    /// How often the traffic has changed, by node, and whether it has since the last candidate.
    drifts: BTreeMap<u64, u64>,
    has_changed: bool,
    /// When the next candidate is made at the latest, and at the earliest.
    due_ms: u64,
    not_before_ms: u64,
}

/// The trainer's mind.
pub(crate) struct Plan {
    terms: Terms,
    tenants: BTreeMap<String, Tenant>,
    /// The evidence behind the steps, which the trainer publishes.
    pub(crate) reports: Reports,
}

impl Plan {
    /// One that knows nothing yet.
    pub(crate) fn new(terms: Terms) -> Plan {
        Plan { terms, tenants: BTreeMap::new(), reports: Reports::default() }
    }

    /// What is to be done now. It may be asked as often as one likes, and says the same until that is done.
    pub(crate) fn next(&mut self, look: &Look) -> Vec<Step> {
        let (terms, names) = (&self.terms, look.tenants());
        self.tenants.retain(|name, _| names.contains(name.as_str()) || !look.is_whole());
        let steps = names.into_iter().filter_map(|name| {
            let tenant =
                self.tenants.entry(name.to_owned()).or_insert_with(|| Tenant::new(terms, name, look));
            tenant.next(terms, name, look)
        });
        let steps = steps.collect();
        let running = self.tenants.values().filter_map(|tenant| {
            let experiment = tenant.experiment.as_ref()?;
            is_under_test(look.model(experiment.id())?.status())
                .then(|| experiment.report(terms, look, tenant.is_health_in_doubt(terms)))
        });
        self.reports.update(look, running.collect());
        steps
    }

    /// A step was carried out.
    pub(crate) fn done(&mut self, step: &Step, at_ms: u64) {
        if let Step::Learn { tenant, .. } = step
            && let Some(tenant) = self.tenants.get_mut(tenant)
        {
            tenant.has_changed = false;
            tenant.due_ms = at_ms.saturating_add(self.terms.every_ms);
            tenant.not_before_ms = at_ms.saturating_add(self.terms.pause_ms);
        }
    }
}

impl Tenant {
    /// Goes on from where the trainer before it was, by the dates of the tenant's models.
    fn new(terms: &Terms, name: &str, look: &Look) -> Tenant {
        let models = look.models.iter().filter(|model| model.tenant == name);
        let made_ms = models.clone().map(|model| model.added_at_ms).max().unwrap_or(u64::MAX).min(look.at_ms);
        let proven = models.filter(|model| {
            let is_old = model.changed_at_ms.saturating_add(terms.probation_ms) <= look.at_ms;
            model.status() == ModelStatus::Retired || model.status() == ModelStatus::Production && is_old
        });
        let promoted = proven.map(|model| model.id.clone()).collect();
        Tenant { promoted, due_ms: made_ms.saturating_add(terms.every_ms), ..Tenant::default() }
    }

    fn next(&mut self, terms: &Terms, name: &str, look: &Look) -> Option<Step> {
        let has_drifted = self.note_drifts(name, look);
        self.note_promotion(terms, name, look);
        let tried = look.ids(name, ModelStatus::Trial).next();
        let harm = self
            .health
            .harm(look, tried.is_some() || self.probation.is_some())
            .filter(|_| terms.heeds_health);
        if let Some((id, reason)) = tried.zip(harm.clone()) {
            return Some(Step::Refuse { id: id.to_owned(), reason });
        }
        if let Some(Probation { id, excused, .. }) = &self.probation {
            let beaten = look.stand_ins(name).find(|(node, _)| !excused.contains(node));
            let beaten = beaten.map(|(node, policy)| {
                format!(
                    "node {node} fell back to {policy}, which has had a higher hit ratio since the promotion"
                )
            });
            if let Some(reason) = harm.or(beaten) {
                return Some(Step::RollBack { id: id.clone(), reason });
            }
        }
        // Of several candidates nodes take the one with the lowest id first.
        let judged = tried.or_else(|| look.ids(name, ModelStatus::Candidate).min());
        self.experiment.take_if(|experiment| Some(experiment.id()) != judged);
        if let Some(id) = judged {
            let experiment = self.experiment.get_or_insert_with(|| Experiment::new(id, look));
            let step = experiment.next(terms, (name, look), tried.is_some(), has_drifted);
            let is_in_doubt = self.is_health_in_doubt(terms);
            return step.filter(|step| !(is_in_doubt && matches!(step, Step::Promote { .. })));
        }
        let is_due = look.at_ms >= self.due_ms;
        (is_due || self.has_changed && look.at_ms >= self.not_before_ms)
            .then(|| Step::Learn { tenant: name.to_owned(), has_changed: !is_due })
    }

    /// Returns true if latency or errors have just been worse than usual, which delays a promotion.
    fn is_health_in_doubt(&self, terms: &Terms) -> bool {
        terms.heeds_health && self.health.is_worse()
    }

    /// Whether a node has noticed a change since the last look.
    fn note_drifts(&mut self, name: &str, look: &Look) -> bool {
        let mut has_drifted = false;
        for (node, judgement) in look.judgements(name) {
            has_drifted |=
                self.drifts.insert(node, judgement.drifts).is_some_and(|before| before < judgement.drifts);
        }
        self.has_changed |= has_drifted;
        has_drifted
    }

    fn note_promotion(&mut self, terms: &Terms, name: &str, look: &Look) {
        let production = look.ids(name, ModelStatus::Production).next();
        self.promoted.retain(|id| look.models.iter().any(|model| model.id == *id));
        if let Some(id) = production
            && self.promoted.insert(id.to_owned())
        {
            let excused = look.stand_ins(name).map(|(node, _)| node).collect();
            let until_ms = look.at_ms.saturating_add(terms.probation_ms);
            self.probation = Some(Probation { id: id.to_owned(), until_ms, excused });
        }
        self.probation
            .take_if(|probation| Some(&*probation.id) != production || look.at_ms >= probation.until_ms);
    }
}
