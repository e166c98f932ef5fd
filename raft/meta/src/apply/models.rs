//! Applies the lifecycle of eviction models: add, experiment, promote, reject and roll back.
//!
//! A tenant has at most one model in production and one in an experiment. The proposer decides which model is better.

use crate::{
    ClusterState, Model, ModelStatus, Outcome, Rejected, Trial,
    limits::{self, MAX_MODELS, ensure, ensure_below_limit},
};
use ModelStatus::{Candidate, Production, Refused, Retired, RolledBack};
use predis_types::{
    TenantId,
    planted::{self, Bug},
};

pub(super) fn add(
    state: &mut ClusterState,
    at_ms: u64,
    id: &str,
    tenant: TenantId,
    document: &str,
    source: &str,
) -> Result<Outcome, Rejected> {
    limits::model_id(id)?;
    limits::model_document(document)?;
    limits::model_source(source)?;
    if !state.tenants.contains_key(&tenant) {
        return Err(Rejected::UnknownTenant { tenant });
    }
    if state.models.contains_key(id) {
        return Err(Rejected::Taken { what: "model".into(), name: id.to_owned() });
    }
    prune_if_full(state)?;
    let model = Model {
        tenant,
        status: Candidate,
        trial: None,
        reason: String::new(),
        document: Some(document.to_owned()),
        source: source.to_owned(),
        added_at_ms: at_ms,
        changed_at_ms: at_ms,
    };
    state.models.insert(id.to_owned(), model);
    Ok(Outcome::Done)
}

/// At [`MAX_MODELS`], makes room by removing the least recently changed model that has no `document`. Fails if there is none.
fn prune_if_full(state: &mut ClusterState) -> Result<(), Rejected> {
    if state.models.len() < MAX_MODELS {
        return Ok(());
    }
    let obsolete = state.models.iter().filter(|(_, model)| model.document.is_none());
    match obsolete.min_by_key(|(id, model)| (model.changed_at_ms, *id)).map(|(id, _)| id.clone()) {
        Some(id) => drop(state.models.remove(&id)),
        None => ensure_below_limit("model", state.models.len(), MAX_MODELS)?,
    }
    Ok(())
}

pub(super) fn start_experiment(
    state: &mut ClusterState,
    at_ms: u64,
    id: &str,
    share: u16,
    salt: u64,
    ends_at_ms: u64,
) -> Result<Outcome, Rejected> {
    limits::share(share)?;
    ensure(ends_at_ms > at_ms, "ends_at_ms", ends_at_ms, "must be after at_ms")?;
    let model = find(state, id)?;
    // A running experiment keeps its hash salt, so that changing its share of keys does not reshuffle test and control keys.
    let (began_at_ms, salt) = match (&model.trial, model.status) {
        (Some(trial), _) => (trial.began_at_ms, trial.salt),
        (None, Candidate) => (at_ms, salt),
        (None, Production | Retired) if planted::active(Bug::ModelRevived) => (at_ms, salt),
        (None, status) => return Err(wrong_status(id, status)),
    };
    let conflict = state.models.iter().find(|(other, model)| {
        *other != id && model.trial.is_some() && Some(model.tenant) == state.models.get(id).map(|m| m.tenant)
    });
    if let Some((other, _)) = conflict {
        return Err(Rejected::Taken { what: "experiment slot held by model".into(), name: other.clone() });
    }
    let model = find(state, id)?;
    model.status = ModelStatus::Trial;
    model.changed_at_ms = at_ms;
    model.trial = Some(Trial { share, salt, began_at_ms, ends_at_ms });
    Ok(Outcome::Done)
}

pub(super) fn promote(
    state: &mut ClusterState,
    at_ms: u64,
    id: &str,
    reason: &str,
) -> Result<Outcome, Rejected> {
    limits::reason(reason)?;
    let model = find(state, id)?;
    if model.trial.is_none() {
        return Err(wrong_status(id, model.status));
    }
    let tenant = model.tenant;
    for other in state.models.values_mut().filter(|other| other.tenant == tenant) {
        match other.status {
            // Keep the content of the model that is being replaced, because a rollback would return it to production.
            Production => set_status(other, at_ms, Retired, "a better one has replaced it"),
            Retired => other.document = None,
            _ => {}
        }
    }
    set_status(find(state, id)?, at_ms, Production, reason);
    Ok(Outcome::Done)
}

pub(super) fn reject(
    state: &mut ClusterState,
    at_ms: u64,
    id: &str,
    reason: &str,
) -> Result<Outcome, Rejected> {
    limits::reason(reason)?;
    let model = find(state, id)?;
    if !matches!(model.status, Candidate | ModelStatus::Trial) {
        return Err(wrong_status(id, model.status));
    }
    set_status(model, at_ms, Refused, reason);
    model.document = None;
    Ok(Outcome::Done)
}

pub(super) fn roll_back(
    state: &mut ClusterState,
    at_ms: u64,
    id: &str,
    reason: &str,
) -> Result<Outcome, Rejected> {
    limits::reason(reason)?;
    let model = find(state, id)?;
    if model.status != Production {
        return Err(wrong_status(id, model.status));
    }
    let tenant = model.tenant;
    set_status(model, at_ms, RolledBack, reason);
    model.document = None;
    let is_previous =
        |model: &&mut Model| model.tenant == tenant && model.status == Retired && model.document.is_some();
    if let Some(previous) = state.models.values_mut().find(is_previous) {
        set_status(previous, at_ms, Production, "the one after it was rolled back");
    }
    Ok(Outcome::Done)
}

fn set_status(model: &mut Model, at_ms: u64, status: ModelStatus, reason: &str) {
    model.status = status;
    model.changed_at_ms = at_ms;
    model.trial = None;
    reason.clone_into(&mut model.reason);
}

fn find<'a>(state: &'a mut ClusterState, id: &str) -> Result<&'a mut Model, Rejected> {
    state.models.get_mut(id).ok_or_else(|| Rejected::UnknownModel { id: id.chars().take(64).collect() })
}

fn wrong_status(id: &str, status: ModelStatus) -> Rejected {
    Rejected::ModelMoved { id: id.to_owned(), status }
}
