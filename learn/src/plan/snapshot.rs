//! The result of one poll of the cluster, and the increase of the nodes' counters from poll to poll.

use std::collections::{BTreeMap, BTreeSet};

use predis_model::comparison::Objective;
use predis_model::protected::ProtectedReads;
use predis_proto::admin::{self, JudgeModelsReply, Judgement, Model, ModelStatus};

/// The tenant whose production model also serves the tenants that have none.
pub(crate) const DEFAULT_TENANT: &str = "default";

/// The cluster's models and the nodes' replies at one time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    /// The time of the poll, by a clock that does not jump.
    pub(crate) at_ms: u64,
    pub(crate) models: Vec<Model>,
    /// The nodes that are up; `None` for one that did not reply.
    pub(crate) nodes: BTreeMap<u64, Option<JudgeModelsReply>>,
}

impl Snapshot {
    pub(super) fn replies(&self) -> impl Iterator<Item = (u64, &JudgeModelsReply)> {
        self.nodes.iter().filter_map(|(node, reply)| Some((*node, reply.as_ref()?)))
    }

    /// Returns true if every node that is up has replied.
    pub(crate) fn have_all_replied(&self) -> bool {
        self.nodes.values().all(Option::is_some)
    }

    /// Returns the tenants whose policy is `learned`, and that have shadow caches on some node.
    pub(crate) fn tenants(&self) -> BTreeSet<&str> {
        let judgements = self.replies().flat_map(|(_, reply)| &reply.judgements);
        let learning = judgements.filter(|of| of.scores.iter().any(|score| score.name == "learned"));
        learning.map(|of| of.tenant.as_str()).collect()
    }

    pub(super) fn model(&self, id: &str) -> Option<&Model> {
        self.models.iter().find(|model| model.id == id)
    }

    /// Returns the ids of a tenant's models that have this status.
    pub(super) fn ids(&self, tenant: &str, status: ModelStatus) -> impl Iterator<Item = &str> {
        let models =
            self.models.iter().filter(move |model| model.tenant == tenant && model.status() == status);
        models.map(|model| model.id.as_str())
    }

    /// Returns the id of the production model that a tenant's policy starts from: its own, or else the default tenant's.
    pub(super) fn model_in_force(&self, tenant: &str) -> Option<&str> {
        let production_of = |tenant| self.ids(tenant, ModelStatus::Production).next();
        production_of(tenant).or_else(|| production_of(DEFAULT_TENANT))
    }

    /// Returns true if a model is in production because its successor was rolled back, which changes both at the same time.
    pub(super) fn was_restored(&self, model: &Model) -> bool {
        self.models.iter().any(|other| {
            other.tenant == model.tenant
                && other.status() == ModelStatus::RolledBack
                && other.changed_at_ms == model.changed_at_ms
        })
    }

    /// Returns the results of a tenant's shadow caches, by node.
    pub(super) fn shadow_reports(&self, tenant: &str) -> impl Iterator<Item = (u64, &Judgement)> {
        self.replies().filter_map(move |(node, reply)| {
            Some((node, reply.judgements.iter().find(|of| of.tenant == tenant)?))
        })
    }

    /// Returns what a tenant's models are compared by. Each node sees a part of the keys, so one that finds their costs to differ
    /// suffices. All of them must report costs, or the comparison would leave some nodes out.
    pub(super) fn objective(&self, tenant: &str) -> Objective {
        let objectives = || self.shadow_reports(tenant).map(|(_, judgement)| judgement.objective.as_str());
        let weighs_costs =
            objectives().any(|name| name == Objective::OriginTime.name()) && !objectives().any(str::is_empty);
        if weighs_costs { Objective::OriginTime } else { Objective::Hits }
    }

    /// Returns the nodes on which a fallback policy evicts for a tenant.
    pub(super) fn nodes_in_fallback(&self, tenant: &str) -> BTreeSet<u64> {
        self.shadow_reports(tenant)
            .filter(|(_, judgement)| !judgement.stand_in.is_empty())
            .map(|(node, _)| node)
            .collect()
    }

    /// Returns a node that has not verified this model, as a candidate or for an experiment.
    pub(super) fn node_without(&self, id: &str) -> Option<u64> {
        let has =
            |reply: &JudgeModelsReply| reply.in_force.iter().any(|of| of.trial == id || of.candidate == id);
        self.replies().find(|(_, reply)| !has(reply)).map(|(node, _)| node)
    }
}

/// Sums the increases of some counters over all nodes, and cuts them into blocks by the first counter.
pub(super) struct Blocks<const N: usize> {
    last: BTreeMap<u64, [u64; N]>,
    open: [u64; N],
}

impl<const N: usize> Default for Blocks<N> {
    fn default() -> Self {
        Blocks { last: BTreeMap::new(), open: [0; N] }
    }
}

impl<const N: usize> Blocks<N> {
    /// Returns the increases since the last block, once the first has reached `min_count`. A node that is new, or whose
    /// counters were reset, counts from now on.
    pub(super) fn add(
        &mut self,
        counters: impl Iterator<Item = (u64, [u64; N])>,
        min_count: u64,
    ) -> Option<[u64; N]> {
        for (node, now) in counters {
            if let Some(before) =
                self.last.insert(node, now).filter(|before| (0..N).all(|at| before[at] <= now[at]))
            {
                (0..N).for_each(|at| self.open[at] += now[at] - before[at]);
            }
        }
        (self.open[0] >= min_count).then(|| std::mem::replace(&mut self.open, [0; N]))
    }
}

/// Adds up the nodes' reads of protected keys. A node of an older release reports none.
pub(super) fn sum_protected_reads(
    reports: impl Iterator<Item = Option<admin::ProtectedReads>>,
) -> ProtectedReads {
    reports
        .flatten()
        .map(|admin::ProtectedReads { lru_hits, lost, gained }| ProtectedReads { lru_hits, lost, gained })
        .sum()
}
