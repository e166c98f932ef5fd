//! Verifies the models in the cluster metadata, and selects those that each tenant's `learned` policy uses.

use predis_meta::{ClusterState, ModelStatus};
use predis_model::{Document, document::short};
use predis_policy::Model;
use predis_settings::{ANY_SIGNER, MODEL_SIGNERS};
use predis_types::{
    TenantId, lock,
    planted::{self, Bug},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use predis_engine::{ModelExperiment, Models, NamedModel};

/// Returns true if `signers`, the value of `model-signers`, accepts the models that `signer` has signed.
pub fn is_trusted(signers: Option<&str>, signer: &str) -> bool {
    signers.is_none_or(|keys| keys == ANY_SIGNER || keys.split(',').any(|key| key.trim() == signer))
}

/// A verified model and its signer's public key.
type Verified = (Arc<Model>, String);

/// Caches the result of verifying each model. It is `None` for a model that cannot be used.
#[derive(Default)]
pub struct ModelCache(Mutex<BTreeMap<String, Option<Verified>>>);

impl ModelCache {
    /// Returns a tenant's models, without those that are invalid or not trusted.
    pub fn of_tenant(&self, state: &ClusterState, tenant: TenantId) -> Models {
        let find = |tenant: TenantId, status: ModelStatus| {
            let (id, model) = state.model_of(tenant, status)?;
            let (verified, signer) = self.verify(id, model.document.as_ref()?)?;
            let is_trusted = is_trusted(MODEL_SIGNERS.stored(state), &signer);
            is_trusted.then(|| (NamedModel { id: id.to_owned(), model: verified }, model))
        };
        let own = find(tenant, ModelStatus::Production);
        // A tenant without an eviction model borrows the default tenant's, unless that model is frozen (it does not adapt).
        let shared = find(TenantId::default(), ModelStatus::Production)
            .filter(|(named, _)| !named.model.settings().is_frozen);
        Models {
            is_shared: own.is_none() && shared.is_some(),
            production: own.or(shared).map(|(named, _)| named),
            experiment: find(tenant, ModelStatus::Trial).and_then(|(named, model)| {
                let trial = model.trial.as_ref()?;
                Some(ModelExperiment { treatment: named, share: trial.share, salt: trial.salt })
            }),
            candidate: find(tenant, ModelStatus::Candidate).map(|(named, _)| named),
        }
    }

    /// Forgets the models that are no longer in the metadata.
    pub fn prune(&self, state: &ClusterState) {
        let mut verified = lock(&self.0);
        verified.retain(|id, _| state.models().contains_key(id));
    }

    fn verify(&self, id: &str, document: &str) -> Option<Verified> {
        let mut verified = lock(&self.0);
        if let Some(cached) = verified.get(id) {
            return cached.clone();
        }
        let read = match Document::read(document) {
            Ok(read) if read.id == id => Some((read.model, read.signer)),
            _ if planted::active(Bug::ModelUnchecked) => Some((Model::start(), String::new())),
            Ok(read) => {
                tracing::warn!(
                    model = short(id),
                    is = short(&read.id),
                    "ignoring a model whose content does not match its id"
                );
                None
            }
            Err(error) => {
                tracing::warn!(model = short(id), %error, "ignoring a model that cannot be loaded");
                None
            }
        };
        verified.insert(id.to_owned(), read.clone());
        read
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::supervisor::tests::cluster_with;
    use predis_meta::{Action, MetaCommand};

    fn apply(state: &mut ClusterState, action: Action) {
        let command = MetaCommand { at_ms: 1, actor: "test".to_owned(), action };
        state.apply(state.applied_index() + 1, &command).unwrap();
    }

    #[test]
    fn a_frozen_model_is_not_shared_with_other_tenants() {
        let key = predis_model::document::key_of_seed(7);
        let document = predis_model::document::sign(&Default::default(), &Model::lru(), &key).unwrap();
        let id = Document::read(&document).unwrap().id;
        let mut state = cluster_with(&[]);
        apply(
            &mut state,
            Action::AddModel { id: id.clone(), tenant: TenantId(0), document, source: String::new() },
        );
        apply(&mut state, Action::TryModel { id: id.clone(), share: 1000, salt: 3, ends_at_ms: 9 });
        apply(&mut state, Action::PromoteModel { id, reason: "a test".into() });
        let cache = ModelCache::default();
        assert!(cache.of_tenant(&state, TenantId(0)).production.unwrap().model.settings().is_frozen);
        assert_eq!(cache.of_tenant(&state, TenantId(5)), Models::default());
    }

    #[test]
    fn invalid_or_untrusted_models_are_not_used() {
        let key = predis_model::document::key_of_seed(7);
        let good = predis_model::document::sign(&Default::default(), &Model::start(), &key).unwrap();
        let (id, signer) = Document::read(&good).map(|read| (read.id, read.signer)).unwrap();
        for (document, is_used) in
            [(good.clone(), true), (good.replace("intervals\":0", "intervals\":1"), false)]
        {
            let mut state = cluster_with(&[]);
            let cache = ModelCache::default();
            let tenant = TenantId(0);
            apply(&mut state, Action::AddModel { id: id.clone(), tenant, document, source: String::new() });
            assert_eq!(cache.of_tenant(&state, tenant).candidate.is_some(), is_used);
            apply(&mut state, Action::TryModel { id: id.clone(), share: 1000, salt: 3, ends_at_ms: 9 });
            let models = cache.of_tenant(&state, tenant);
            assert_eq!((models.experiment.is_some(), models.candidate), (is_used, None));
            apply(&mut state, Action::PromoteModel { id: id.clone(), reason: "a test".into() });
            assert_eq!(cache.of_tenant(&state, tenant).production.is_some(), is_used);
            assert_eq!(cache.of_tenant(&state, TenantId(5)).production.is_some(), is_used, "it is shared");
            cache.prune(&cluster_with(&[]));
            assert!(cache.0.lock().unwrap().is_empty());
        }
        assert!(is_trusted(None, &signer) && is_trusted(Some("any"), &signer));
        assert!(is_trusted(Some(&format!("00, {signer}")), &signer));
        assert!(!is_trusted(Some("00"), &signer));
    }
}
