//! An operator who watches the cluster. Partitions that have only out-of-date replicas wait for a decision, and after a while
//! the operator makes it: by accepting the loss once every node is back, or else by recovering in another region.
//! A wait that should end by itself is left alone, so a run in which it does not fails to come to rest.

use super::{admin::AdminRequest, host::Host, state::World};
use predis_leader::switchover;
use predis_meta::{ClusterState, Member, PartitionState};
use predis_types::{PartitionId, lock};
use std::{collections::BTreeSet, time::Duration};

/// How often the operator polls the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long partitions wait before the operator decides.
const DECISION_DELAY: Duration = Duration::from_millis(1_500);

impl World {
    /// Has an operator at each node start a rollout, all at once.
    pub fn roll_out(&mut self) {
        self.hosts
            .values()
            .filter(|host| host.is_running())
            .for_each(|host| host.submit(AdminRequest::RollOut));
        self.record_fault("rollout".to_owned());
    }

    /// Has an operator ask the leader to forget a node.
    pub fn forget(&mut self, node: u64) {
        let leader = self.leader_host();
        if let Some((leader, id)) = leader.zip(self.hosts.get(&node).and_then(Host::id)) {
            leader.submit(AdminRequest::Forget(id.0));
        }
    }

    /// Has an operator request a switchover, as SENTINEL FAILOVER does. The number chooses the partition.
    pub fn request_switchover(&mut self, choice: u64) {
        let Some(state) = self.leader_host().and_then(Host::metadata) else { return };
        let id = PartitionId((choice % state.partitions().len() as u64) as u16);
        if let Ok(action) = switchover::request(&state, id) {
            self.record_fault(format!("switchover {id}"));
            self.operate(action);
        }
    }

    /// Polls the cluster when that is due, and decides about vacant partitions.
    pub(super) fn step_operator(&mut self) {
        let now = self.elapsed();
        // With the append-only log, a cluster whose machines all return must recover by itself.
        if self.layout().log.is_on() || now < self.operator.polled_at + POLL_INTERVAL {
            return;
        }
        self.operator.polled_at = now;
        let leader = self.leader_host();
        let state = leader.and_then(Host::metadata);
        let Some((leader, state)) = leader.map(Host::node).zip(state) else { return };
        if self.is_operator_away(&state) || !state.partitions().iter().any(|partition| waits(&partition)) {
            self.operator.waiting_since = None;
            return;
        }
        if now < *self.operator.waiting_since.get_or_insert(now) + DECISION_DELAY {
            return;
        }
        if self.is_everyone_back(&state) {
            return self.accept_loss(leader, &state);
        }
        let given_up = homes(&state);
        let regions = self.elsewhere(&state, &given_up);
        let Some(&region) = regions.get(self.operator.recoveries % regions.len().max(1)) else { return };
        self.operator.waiting_since = Some(now);
        self.operator.recoveries += 1;
        self.record_fault(format!("recover {region}"));
        let is_lost = |member: &&Member| given_up.contains(member.region.as_str()) && !member.is_up();
        let lost = state.nodes().values().filter(is_lost).map(|member| member.id.0).collect();
        if let Some(host) = self.hosts.get(&leader) {
            host.submit(AdminRequest::Recover(region, lost));
        }
    }

    /// Whether the operator has ever given up the members of a region that were down.
    pub(crate) fn has_recovered(&self) -> bool {
        self.operator.recoveries > 0
    }

    /// Whether the layout leaves the cluster to itself for now.
    fn is_operator_away(&self, state: &ClusterState) -> bool {
        let has_healed = lock(&self.oracle).should_stop();
        self.layout().has_late_operator && !(has_healed && self.is_everyone_back(state))
    }

    /// Whether every member that still has a machine is up.
    fn is_everyone_back(&self, state: &ClusterState) -> bool {
        state.nodes().values().all(|member| {
            let host = self.host_of(member.id).and_then(|node| self.hosts.get(&node));
            host.is_none_or(|host| host.is_given_up() || member.is_up() && host.has_lease())
        })
    }

    fn accept_loss(&mut self, leader: u64, state: &ClusterState) {
        self.operator.waiting_since = Some(self.elapsed());
        self.record_fault("accept-loss".to_owned());
        if let Some(host) = self.hosts.get(&leader) {
            let gone = state.nodes().values().filter(|member| !member.is_up()).map(|member| member.id.0);
            host.submit(AdminRequest::AcceptLoss(gone.collect()));
        }
    }

    /// The regions that have a live member and are not in `given_up`.
    fn elsewhere(&self, state: &ClusterState, given_up: &BTreeSet<&str>) -> Vec<&'static str> {
        let mut regions = self.regions();
        let is_up =
            |region: &str| state.nodes().values().any(|member| member.is_up() && member.region == region);
        regions.retain(|region| !given_up.contains(region) && is_up(region));
        regions
    }
}

/// Whether a partition once had a primary and is now vacant.
fn waits(partition: &&PartitionState) -> bool {
    partition.is_vacant() && partition.epoch.0 > 0
}

/// The regions of the vacant partitions' last primaries, which stay first among the assigned replicas. The
/// `home-region` setting may have changed while those primaries were failing.
fn homes(state: &ClusterState) -> BTreeSet<&str> {
    let last = |partition: &PartitionState| partition.replicas.first().and_then(|node| state.node(*node));
    state.partitions().iter().filter(waits).filter_map(last).map(|member| member.region.as_str()).collect()
}
