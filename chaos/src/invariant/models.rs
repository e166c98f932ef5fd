//! The invariants of eviction models.

use super::definition::Invariant;
use crate::world::World;
use predis_engine::ActiveModels;
use predis_meta::{ClusterState, ModelStatus};
use predis_model::{Document, document::short};
use predis_node::NodeState;
use predis_policy::PolicyKind;
use predis_types::TenantId;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// How long a running node may take to detect that its lease has expired. It polls ten times a second, and may be slow.
const DETECTION_TIME: Duration = Duration::from_millis(400);

/// The nodes that serve and know of models, each with the state that it has applied.
fn nodes(world: &World) -> impl Iterator<Item = (u64, Arc<NodeState>, Arc<ClusterState>)> {
    world.hosts().values().filter(|host| !host.is_paused()).filter_map(|host| {
        let serving = host.with(|node| node.status().running())??.serving.clone();
        let state = serving.meta.published().state;
        (!state.models().is_empty()).then(|| (host.node(), serving, state))
    })
}

fn in_force(serving: &NodeState) -> impl Iterator<Item = (TenantId, ActiveModels)> {
    let memory = &serving.engine.memory;
    memory.tenants().into_iter().filter_map(|tenant| Some((tenant, memory.active_models(tenant)?)))
}

/// Caches which models are intact and signed, verified independently of the nodes.
#[derive(Default)]
struct Verified(BTreeMap<String, bool>);

impl Verified {
    fn holds(&mut self, state: &ClusterState, id: &str) -> Option<bool> {
        if !self.0.contains_key(id) {
            let read = Document::read(state.models().get(id)?.document.as_ref()?);
            self.0.insert(id.to_owned(), read.is_ok_and(|read| read.id == id));
        }
        self.0.get(id).copied()
    }
}

/// Nodes at the same log entry use the same model, and assign the same keys to an experiment.
#[derive(Default)]
pub struct OneSplit(Verified);

impl Invariant for OneSplit {
    fn name(&self) -> &'static str {
        "one-split"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        for (node, serving, state) in nodes(world) {
            let index = serving.meta.published().index;
            if serving.topology.load().version != index {
                continue;
            }
            for (tenant, now) in in_force(&serving).filter(|(_, now)| now.policy == PolicyKind::Learned) {
                let mut agreed = |status| {
                    state.model_of(tenant, status).filter(|(id, _)| self.0.holds(&state, id) == Some(true))
                };
                let split = agreed(ModelStatus::Trial)
                    .and_then(|(_, model)| model.trial.as_ref())
                    .map(|trial| (trial.share, trial.salt));
                let agreed = (agreed(ModelStatus::Production).map(|(id, _)| id), split);
                let found = (now.models.production.as_ref().map(|known| known.id.as_str()), now.split);
                if found != agreed {
                    return Err(format!(
                        "after entry {index} node {node} goes by {found:?}, and {agreed:?} is agreed on"
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Only intact, signed models are used, in a cache or a shadow.
#[derive(Default)]
pub struct OnlyCheckedModels(Verified);

impl Invariant for OnlyCheckedModels {
    fn name(&self) -> &'static str {
        "only-checked-models"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        for (node, serving, state) in nodes(world) {
            for (_, ActiveModels { models, .. }) in in_force(&serving) {
                let mut all = models
                    .production
                    .iter()
                    .chain(&models.candidate)
                    .chain(models.experiment.iter().map(|tried| &tried.treatment));
                if let Some(known) = all.find(|known| self.0.holds(&state, &known.id) == Some(false)) {
                    return Err(format!("node {node} goes by model {}, which is damaged", short(&known.id)));
                }
            }
        }
        Ok(())
    }
}

/// A node without a lease uses a fallback policy. The map holds since when each node has failed to do so.
#[derive(Default)]
pub struct NoModelWithoutLease(BTreeMap<u64, Duration>);

impl Invariant for NoModelWithoutLease {
    fn name(&self) -> &'static str {
        "no-model-without-lease"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let is_wrong = |serving: &NodeState| {
            !serving.lease.is_valid() && in_force(serving).any(|(_, now)| now.policy == PolicyKind::Learned)
        };
        let wrong: BTreeSet<u64> =
            nodes(world).filter(|(_, serving, _)| is_wrong(serving)).map(|(node, ..)| node).collect();
        self.0.retain(|node, _| wrong.contains(node));
        let now = world.elapsed();
        let late = wrong.into_iter().find(|node| now > *self.0.entry(*node).or_insert(now) + DETECTION_TIME);
        late.map_or(Ok(()), |node| {
            Err(format!("node {node} has had no lease for {DETECTION_TIME:?}, and a model still decides"))
        })
    }
}

/// A model's status only advances, except that a rollback restores a retired model. The field holds the newest
/// metadata.
#[derive(Default)]
pub struct ModelsMoveOn(Option<Arc<ClusterState>>);

impl Invariant for ModelsMoveOn {
    fn name(&self) -> &'static str {
        "models-move-on"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        use ModelStatus::{Candidate, Production, Retired, RolledBack, Trial};
        let is_newer = |state: &Arc<ClusterState>| {
            self.0.as_ref().is_none_or(|last| last.applied_index() < state.applied_index())
        };
        let Some(now) = nodes(world).map(|(.., state)| state).find(is_newer) else { return Ok(()) };
        let Some(before) = self.0.replace(now.clone()) else { return Ok(()) };
        let moves = now
            .models()
            .iter()
            .filter_map(|(id, model)| Some((id, before.models().get(id)?.status, model.status)));
        let mut moves = moves.filter(|(_, from, to)| from != to);
        let was_rolled_back = moves.clone().any(|(.., to)| to == RolledBack);
        let wrong = moves.find(|(_, from, to)| match (from, to) {
            (_, Candidate) => true,
            (Candidate | Trial, _) | (Production, Retired | RolledBack) => false,
            (Retired, Production | RolledBack) => !was_rolled_back,
            _ => true,
        });
        wrong.map_or(Ok(()), |(id, from, to)| Err(format!("model {} went from {from} to {to}", short(id))))
    }
}
