//! How a partition goes on that nobody in sync has any more, given what members have [saved](crate::saving).
//!
//! Whoever was in sync last has a seat, and has saved its copy if it stopped as planned. So if all with a seat did, the most advanced
//! saved copy is the partition as it was left. Otherwise one of them may have gone on beyond it, and it is not used.

use futures_util::future::join_all;
use predis_meta::{ClusterState, Member, PartitionState, PlacementKind};
use predis_proto::replica::{SavedCopy, SavedReply, SavedRequest, replica_client::ReplicaClient};
use predis_raft::MetaRaft;
use predis_shard::Kind;
use predis_types::{Incarnation, NodeId, PartitionId, Replica};
use std::{collections::BTreeMap, time::Duration};

/// For so long after its boot a member that does not answer is taken to be starting.
const STARTING_MS: u64 = 3_000;

/// What becomes of a partition that does not begin empty now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// Somebody may still say that it has it.
    Wait,
    /// It goes on at a node.
    At(NodeId, PlacementKind),
}

/// Asks all members that are up, if there is such a partition.
pub(super) async fn resumptions(
    meta: &MetaRaft,
    state: &ClusterState,
    now_ms: u64,
    limit: Duration,
) -> BTreeMap<PartitionId, Resumption> {
    let vacant: Vec<_> = (0..)
        .map(PartitionId)
        .zip(state.partitions())
        .filter(|(_, partition)| partition.is_vacant())
        .collect();
    if vacant.is_empty() || state.level() < Kind::LEVEL {
        return BTreeMap::new();
    }
    let ask = async |member: &Member| {
        let request = SavedRequest { cluster: state.cluster()?.id.to_string() };
        let said = meta
            .channels()
            .call(&meta.address(member.id)?, limit, |line| async move {
                ReplicaClient::new(line).saved(request).await
            })
            .await;
        let starting = SavedReply { is_loading: true, ..SavedReply::default() };
        // One that has booted again is about to be known as such.
        let said = said
            .ok()
            .map(|said| if said.incarnation == member.incarnation.0 { said } else { starting.clone() });
        Some((member.id, said.or((now_ms.abs_diff(member.changed_at_ms) < STARTING_MS).then_some(starting))?))
    };
    let said = join_all(state.nodes().values().filter(|member| member.is_up()).map(&ask))
        .await
        .into_iter()
        .flatten()
        .collect();
    vacant.into_iter().filter_map(|(id, partition)| Some((id, decide(id, partition, &said)?))).collect()
}

fn decide(
    id: PartitionId,
    partition: &PartitionState,
    said: &BTreeMap<NodeId, SavedReply>,
) -> Option<Resumption> {
    if said.values().any(|said| said.is_loading) {
        return Some(Resumption::Wait);
    }
    let best = |is_wanted: &dyn Fn(&SavedCopy) -> bool| {
        let copies = said.iter().filter_map(|(node, said)| {
            let at = said.copies.binary_search_by_key(&id.0.into(), |copy| copy.partition).ok()?;
            Some((Replica { node: *node, incarnation: Incarnation(said.incarnation) }, said.copies[at]))
        });
        copies.filter(|(_, copy)| is_wanted(copy)).max_by_key(|(_, copy)| (copy.epoch, copy.last))
    };
    let seated = || partition.replicas.iter().map(|node| said.get(node));
    let have_stopped = seated().all(|said| said.is_some_and(|said| said.has_stopped));
    match best(&|copy| !copy.is_snapshot && copy.lost == partition.lost) {
        Some((to, copy)) if have_stopped || copy.was_alone => {
            Some(Resumption::At(to.node, PlacementKind::Resume { to }))
        }
        _ if seated().any(|said| said.is_none()) && said.values().any(|said| said.expects_others) => {
            Some(Resumption::Wait)
        }
        _ => best(&|copy| copy.is_snapshot)
            .map(|(to, _)| Resumption::At(to.node, PlacementKind::Restart { to })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_copy_is_used_only_where_no_other_may_have_gone_on() {
        let partition = PartitionState { replicas: vec![NodeId(1), NodeId(2)], ..PartitionState::default() };
        let of = |all: &[&SavedReply]| {
            decide(PartitionId(0), &partition, &(1..).map(NodeId).zip(all.iter().copied().cloned()).collect())
        };
        let with = |copy| SavedReply { has_stopped: true, copies: vec![copy], ..SavedReply::default() };
        let (old, crashed) = (SavedCopy { epoch: 1, last: 9, ..SavedCopy::default() }, SavedReply::default());
        let to = Replica { node: NodeId(1), incarnation: Incarnation(0) };
        let resumed = Some(Resumption::At(to.node, PlacementKind::Resume { to }));

        assert_eq!(of(&[&with(SavedCopy { epoch: 2, last: 5, ..old }), &with(old)]), resumed);
        assert_eq!(of(&[&with(old), &crashed]), None);
        assert_eq!(of(&[&with(old)]), None);
        assert_eq!(of(&[&SavedReply { expects_others: true, ..with(old) }]), Some(Resumption::Wait));
        assert_eq!(of(&[&with(SavedCopy { was_alone: true, ..old }), &crashed]), resumed);
        assert_eq!(of(&[&with(SavedCopy { was_alone: true, lost: 1, ..old }), &crashed]), None);
        assert_eq!(
            of(&[&with(SavedCopy { is_snapshot: true, ..old }), &crashed]),
            Some(Resumption::At(to.node, PlacementKind::Restart { to }))
        );
    }
}
