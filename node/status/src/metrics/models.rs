//! The metrics about eviction models and their trainer. They come from the cluster metadata, so every node reports the same.
//!
//! Events are exported as timestamps. A counter would fall when the cluster forgets an old model, and a node that has just
//! started could not show an increase.

use super::{catalog, page::Page};
use predis_cluster::Running;
use predis_meta::{Model, ModelStatus};
use predis_model::document::short;
use std::collections::BTreeMap;

const STATUSES: [ModelStatus; 6] = [
    ModelStatus::Candidate,
    ModelStatus::Trial,
    ModelStatus::Production,
    ModelStatus::Retired,
    ModelStatus::Refused,
    ModelStatus::RolledBack,
];

/// A tenant's models by their ids.
type TenantModels<'a> = BTreeMap<&'a str, &'a Model>;

/// When an event happened, and to which model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Occurrence<'a> {
    at_ms: u64,
    model: &'a str,
}

pub(super) fn write(page: &mut Page, running: &Running) {
    let state = running.serving.meta.published().state;
    let now_ms = running.serving.clock.wall_ms();
    let has_trainer = state.active_trainer(now_ms).is_some();
    page.family(&catalog::TRAINER_ACTIVE, &[([], u8::from(has_trainer))]);

    let mut by_tenant: BTreeMap<&str, TenantModels<'_>> = BTreeMap::new();
    for (id, model) in state.models() {
        if let Some(tenant) = state.tenants().get(&model.tenant) {
            by_tenant.entry(&tenant.name).or_default().insert(id, model);
        }
    }
    let status_names = STATUSES.map(|status| status.to_string());
    let mut counts = Vec::new();
    let mut events = Vec::new();
    for (&tenant, models) in &by_tenant {
        for (status, name) in STATUSES.iter().zip(&status_names) {
            let count = models.values().filter(|model| model.status == *status).count();
            counts.push(([("tenant", tenant), ("status", name.as_str())], count));
        }
        for (event, Occurrence { at_ms, model }) in latest_events(models) {
            events
                .push(([("tenant", tenant), ("event", event), ("model", short(model))], at_ms as f64 / 1e3));
        }
    }
    page.family(&catalog::MODELS, &counts);
    page.family(&catalog::MODEL_EVENT_TIMESTAMP_SECONDS, &events);
}

/// Returns the latest occurrence of each kind of event that the models' present states show.
fn latest_events<'a>(models: &TenantModels<'a>) -> BTreeMap<&'static str, Occurrence<'a>> {
    // A rollback puts the previous model back into production in the same command, which is not a promotion.
    let is_rollback_time = |at_ms| {
        models.values().any(|model| model.status == ModelStatus::RolledBack && model.changed_at_ms == at_ms)
    };
    let mut latest = BTreeMap::new();
    for (&id, model) in models {
        let mut record = |event: &'static str, at_ms: u64| {
            let occurrence = Occurrence { at_ms, model: id };
            let newest = latest.entry(event).or_insert(occurrence);
            *newest = occurrence.max(*newest);
        };
        record("candidate", model.added_at_ms);
        if let Some(trial) = &model.trial {
            record("experiment", trial.began_at_ms);
        }
        match model.status {
            ModelStatus::Production if !is_rollback_time(model.changed_at_ms) => {
                record("promotion", model.changed_at_ms)
            }
            ModelStatus::Refused => record("rejection", model.changed_at_ms),
            ModelStatus::RolledBack => record("rollback", model.changed_at_ms),
            _ => {}
        }
    }
    latest
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_meta::Trial;

    fn model(status: ModelStatus, added_at_ms: u64, changed_at_ms: u64) -> Model {
        let trial = Trial { share: 1_000, salt: 0, began_at_ms: added_at_ms + 1, ends_at_ms: 99 };
        Model {
            tenant: Default::default(),
            status,
            trial: (status == ModelStatus::Trial).then_some(trial),
            reason: String::new(),
            document: None,
            source: String::new(),
            added_at_ms,
            changed_at_ms,
        }
    }

    fn events(models: &[Model]) -> Vec<String> {
        let latest = latest_events(&["a", "b", "c", "d"].into_iter().zip(models).collect());
        latest.iter().map(|(event, Occurrence { at_ms, model })| format!("{event} {model} {at_ms}")).collect()
    }

    #[test]
    fn only_the_latest_event_of_each_kind_is_reported() {
        let models = [
            model(ModelStatus::Refused, 30, 35),
            model(ModelStatus::Trial, 40, 45),
            model(ModelStatus::Refused, 20, 25),
            model(ModelStatus::Production, 10, 15),
        ];
        assert_eq!(
            events(&models),
            ["candidate b 40", "experiment b 41", "promotion d 15", "rejection a 35"]
        );
    }

    #[test]
    fn a_model_that_a_rollback_restores_is_not_promoted() {
        let models = [model(ModelStatus::Production, 10, 30), model(ModelStatus::RolledBack, 20, 30)];
        assert_eq!(events(&models), ["candidate b 20", "rollback b 30"]);
    }
}
