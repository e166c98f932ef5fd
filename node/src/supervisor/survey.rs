//! Who has what of partitions that have no primary: asked before it is decided how they go on.
//!
//! Those in sync have all that is committed. What the last primary said yes to beyond that, for tenants that do not wait
//! for a quorum, may be on one of them only. Where none of them is left, copies that nobody waited for may be. Whoever
//! answers listens to the last primary no more.

use super::{vacancies::Vacancies, vacancy::Resumption};
use crate::regions::spare_holders;
use predis_meta::PartitionState;
use predis_proto::replica::{Life, SurveyReply, SurveyRequest, Survivor, replica_client::ReplicaClient};
use predis_raft::{MetaRaft, Published};
use predis_types::{NodeId, PartitionId, Replica};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use tokio::task::JoinSet;

/// What was found out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    /// Of several in-sync survivors of a primary, the one that has most of those that answer.
    pub advanced: BTreeMap<PartitionId, NodeId>,
    /// Partitions that nobody in sync has any more, and that somebody may have whom nobody waited for.
    pub spared: BTreeSet<PartitionId>,
    /// The vacant partitions that do not restart empty now.
    pub saved: BTreeMap<PartitionId, Resumption>,
    /// Whether a partition has no primary, so that the members are asked again soon.
    pub unanswered: bool,
}

/// Asks about all partitions that have no primary. Who does not answer within `limit` is not waited for.
pub(super) async fn survey(
    meta: &MetaRaft,
    published: &Published,
    vacancies: &mut Vacancies,
    now_us: u64,
    limit: Duration,
) -> Survey {
    let state = &published.state;
    let contested = |partition: &PartitionState| partition.primary.is_none() && partition.in_sync.len() > 1;
    let mut asked: BTreeMap<Replica, Vec<PartitionId>> = BTreeMap::new();
    for (id, partition) in (0..).map(PartitionId).zip(state.partitions()) {
        let survivors = partition.in_sync.iter().copied().filter(|_| contested(partition));
        for holder in survivors.chain(spare_holders(state, partition)) {
            asked.entry(holder).or_default().push(id);
        }
    }
    let is_vacant = |id: PartitionId| state.partition(id).is_some_and(PartitionState::is_vacant);
    let (answers, saved) = futures_util::future::join(
        ask_all(meta, published, asked, limit),
        vacancies.decide(meta, published, now_us, limit),
    )
    .await;
    let found = found(answers, is_vacant);
    Survey {
        unanswered: state.partitions().iter().any(|partition| partition.primary.is_none()),
        saved,
        ..found
    }
}

/// What the answers come to; `is_vacant` says of which partitions nobody in sync is left.
fn found(answers: Vec<Answered>, is_vacant: impl Fn(PartitionId) -> bool) -> Survey {
    let mut survey = Survey::default();
    let mut survivors: BTreeMap<PartitionId, Vec<(Replica, Has)>> = BTreeMap::new();
    for Answered { holder, partition, has } in answers {
        if !is_vacant(partition) {
            survivors.entry(partition).or_default().extend(has.flatten().map(|has| (holder, has)));
            continue;
        }
        // No answer says nothing; that there is nothing is said.
        survey.unanswered |= has.is_none();
        if has.is_none_or(|has| has.is_some_and(|has| has.last > 0)) {
            survey.spared.insert(partition);
        }
    }
    let most = survivors.into_iter().filter_map(|(id, copies)| Some((id, most(&copies)?.0.node)));
    survey.advanced = most.collect();
    survey
}

/// Whoever has most of one partition: the copy whose last entry is of the latest epoch, since what an earlier primary had
/// beyond that was given up; of those the longest; then that of the lower id, whoever answered first.
pub fn most(copies: &[(Replica, Has)]) -> Option<(Replica, Has)> {
    let rank = |(holder, has): &(Replica, Has)| (has.last_epoch, has.last, Reverse(holder.node));
    copies.iter().copied().max_by_key(rank)
}

/// What one of those that were asked has of one partition.
pub struct Answered {
    /// Who was asked.
    pub holder: Replica,
    /// About what.
    pub partition: PartitionId,
    /// Its whole copy, if it has one; `None`: it did not answer.
    pub has: Option<Option<Has>>,
}

/// How far a copy is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Has {
    /// The last entry that it has.
    pub last: u64,
    /// Of which epoch that is.
    pub last_epoch: u64,
    /// The last entry that its primary is known to have had.
    pub known: u64,
}

/// Asks everybody about partitions, at once.
pub async fn ask_all(
    meta: &MetaRaft,
    published: &Published,
    asked: BTreeMap<Replica, Vec<PartitionId>>,
    limit: Duration,
) -> Vec<Answered> {
    let mut calls = JoinSet::new();
    for (holder, partitions) in asked {
        calls.spawn(ask(meta.clone(), holder, partitions, published.clone(), limit));
    }
    let mut answers = Vec::new();
    while let Some(called) = calls.join_next().await {
        answers.extend(called.unwrap_or_default());
    }
    answers
}

async fn ask(
    meta: MetaRaft,
    holder: Replica,
    partitions: Vec<PartitionId>,
    published: Published,
    limit: Duration,
) -> Vec<Answered> {
    let cluster = published.state.cluster().map(|cluster| cluster.id.to_string());
    let mut said: BTreeMap<u32, Option<Has>> = BTreeMap::new();
    if let (Some(addr), Some(cluster)) = (meta.address(holder.node), cluster) {
        let request = SurveyRequest {
            cluster,
            to: Some(Life { node_id: holder.node.0, incarnation: holder.incarnation.0 }),
            metadata_index: published.index,
            partitions: partitions.iter().map(|id| u32::from(id.0)).collect(),
        };
        let called = meta
            .channels()
            .call(&addr, limit, |channel| async move { ReplicaClient::new(channel).survey(request).await });
        if let Ok(SurveyReply { survivors }) = called.await {
            let has = |survivor: &Survivor| {
                let (last, last_epoch) = (survivor.last?, survivor.last_epoch?);
                Some(Has { last, last_epoch, known: survivor.known.max(last) })
            };
            said.extend(survivors.iter().map(|survivor| (survivor.partition, has(survivor))));
        }
    }
    let answered = |partition: PartitionId| {
        let has = said.get(&u32::from(partition.0)).copied();
        Answered { holder, partition, has }
    };
    partitions.into_iter().map(answered).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::Incarnation;

    fn copy(node: u64, last_epoch: u64, last: u64) -> (Replica, Has) {
        let holder = Replica { node: NodeId(node), incarnation: Incarnation(1) };
        (holder, Has { last, last_epoch, known: last })
    }

    fn most_of(copies: &[(Replica, Has)]) -> u64 {
        most(copies).unwrap().0.node.0
    }

    #[test]
    fn what_a_later_primary_wrote_counts_more_than_how_much_an_earlier_one_had() {
        assert_eq!(most(&[]), None);
        assert_eq!(most_of(&[copy(1, 3, 9), copy(2, 4, 7)]), 2);
        assert_eq!(most_of(&[copy(1, 4, 6), copy(2, 4, 7), copy(3, 3, 9)]), 2);
        assert_eq!(most_of(&[copy(2, 4, 7), copy(1, 4, 7)]), 1);
    }

    #[test]
    fn a_partition_is_spared_for_a_copy_and_for_who_may_have_one_until_that_is_known() {
        let (holder, has) = copy(1, 4, 7);
        let found = |has| found(vec![Answered { holder, partition: PartitionId(3), has }], |_| true);
        let spared = |unanswered| Survey { spared: [PartitionId(3)].into(), unanswered, ..Survey::default() };
        assert_eq!(found(Some(Some(has))), spared(false));
        assert_eq!(found(None), spared(true));
        assert_eq!(found(Some(None)), Survey::default(), "it has no whole copy");
        assert_eq!(found(Some(Some(Has { last: 0, ..has }))), Survey::default(), "of nothing");
    }
}
