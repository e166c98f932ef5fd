//! Decides when the leader declares nodes dead, and when it suspects itself instead.
//!
//! The [`Grantor`] knows which leases have expired, which makes a failover safe. This module avoids needless failovers: an
//! expired lease says nothing about a node if the leader was paused, cut off from the majority, or unreachable. All times are
//! microseconds on the leader's monotonic clock.

use crate::{
    clocks::ClockMonitor,
    members::members_up,
    regions,
    step_down::{StepDownAttempts, is_unreachable},
};
use predis_meta::ClusterState;
use predis_replica::{Grantor, LeaseConfig, LeaseDenial, Renewal};
use predis_types::{Incarnation, NodeId, Replica};
use std::collections::{BTreeMap, BTreeSet};

/// One member's failure detector. It is idle unless the member is the leader.
#[derive(Debug, Default)]
pub struct FailureDetector {
    /// Tracks the leases granted in the current Raft term. It is `None` unless this member is the leader.
    pub grantor: Option<Grantor>,
    /// The estimates of the members' wall clocks.
    pub clocks: ClockMonitor,
    config: LeaseConfig,
    /// When this process was last known to be running.
    awake_us: u64,
    /// When the last successful ReadIndex round began.
    confirmed_us: u64,
    step_downs: StepDownAttempts,
    /// When each member last requested a lease while starting up, before its start was committed.
    starting_us: BTreeMap<NodeId, u64>,
    /// The cluster's member, if it has only one.
    sole_member: Option<NodeId>,
}

impl FailureDetector {
    /// Creates an idle detector.
    pub fn new(config: LeaseConfig) -> FailureDetector {
        FailureDetector { config, ..FailureDetector::default() }
    }

    /// Resets the lease and clock records. `term` is the Raft term in which this member leads, or `None` if it is not the leader.
    pub fn set_term(&mut self, term: Option<u64>, now: u64) {
        self.confirmed_us = now;
        self.clocks = ClockMonitor::new(self.config.wait_us());
        self.grantor = term.map(|term| Grantor::new(term, now, self.config));
        self.starting_us.clear();
    }

    /// Records that another member has become the leader, and resets the count of this member's attempts to step down.
    pub fn record_other_leader(&mut self) {
        self.step_downs.reset();
    }

    /// Records that the process is running. If the leader was paused, suspends detection and returns the length of the pause.
    pub fn record_awake(&mut self, now: u64) -> Option<u64> {
        let gap_us = now.saturating_sub(std::mem::replace(&mut self.awake_us, now));
        self.suspend_after(gap_us, now)
    }

    /// Records a successful ReadIndex round. A long gap since the previous one means that the leader was cut off, and may have
    /// missed renewals. In that case, suspends detection and returns the gap.
    pub fn record_confirmation(&mut self, began: u64, now: u64) -> Option<u64> {
        let gap_us = began.saturating_sub(self.confirmed_us);
        self.confirmed_us = self.confirmed_us.max(began);
        self.suspend_after(gap_us, now)
    }

    fn suspend_after(&mut self, gap_us: u64, now: u64) -> Option<u64> {
        if gap_us <= self.config.lease_us / 4 || self.is_alone_and_alive(now) {
            return None;
        }
        self.grantor.as_mut()?.suspend_detection(now);
        Some(gap_us)
    }

    /// Returns true if this leader is the only member, and has renewed its lease recently. It cannot have missed a renewal then,
    /// so it needs no regular checks for pauses or lost contact.
    pub fn is_alone_and_alive(&self, now: u64) -> bool {
        self.sole_member.is_some_and(|node| self.alive(node, now).is_some())
    }

    /// Returns true if a ReadIndex round is due. Rounds run even without lease renewals, so that a long gap between two
    /// successful ones means lost contact with the majority, if there are other members.
    pub fn needs_confirmation(&self, now: u64) -> bool {
        now.saturating_sub(self.confirmed_us) > self.config.lease_us / 8
    }

    /// Records that `node` is starting: it requested a lease before its start was committed to the cluster metadata.
    pub fn record_starting(&mut self, node: NodeId, now: u64) {
        self.starting_us.insert(node, now);
    }

    /// Updates the lease records with the current members, and with the longest lease that an earlier leader may have granted.
    pub fn observe(&mut self, state: &ClusterState, longest_lease_us: u64, now: u64) {
        let Some(grantor) = &mut self.grantor else { return };
        self.sole_member = state.nodes().keys().next().copied().filter(|_| state.nodes().len() == 1);
        grantor.wait_for_earlier_leases(longest_lease_us);
        grantor.retain_members(|node| state.node(node).is_some());
        for member in state.nodes().values() {
            grantor.observe(member.id, member.incarnation, member.is_up(), now);
        }
    }

    /// Returns true if this member leads and may declare nodes dead. After an election, a pause or lost contact with the
    /// majority, it first waits for about one lease period.
    pub fn is_detecting(&self, now: u64) -> bool {
        self.grantor.as_ref().is_some_and(|grantor| now >= grantor.detection_starts_at())
    }

    /// Returns the nodes whose leases have expired, without declaring them dead.
    pub fn suspects(&mut self, now: u64) -> BTreeSet<NodeId> {
        let Some(grantor) = &self.grantor else { return BTreeSet::new() };
        // Declaring a node dead is irreversible, so this uses a clone.
        let expired = grantor.clone().declare_dead(now);
        // By now, any member that cannot reach this leader would have an expired lease. None has, so the leader is reachable.
        if expired.is_empty() && now >= grantor.detection_starts_at() + self.config.wait_us() {
            self.step_downs.reset();
        }
        expired.into_iter().map(|(node, _)| node).collect()
    }

    /// Returns true, and counts the attempt, if `leader` should step down instead of declaring the `suspects` dead. A majority
    /// must just have confirmed its leadership.
    pub fn decide_step_down(
        &mut self,
        state: &ClusterState,
        leader: NodeId,
        voters: &BTreeSet<NodeId>,
        mut suspects: BTreeSet<NodeId>,
        now: u64,
    ) -> bool {
        // A member that was denied a lease for a wrong clock, or while starting, has reached this leader, so it is no suspect.
        let is_starting = |node: &NodeId| {
            self.starting_us.get(node).is_some_and(|at_us| now < at_us + self.config.lease_us)
        };
        suspects.retain(|node| !self.clocks.was_recently_denied(*node, now) && !is_starting(node));
        // A leader at home stays as long as the home region reaches it. A remote successor could not serve that region.
        let home = regions::home(state);
        let is_remote =
            |node: &NodeId| state.node(*node).is_some_and(|member| regions::is_remote(home, member));
        let mut up = members_up(state);
        if home.is_some() && !is_remote(&leader) {
            if suspects.iter().all(is_remote) {
                return false;
            }
            up.extend(voters.iter().copied().filter(is_remote));
        }
        is_unreachable(leader, voters, &up, &suspects) && self.step_downs.try_again()
    }

    /// Declares dead the nodes whose leases have expired, and returns them. Call it only right after a majority has confirmed the
    /// leader. A leader that is cut off would otherwise declare every node dead, itself included, and deny them all leases.
    pub fn declare_dead(&mut self, now: u64) -> Vec<(NodeId, Incarnation)> {
        self.grantor.as_mut().map(|grantor| grantor.declare_dead(now)).unwrap_or_default()
    }

    /// Returns the node's ID and boot counter if it is up, and renewed its lease or first appeared in the last half lease period.
    pub fn alive(&self, node: NodeId, now: u64) -> Option<Replica> {
        let member = self.grantor.as_ref()?.member(node)?;
        let is_recent = now <= member.renewed_at.saturating_add(self.config.lease_us / 2);
        (member.up && !member.is_declared_dead && is_recent)
            .then_some(Replica { node, incarnation: member.incarnation })
    }
}

/// Returns the lease denial to send to a node. A permanent denial makes the node rejoin, so it is sent only once the metadata
/// shows the node as down or restarted. Until then, the node keeps its replicas and retries: another leader may grant the lease.
pub fn denial_to_send(denial: LeaseDenial, renewal: Renewal, state: &ClusterState) -> LeaseDenial {
    let is_live = state.is_live(Replica { node: renewal.node, incarnation: renewal.incarnation });
    if denial.is_final() && is_live { LeaseDenial::Unknown } else { denial }
}
