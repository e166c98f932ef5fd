//! Finds the replicas, in memory or on disk, from which an operator can resume the partitions that have no in-sync replica.

use super::{change::Admin, guard::Permit};
use predis_leader::retained::Candidate;
use predis_leader::vacancy::{Resumption, resumption};
use predis_meta::{Member, PlacementKind};
use predis_persistence::ReplicaReports;
use predis_raft::Published;
use predis_types::{NodeId, PartitionId};
use std::{collections::BTreeMap, time::Duration};
use tonic::Status;

/// How often to poll while nodes load replicas from disk.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of a search.
pub(super) struct BestReplicas {
    /// The metadata on which the search is based.
    pub(super) read: Published,
    /// Each partition without an in-sync replica, and its best remaining replica if it has one.
    pub(super) choices: BTreeMap<PartitionId, Option<Candidate>>,
    /// Whether a member is still loading from disk, and may turn out to have more.
    pub(super) is_loading: bool,
    /// The regions that were not searched, each with the number of partitions of which it has a better replica.
    pub(super) better_regions: BTreeMap<String, usize>,
}

impl BestReplicas {
    /// Returns where and how a partition resumes, if its best replica is in memory.
    pub(super) fn new_primary(&self, id: PartitionId) -> Option<(PartitionId, NodeId, PlacementKind)> {
        let Resumption::At(node, kind) = resumption(self.choices.get(&id)?.as_ref()?) else { return None };
        Some((id, node, kind))
    }
}

/// Searches the members in `region`, or all of them. Unless this is a dry run, waits until the chosen replicas are in memory.
pub(super) async fn find(
    admin: &Admin,
    permit: &Permit,
    region: Option<&str>,
    is_dry_run: bool,
) -> Result<BestReplicas, Status> {
    let mut loads: Vec<(NodeId, PartitionId)> = Vec::new();
    loop {
        let found = query(admin, admin.read_for(permit).await?, region, &loads).await?;
        let on_disk = |(id, best): (&PartitionId, &Option<Candidate>)| {
            best.filter(|best| !best.is_loaded).map(|best| (best.holder.node, *id))
        };
        loads = found.choices.iter().filter_map(on_disk).collect();
        if is_dry_run || loads.is_empty() && !found.is_loading {
            return Ok(found);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Queries the members once. Fails if one that is up does not reply, because its replicas could be the most advanced.
async fn query(
    admin: &Admin,
    read: Published,
    region: Option<&str>,
    loads: &[(NodeId, PartitionId)],
) -> Result<BestReplicas, Status> {
    let state = read.state.clone();
    let partitions = (0..).map(PartitionId).zip(state.partitions());
    let vacant: Vec<_> = partitions.filter(|(_, partition)| partition.is_vacant()).collect();
    if vacant.is_empty() {
        return Ok(BestReplicas {
            read,
            choices: BTreeMap::new(),
            is_loading: false,
            better_regions: BTreeMap::new(),
        });
    }
    let replies = ReplicaReports::query(&admin.shared.meta, &read, loads, admin.shared.timeout).await;
    let is_searched = |member: &Member| member.is_up() && region.is_none_or(|region| member.region == region);
    let is_silent = |member: &&Member| is_searched(member) && !replies.0.contains_key(&member.id);
    if let Some(Member { id, name, .. }) = state.nodes().values().find(is_silent) {
        return Err(Status::unavailable(format!(
            "node {id} {name} is up but did not report its replicas: try again, or stop it"
        )));
    }
    // A node of the home region that has returned counts too, because its partitions may resume without any loss.
    let is_loading = replies.0.values().any(|report| report.is_loading);
    // A replica that was in sync to the end is better than any asynchronous one, so it is used wherever it is.
    let is_usable = |candidate: &Candidate| {
        candidate.is_complete
            || candidate.is_holders_log
            || state.node(candidate.holder.node).is_some_and(is_searched)
    };
    let mut choices = BTreeMap::new();
    let mut better_regions = BTreeMap::new();
    for (id, partition) in vacant {
        let candidates = replies.candidates(id, partition);
        let choice = candidates.iter().copied().find(is_usable);
        let better = candidates.first().filter(|best| best.is_ahead_of(choice.as_ref()));
        if let Some(member) = better.and_then(|best| state.node(best.holder.node)) {
            *better_regions.entry(member.region.clone()).or_default() += 1;
        }
        choices.insert(id, choice);
    }
    Ok(BestReplicas { read, choices, is_loading, better_regions })
}
