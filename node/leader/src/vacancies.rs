//! Tracks how long each partition has been *vacant* (no primary, no in-sync replica), and applies [`crate::vacancy`] to each.

use crate::{
    Settings, regions,
    retained::{Report, Reports},
    vacancy::{Reason, Resumption, Vacancy, Wait},
};
use predis_meta::{ClusterState, Member};
use predis_types::{Epoch, NodeId, PartitionId};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long a member that stops replying still counts as loading its data from disk, in microseconds.
const STILL_LOADING_US: u64 = 5_000_000;

/// One leader's timers for partitions with no in-sync replica. A new leader restarts them, which is safe: waits only get longer.
#[derive(Default)]
pub struct VacancyTracker {
    /// When the timeouts of each vacancy began, in microseconds.
    since_us: BTreeMap<(PartitionId, Epoch), u64>,
    /// The vacancies that have waited for a recovery from another region.
    awaited_recovery: BTreeSet<(PartitionId, Epoch)>,
    /// The partitions that nodes must load from disk.
    loads: Vec<(NodeId, PartitionId)>,
    /// When each member last replied that it is loading its data from disk, in microseconds.
    loading_at_us: BTreeMap<NodeId, u64>,
}

impl VacancyTracker {
    /// Records which partitions have lost their primary and all in-sync replicas. Returns true if there are any.
    pub fn observe(&mut self, state: &ClusterState, now_us: u64) -> bool {
        let partitions = (0..).map(PartitionId).zip(state.partitions());
        let vacant = partitions.filter(|(_, partition)| partition.is_vacant() && partition.epoch > Epoch(0));
        let before = std::mem::take(&mut self.since_us);
        self.since_us = vacant
            .map(|(id, partition)| (id, partition.epoch))
            .map(|key| (key, before.get(&key).copied().unwrap_or(now_us)))
            .collect();
        self.awaited_recovery.retain(|key| self.since_us.contains_key(key));
        !self.since_us.is_empty()
    }

    /// Returns which node must load which partition from disk. The leader sends these requests with its next query of the nodes.
    pub fn loads(&self) -> &[(NodeId, PartitionId)] {
        &self.loads
    }

    /// Decides whether each partition with no in-sync replica waits or resumes. Those that restart empty are omitted.
    pub fn decide(
        &mut self,
        state: &ClusterState,
        settings: Settings,
        mut reports: Reports,
        now_us: u64,
    ) -> BTreeMap<PartitionId, Resumption> {
        self.add_unresponsive_loaders(state, &mut reports, now_us);
        let decide = |(&(id, epoch), since_us): (&(PartitionId, Epoch), &u64)| {
            let age = Duration::from_micros(now_us - since_us);
            let partition = state.partition(id)?;
            let has_awaited_recovery = self.awaited_recovery.contains(&(id, epoch));
            let resumption =
                Vacancy { state, id, partition, reports: &reports, settings, age, has_awaited_recovery }
                    .decide()?;
            if matches!(resumption, Resumption::Wait(Wait { reason: Reason::Recovery, .. })) {
                self.awaited_recovery.insert((id, epoch));
            }
            Some((id, resumption))
        };
        let decided: BTreeMap<PartitionId, Resumption> = self.since_us.iter().filter_map(decide).collect();
        // The home's nodes return one by one. If the timeouts had run out by then, the first one would restart a partition from
        // its stale replica, a moment before the last holder is back.
        if regions::is_home_down(state) {
            self.since_us.extend(self.awaited_recovery.iter().map(|key| (*key, now_us)));
        }
        let load = |(id, resumption): (&PartitionId, &Resumption)| match resumption {
            Resumption::Load(node) => Some((*node, *id)),
            _ => None,
        };
        self.loads = decided.iter().filter_map(load).collect();
        decided
    }

    /// Adds a "still loading" report for each member that is up and did not reply, but was loading from disk a moment ago. Such a
    /// node is busy and may miss a request. Without the report, the leader could stop waiting for the node late in a long load,
    /// and lose the writes that only that node has.
    pub(crate) fn add_unresponsive_loaders(
        &mut self,
        state: &ClusterState,
        reports: &mut Reports,
        now_us: u64,
    ) {
        self.loading_at_us.retain(|node, at_us| {
            !reports.contains_key(node)
                && now_us < *at_us + STILL_LOADING_US
                && state.node(*node).is_some_and(Member::is_up)
        });
        let loading = reports.iter().filter(|(_, report)| report.is_loading);
        self.loading_at_us.extend(loading.map(|(node, _)| (*node, now_us)));
        for node in self.loading_at_us.keys() {
            reports.entry(*node).or_insert_with(|| Report { is_loading: true, ..Report::default() });
        }
    }
}
