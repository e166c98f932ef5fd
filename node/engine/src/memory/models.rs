//! Describes the models that a tenant's `learned` policy uses, and switches the tenant's pool from one set of models to
//! another.
//!
//! The caller fetches, verifies and evaluates the models.

use predis_policy::{Model, Pool};
use predis_types::planted::{self, Bug};
use std::sync::Arc;

/// An eviction model and its ID. Two values are equal if their IDs are equal.
#[derive(Clone, Debug)]
pub struct NamedModel {
    /// The ID of the model.
    pub id: String,
    /// The model's parameters.
    pub model: Arc<Model>,
}

impl PartialEq for NamedModel {
    fn eq(&self, other: &NamedModel) -> bool {
        self.id == other.id
    }
}

/// An experiment in which a model makes the eviction decisions for a share of a tenant's keys, the treatment arm.
#[derive(Clone, Debug, PartialEq)]
pub struct ModelExperiment {
    /// The model under test.
    pub treatment: NamedModel,
    /// The share of the keys that are in the treatment arm, out of 10,000.
    pub share: u16,
    /// The salt of the hash that assigns keys to the treatment arm.
    pub salt: u64,
}

/// The models of a tenant whose policy is `learned`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Models {
    /// The model that the policy starts from, or `None` for the built-in initial model.
    pub production: Option<NamedModel>,
    /// Whether the production model is inherited from the default tenant and has never been tested on this tenant's traffic.
    pub is_shared: bool,
    /// The experiment that is running on some of the tenant's keys, if any.
    pub experiment: Option<ModelExperiment>,
    /// The model that is evaluated only in a shadow cache, if any.
    pub candidate: Option<NamedModel>,
}

impl Models {
    /// Returns the model that a shadow cache evaluates: the experiment's model if there is one, and otherwise the candidate.
    pub(super) fn shadow_candidate(&self) -> Option<&NamedModel> {
        self.experiment.as_ref().map(|running| &running.treatment).or(self.candidate.as_ref())
    }

    /// Switches `pool` from this production model to the one in `next`. The statistics that the pool has learned are
    /// discarded only if the old or the new model is the tenant's own.
    pub(super) fn replace_production(&self, next: &Models, pool: &Pool) {
        let model = next.production.as_ref().map_or_else(Model::start, |named| named.model.clone());
        let has_own_model = |models: &Models| models.production.is_some() && !models.is_shared;
        if has_own_model(self) || has_own_model(next) {
            pool.reset_to_model(model, false)
        } else {
            pool.set_prior(model)
        }
    }

    /// Switches `pool`, which uses these models, to the models in `next`.
    pub(super) fn transition_to(&self, next: &Models, pool: &Pool) {
        let treatment_of =
            |models: &Models| models.experiment.as_ref().map(|running| running.treatment.clone());
        let old_treatment = treatment_of(self);
        let new_treatment = treatment_of(next);
        let is_promoted =
            old_treatment.is_some() && old_treatment == next.production && self.production != next.production;
        if old_treatment.is_some() && old_treatment != new_treatment {
            pool.end_experiment(is_promoted);
        }
        // Ending an experiment with a promotion already makes its model the pool's production model.
        if self.production != next.production && !is_promoted {
            self.replace_production(next, pool);
        }
        match &next.experiment {
            Some(running) if old_treatment != new_treatment => {
                pool.begin_experiment(running.treatment.model.clone(), running.share, running.salt)
            }
            Some(_) if planted::active(Bug::ShareNotFollowed) => {}
            Some(running) => pool.set_share(running.share, running.salt),
            None => {}
        }
    }
}
