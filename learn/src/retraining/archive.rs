//! Remembers each tenant's earlier models, so that one can be tried again when its workload returns.
//!
//! The cluster metadata keeps the documents of only the production model and its predecessor. A running trainer also
//! remembers the older ones, and the candidates that were rejected: a model that brought no gain while the nodes knew its
//! workload may well bring one when they have forgotten it.

use std::collections::{BTreeMap, BTreeSet};

use predis_model::Document;
use predis_model::search::EarlierModel;
use predis_proto::admin::{Model, ModelStatus};

/// The maximum number of models for each tenant. Each takes 120 kB, and lengthens a search.
const MAX_MODELS: usize = 8;

/// The verified documents of each tenant, oldest first.
#[derive(Default)]
pub(super) struct Archive {
    tenants: BTreeMap<String, Vec<Document>>,
    /// The ids of the documents that have been read, so that none is verified twice.
    examined: BTreeSet<String>,
}

impl Archive {
    /// Takes in the cluster's models, in the order in which they were added.
    pub(super) fn update(&mut self, models: &[Model]) {
        let statuses: BTreeMap<&str, ModelStatus> =
            models.iter().map(|model| (&*model.id, model.status())).collect();
        self.examined.retain(|id| statuses.contains_key(id.as_str()));
        for model in models.iter().filter(|model| !model.document.is_empty()) {
            if self.examined.insert(model.id.clone())
                && let Ok(document) = Document::read(&model.document)
                && document.id == model.id
                && !document.model.settings().is_frozen
            {
                self.tenants.entry(model.tenant.clone()).or_default().push(document);
            }
        }
        let status = |document: &Document| statuses.get(document.id.as_str()).copied();
        self.tenants.retain(|_, documents| {
            // A model that was rolled back has done harm.
            documents
                .retain(|document| status(document).is_some_and(|status| status != ModelStatus::RolledBack));
            while documents.len() > MAX_MODELS {
                let oldest = |wanted| documents.iter().position(|document| status(document) == Some(wanted));
                let dropped = oldest(ModelStatus::Refused).or(oldest(ModelStatus::Retired)).unwrap_or(0);
                documents.remove(dropped);
            }
            !documents.is_empty()
        });
    }

    /// Returns a tenant's models, newest first. `trusted_signers` is empty if the cluster accepts any signer. A model whose
    /// signer is no longer trusted must not return under the trainer's signature.
    pub(super) fn models_of(&self, tenant: &str, trusted_signers: &[String]) -> Vec<EarlierModel> {
        let documents = self.tenants.get(tenant).into_iter().flatten().rev();
        let trusted = documents
            .filter(|document| trusted_signers.is_empty() || trusted_signers.contains(&document.signer));
        let earlier = trusted.map(|document| EarlierModel {
            id: document.id.clone(),
            model: document.model.clone(),
            intervals: document.draft.intervals,
        });
        earlier.collect()
    }
}

#[cfg(test)]
mod tests {
    use predis_model::document::{Draft, key_of_seed, sign};

    use super::*;

    /// Returns a candidate of the tenant `shop` that can be recognised by its number of intervals.
    fn candidate(intervals: u64, table: &predis_policy::Model, key_seed: u64) -> Model {
        let document = sign(&Draft { intervals, ..Draft::default() }, table, &key_of_seed(key_seed)).unwrap();
        let id = Document::read(&document).unwrap().id;
        Model { id, tenant: "shop".into(), status: "candidate".into(), document, ..Model::default() }
    }

    fn end(model: &mut Model, status: &str) {
        model.status = status.to_owned();
        model.document.clear();
    }

    fn remembered(archive: &Archive, trusted_signers: &[String]) -> Vec<u64> {
        archive.models_of("shop", trusted_signers).iter().map(|model| model.intervals).collect()
    }

    #[test]
    fn models_outlive_their_documents_and_rejected_ones_are_dropped_first() {
        let mut archive = Archive::default();
        let mut models = Vec::new();
        for number in 1..=12 {
            models.push(candidate(number, &predis_policy::Model::start(), 1));
            archive.update(&models);
            let status = match number {
                1 => "retired",
                12 => "rolled_back",
                _ => "refused",
            };
            end(models.last_mut().unwrap(), status);
        }
        archive.update(&models);
        assert_eq!(remembered(&archive, &[]), [11, 10, 9, 8, 7, 6, 1]);
        assert!(archive.models_of("other", &[]).is_empty());

        archive.update(&[]);
        assert!(archive.tenants.is_empty() && archive.examined.is_empty());
    }

    #[test]
    fn frozen_damaged_and_untrusted_models_are_not_tried_again() {
        let table = predis_policy::Model::start();
        let trusted = candidate(1, &table, 1);
        let signer = Document::read(&trusted.document).unwrap().signer;
        let damaged = Model { id: "ab".repeat(32), ..candidate(4, &table, 1) };
        let mut archive = Archive::default();
        archive.update(&[trusted, candidate(2, &table, 2), candidate(3, &table.frozen(), 1), damaged]);
        assert_eq!(remembered(&archive, &[]), [2, 1]);
        assert_eq!(remembered(&archive, &[signer]), [1]);
    }
}
