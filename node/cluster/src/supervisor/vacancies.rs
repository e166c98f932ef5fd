//! Collects the members' replica lists for the [`VacancyTracker`], and logs what partitions with no in-sync replica wait for.

use super::leader_settings;
use predis_leader::{
    regions,
    vacancies::VacancyTracker,
    vacancy::{Reason, Resumption, Wait},
};
use predis_persistence::ReplicaReports;
use predis_proto::node as wire;
use predis_raft::{MetaRaft, Published};
use predis_shard::Kind;
use predis_types::{NodeId, PartitionId};
use std::{collections::BTreeMap, time::Duration};

/// The partitions with no primary and no in-sync replica, as tracked during one term of this leader.
#[derive(Default)]
pub(super) struct Vacancies {
    tracker: VacancyTracker,
    /// Why partitions were waiting at the last report, and for which nodes. It keeps the same wait from being logged again.
    logged: Vec<(Reason, Vec<NodeId>)>,
}

impl Vacancies {
    /// Queries the members, and decides how each partition with no in-sync replica resumes. Omits partitions that restart empty.
    pub(super) async fn decide(
        &mut self,
        meta: &MetaRaft,
        published: &Published,
        now_us: u64,
        timeout: Duration,
    ) -> BTreeMap<PartitionId, Resumption> {
        let state = &published.state;
        // Members below this metadata version cannot report saved replicas. Asynchronous ones are waited for all the same.
        let has_nothing_to_find = state.metadata_version() < Kind::METADATA_VERSION
            && regions::awaiting_recovery(state).next().is_none();
        if !self.tracker.observe(state, now_us) || has_nothing_to_find {
            return BTreeMap::new();
        }
        let reports = ReplicaReports::query(meta, published, self.tracker.loads(), timeout).await;
        self.tracker.decide(state, leader_settings(state), reports.0, now_us)
    }

    /// Groups the waiting partitions by reason and awaited nodes for the admin API, and logs the groups that are new.
    pub(super) fn report(&mut self, decided: &BTreeMap<PartitionId, Resumption>) -> Vec<wire::Wait> {
        let mut groups: BTreeMap<(Reason, Vec<NodeId>), wire::Wait> = BTreeMap::new();
        for (id, resumption) in decided {
            let Wait { reason, nodes, remaining } = match resumption {
                Resumption::Wait(wait) => wait.clone(),
                Resumption::Load(node) => {
                    Wait { reason: Reason::Loading, nodes: vec![*node], remaining: None }
                }
                Resumption::At(..) => continue,
            };
            let remaining_ms = remaining.map(|remaining| remaining.as_millis() as u64);
            let first = wire::Wait {
                partitions: Vec::new(),
                reason: reason.name().to_owned(),
                nodes: nodes.iter().map(|node| node.0).collect(),
                remaining_ms,
            };
            let group = groups.entry((reason, nodes)).or_insert(first);
            group.partitions.push(id.0.into());
            group.remaining_ms = group.remaining_ms.zip(remaining_ms).map(|(one, other)| one.max(other));
        }
        for ((reason, _), wait) in groups.iter().filter(|(key, _)| !self.logged.contains(key)) {
            let (partitions, nodes) = (wait.partitions.len(), &wait.nodes);
            match reason {
                Reason::Loading => {
                    tracing::info!(partitions, ?nodes, "partitions wait for nodes to load keys from disk")
                }
                Reason::Holder => tracing::warn!(
                    partitions,
                    ?nodes,
                    wait.remaining_ms,
                    "partitions wait for nodes that may still have their data"
                ),
                Reason::Recovery => tracing::warn!(
                    partitions,
                    ?nodes,
                    "partitions have only asynchronous replicas left: run predis ctl cluster recover to resume \
                     from them"
                ),
                Reason::Operator => tracing::warn!(
                    partitions,
                    ?nodes,
                    "partitions have only out-of-date replicas: predis ctl cluster accept-loss resumes from them"
                ),
            }
        }
        self.logged = groups.keys().cloned().collect();
        groups.into_values().collect()
    }
}
