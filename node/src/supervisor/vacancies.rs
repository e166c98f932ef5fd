//! Follows the vacant partitions while this member leads: for how long each has waited, and for what.

use super::{
    resume::Replies,
    vacancy::{Reason, Resumption, Vacancy, Wait},
};
use predis_meta::{ClusterState, Member};
use predis_proto::{node as wire, replica::SavedReply};
use predis_raft::{MetaRaft, Published};
use predis_shard::Kind;
use predis_types::{Epoch, NodeId, PartitionId};
use std::{collections::BTreeMap, time::Duration};

/// For how long a member counts as loading after it last said so, in microseconds.
const STILL_LOADING_US: u64 = 5_000_000;

/// What one leader remembers. The next leader starts every wait again, which can only make it longer.
#[derive(Default)]
pub(super) struct Vacancies {
    /// When each was first seen vacant in an epoch, in microseconds.
    since_us: BTreeMap<(PartitionId, Epoch), u64>,
    /// What nodes have to load.
    loads: Vec<(NodeId, PartitionId)>,
    /// When each member last replied that it is loading, in microseconds.
    loading_at_us: BTreeMap<NodeId, u64>,
    /// The waits that were logged last.
    logged: Vec<(Reason, Vec<NodeId>)>,
}

impl Vacancies {
    /// Asks the members, if a partition that was served is vacant. Those that restart empty are not in the result.
    pub(super) async fn decide(
        &mut self,
        meta: &MetaRaft,
        published: &Published,
        now_us: u64,
        limit: Duration,
    ) -> BTreeMap<PartitionId, Resumption> {
        let state = &published.state;
        let partitions = (0..).map(PartitionId).zip(state.partitions());
        let vacant = partitions.filter(|(_, partition)| partition.is_vacant() && partition.epoch > Epoch(0));
        let before = std::mem::take(&mut self.since_us);
        self.since_us = vacant
            .map(|(id, partition)| (id, partition.epoch))
            .map(|key| (key, before.get(&key).copied().unwrap_or(now_us)))
            .collect();
        // Members below this metadata version cannot report saved replicas.
        if self.since_us.is_empty() || state.level() < Kind::METADATA_VERSION {
            return BTreeMap::new();
        }
        let mut replies = Replies::ask(meta, published, &self.loads, limit).await;
        self.add_silent_loaders(state, &mut replies, now_us);
        let decide = |(&(id, _), since_us): (&(PartitionId, Epoch), &u64)| {
            let age = Duration::from_micros(now_us - since_us);
            Some((
                id,
                Vacancy { state, id, partition: state.partition(id)?, replies: &replies, age }.decide()?,
            ))
        };
        let decided: BTreeMap<PartitionId, Resumption> = self.since_us.iter().filter_map(decide).collect();
        let load = |(id, resumption): (&PartitionId, &Resumption)| match resumption {
            Resumption::Load(node) => Some((*node, *id)),
            _ => None,
        };
        self.loads = decided.iter().filter_map(load).collect();
        decided
    }

    /// Adds a reply for each member that was loading a moment ago, and is still up. A loading node is busy and may miss a request.
    /// Late in a long load, that would otherwise end the wait for it, and lose the writes that only it has.
    pub(super) fn add_silent_loaders(&mut self, state: &ClusterState, replies: &mut Replies, now_us: u64) {
        self.loading_at_us.retain(|node, at_us| {
            !replies.0.contains_key(node)
                && now_us < *at_us + STILL_LOADING_US
                && state.node(*node).is_some_and(Member::is_up)
        });
        let loading = replies.0.iter().filter(|(_, reply)| reply.is_loading);
        self.loading_at_us.extend(loading.map(|(node, _)| (*node, now_us)));
        for node in self.loading_at_us.keys() {
            replies
                .0
                .entry(*node)
                .or_insert_with(|| SavedReply { is_loading: true, ..SavedReply::default() });
        }
    }

    /// Groups the partitions that wait for the same, and logs the groups that are new.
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
