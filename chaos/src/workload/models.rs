//! All nodes concurrently add, test, promote, reject and roll back models, each from its own view of the metadata.
//!
//! One model in four is damaged, and is proposed past the check of the admin API.

use super::tenant::CACHE;
use crate::oracle::Oracle;
use predis_meta::{Action, ClusterState, MetaCommand, ModelStatus};
use predis_model::document::{Document, Draft, key_of_seed, sign};
use predis_policy::Model;
use predis_raft::MetaRaft;
use predis_types::{Rng, SplitMix64, lock};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

const TIMEOUT: Duration = Duration::from_secs(1);

/// Changes the models of the tenant that has little memory, until the workloads stop.
pub(super) async fn models(meta: MetaRaft, seed: u64, oracle: Arc<Mutex<Oracle>>) {
    let mut rng = SplitMix64::new(seed);
    while !lock(&oracle).should_stop() {
        if let Some(action) = draw(&meta.published().state, &mut rng) {
            // Many proposals are rejected, because another node was first.
            let _ =
                meta.propose(&MetaCommand { at_ms: 1, actor: "trainer".to_owned(), action }, TIMEOUT).await;
        }
        tokio::time::sleep(Duration::from_millis(30 + rng.below(150))).await;
    }
}

fn draw(state: &ClusterState, rng: &mut SplitMix64) -> Option<Action> {
    let tenant = state.tenants().values().find(|tenant| tenant.name == CACHE.user)?.id;
    let of = |status| state.model_of(tenant, status).map(|(id, _)| id.to_owned());
    let Some(newest) = of(ModelStatus::Trial).or_else(|| of(ModelStatus::Candidate)) else {
        let model = if rng.below(2) == 0 { Model::start() } else { Arc::new(Model::wrong()) };
        let whole =
            sign(&Draft { made_at_ms: rng.next_u64(), ..Draft::default() }, &model, &key_of_seed(1)).ok()?;
        let id = Document::read(&whole).ok()?.id;
        let document =
            if rng.below(4) == 0 { whole.replace("\"intervals\":0", "\"intervals\":1") } else { whole };
        return Some(Action::AddModel { id, tenant, document, source: String::new() });
    };
    let id = of(ModelStatus::Production).filter(|_| rng.below(3) == 0).unwrap_or(newest);
    let reason = "chance".to_owned();
    Some(match rng.below(8) {
        0..4 => {
            // The leader ends some of them.
            let ends_at_ms = if rng.below(4) == 0 { 2 } else { u64::MAX };
            Action::TryModel { id, share: 1 + rng.below(5_000) as u16, salt: rng.next_u64(), ends_at_ms }
        }
        4 | 5 => Action::PromoteModel { id, reason },
        6 => Action::RefuseModel { id, reason },
        _ => Action::RollBackModel { id, reason },
    })
}
