//! A cluster at one moment, as its nodes tell it, and what their counters have added since the last one.

use std::collections::{BTreeMap, BTreeSet};

use predis_proto::admin::{JudgeModelsReply, Judgement, Model, ModelStatus};

/// A cluster at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Look {
    /// When, by a time that does not jump.
    pub(crate) at_ms: u64,
    pub(crate) models: Vec<Model>,
    /// The nodes that are up; `None` for one that did not answer.
    pub(crate) nodes: BTreeMap<u64, Option<JudgeModelsReply>>,
}

impl Look {
    pub(super) fn replies(&self) -> impl Iterator<Item = (u64, &JudgeModelsReply)> {
        self.nodes.iter().filter_map(|(node, reply)| Some((*node, reply.as_ref()?)))
    }

    /// Whether all nodes have answered.
    pub(super) fn is_whole(&self) -> bool {
        self.nodes.values().all(Option::is_some)
    }

    /// The tenants whose policy is `learned` and that have shadows somewhere.
    pub(super) fn tenants(&self) -> BTreeSet<&str> {
        let judgements = self.replies().flat_map(|(_, reply)| &reply.judgements);
        let learning = judgements.filter(|of| of.scores.iter().any(|score| score.name == "learned"));
        learning.map(|of| of.tenant.as_str()).collect()
    }

    pub(super) fn model(&self, id: &str) -> Option<&Model> {
        self.models.iter().find(|model| model.id == id)
    }

    /// A tenant's models of one status.
    pub(super) fn ids(&self, tenant: &str, status: ModelStatus) -> impl Iterator<Item = &str> {
        let models =
            self.models.iter().filter(move |model| model.tenant == tenant && model.status() == status);
        models.map(|model| model.id.as_str())
    }

    /// What a tenant's shadows say, by node.
    pub(super) fn judgements(&self, tenant: &str) -> impl Iterator<Item = (u64, &Judgement)> {
        self.replies().filter_map(move |(node, reply)| {
            Some((node, reply.judgements.iter().find(|of| of.tenant == tenant)?))
        })
    }

    /// Where a plain policy stands in, and which.
    pub(super) fn stand_ins(&self, tenant: &str) -> impl Iterator<Item = (u64, &str)> {
        self.judgements(tenant)
            .map(|(node, of)| (node, of.stand_in.as_str()))
            .filter(|(_, policy)| !policy.is_empty())
    }

    /// A node that says that it does not have this candidate, or model on trial.
    pub(super) fn unready(&self, id: &str) -> Option<u64> {
        let has =
            |reply: &JudgeModelsReply| reply.in_force.iter().any(|of| of.trial == id || of.candidate == id);
        self.replies().find(|(_, reply)| !has(reply)).map(|(node, _)| node)
    }
}

/// Three counters of each node, cut into blocks by the first.
#[derive(Default)]
pub(super) struct Blocks {
    last: BTreeMap<u64, [u64; 3]>,
    open: [u64; 3],
}

impl Blocks {
    /// What all have added since the last block, once that is enough. A node that is new, or began anew, counts from now on.
    pub(super) fn add(
        &mut self,
        counters: impl Iterator<Item = (u64, [u64; 3])>,
        enough: u64,
    ) -> Option<[u64; 3]> {
        for (node, now) in counters {
            if let Some(before) =
                self.last.insert(node, now).filter(|before| (0..3).all(|at| before[at] <= now[at]))
            {
                (0..3).for_each(|at| self.open[at] += now[at] - before[at]);
            }
        }
        (self.open[0] >= enough).then(|| std::mem::take(&mut self.open))
    }
}
