//! Which models decide for a tenant, and how its pool takes up others.
//!
//! Does not know where models come from, nor whether they are any good.

use predis_policy::{Model, Pool};
use predis_types::planted::{self, Bug};
use std::sync::Arc;

/// A model by its id.
#[derive(Clone, Debug)]
pub struct Known {
    /// Its id.
    pub id: String,
    /// What it says.
    pub model: Arc<Model>,
}

impl PartialEq for Known {
    fn eq(&self, other: &Known) -> bool {
        self.id == other.id
    }
}

/// A model that decides for some keys.
#[derive(Clone, Debug, PartialEq)]
pub struct Tried {
    /// Which one.
    pub known: Known,
    /// For how many of 10,000 keys.
    pub share: u16,
    /// By what they are drawn.
    pub salt: u64,
}

/// The models of a tenant whose policy is `learned`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Models {
    /// With which one it begins, unless with the one that all begin with.
    pub production: Option<Known>,
    /// Whether that one is the default tenant's, and was never tried on this one's traffic.
    pub is_shared: bool,
    /// Which one is tried on some of its keys.
    pub trial: Option<Tried>,
    /// Which one is tried in shadows alone.
    pub candidate: Option<Known>,
}

impl Models {
    /// The one that shadows try.
    pub(super) fn in_shadows(&self) -> Option<&Known> {
        self.trial.as_ref().map(|tried| &tried.known).or(self.candidate.as_ref())
    }

    /// Gives a pool the next model in production. What the tenant has counted is given up for a model of its own only.
    pub(super) fn replace_production(&self, next: &Models, pool: &Pool) {
        let model = next.production.as_ref().map_or_else(Model::start, |known| known.model.clone());
        let has_own = |models: &Models| models.production.is_some() && !models.is_shared;
        if has_own(self) || has_own(next) { pool.begin_with(model, false) } else { pool.lean_on(model) }
    }

    /// Has a pool go on from these models with others.
    pub(super) fn become_in(&self, next: &Models, pool: &Pool) {
        let tried = |models: &Models| models.trial.as_ref().map(|tried| tried.known.clone());
        let (before, after) = (tried(self), tried(next));
        let is_promoted = before.is_some() && before == next.production && self.production != next.production;
        if before.is_some() && before != after {
            pool.end_trial(is_promoted);
        }
        if self.production != next.production && !is_promoted {
            self.replace_production(next, pool);
        }
        match &next.trial {
            Some(Tried { known, share, salt }) if before != after => {
                pool.begin_trial(known.model.clone(), *share, *salt)
            }
            Some(_) if planted::active(Bug::ShareNotFollowed) => {}
            Some(Tried { share, salt, .. }) => pool.set_share(*share, *salt),
            None => {}
        }
    }
}
