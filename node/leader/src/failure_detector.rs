//! Decides when the leader declares nodes dead, and when it suspects itself instead.
//!
//! The [`Grantor`] knows which leases have expired, which makes a failover safe. This module avoids needless failovers: an
//! expired lease says nothing about a node if the leader was paused, cut off from the majority, or unreachable. All times are
//! microseconds on the leader's monotonic clock.
//!
//! | the node | is declared dead |
//! |---|---|
//! | seems to have crashed, has restarted, or has a wrong clock | as soon as its lease has expired |
//! | is silent | after `node-timeout`, not counting the time in which the leader could not have heard it |

use crate::{
    clocks::ClockMonitor,
    members::members_up,
    regions,
    step_down::{StepDownAttempts, is_unreachable},
};
use predis_meta::ClusterState;
use predis_replica::{Grantor, LeaseConfig, LeaseDenial, MemberLease, Renewal};
use predis_settings::NODE_TIMEOUT;
use predis_types::{
    Incarnation, NodeId, Replica,
    planted::{self, Bug},
};
use std::collections::{BTreeMap, BTreeSet};

/// The most that an election counts towards the previous leader's timeout, in lease periods.
const MAX_ELECTION_LEASES: u64 = 2;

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
    /// When each member's address last refused a connection.
    refused_us: BTreeMap<NodeId, u64>,
    /// The members whose silence does not count from their last renewal.
    silences: BTreeMap<NodeId, Silence>,
    /// The end of the last period that was deducted from the members' silence.
    deducted_until_us: u64,
    node_timeout_us: u64,
    /// The cluster's member, if it has only one.
    sole_member: Option<NodeId>,
}

/// The time from which a member's silence counts. It applies until the member renews its lease again.
#[derive(Clone, Copy, Debug)]
struct Silence {
    renewed_at: u64,
    since_us: u64,
}

fn silent_since_us(silence: Option<&Silence>, member: &MemberLease) -> u64 {
    let current = silence.filter(|silence| silence.renewed_at == member.renewed_at);
    current.map_or(member.renewed_at, |silence| silence.since_us)
}

impl FailureDetector {
    /// Creates an idle detector.
    pub fn new(config: LeaseConfig) -> FailureDetector {
        FailureDetector { config, ..FailureDetector::default() }
    }

    /// Sets the Raft term in which this member leads, or `None` if it is not the leader. A change resets all records.
    pub fn set_term(&mut self, term: Option<u64>, now: u64) {
        if term == self.grantor.as_ref().map(Grantor::term) {
            return;
        }
        self.confirmed_us = now;
        self.clocks = ClockMonitor::new(self.config.wait_us());
        self.grantor = term.map(|term| Grantor::new(term, now, self.config));
        self.starting_us.clear();
        self.refused_us.clear();
        self.silences.clear();
    }

    /// Records that `node` was the previous leader, and has been silent for `silent_us`. The election then counts towards its
    /// timeout. Any time beyond a usual election does not, because this member may have been the one that was paused.
    pub fn record_predecessor(&mut self, node: NodeId, silent_us: u64, now: u64) {
        if let Some(member) = self.grantor.as_ref().and_then(|grantor| grantor.member(node)) {
            let since_us = now.saturating_sub(silent_us.min(MAX_ELECTION_LEASES * self.config.lease_us));
            self.silences.insert(node, Silence { renewed_at: member.renewed_at, since_us });
        }
    }

    /// Records that the address of `node` has refused a connection. Another process may listen there by the time that its lease
    /// has expired, so this counts until the next renewal.
    pub fn record_refusal(&mut self, node: NodeId, now: u64) {
        self.refused_us.insert(node, now);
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
        let grantor = self.grantor.as_mut()?;
        grantor.suspend_detection(now);
        // A pause is also a gap between confirmations, and must be deducted only once.
        let deducted_us = gap_us.min(now.saturating_sub(std::mem::replace(&mut self.deducted_until_us, now)));
        for (node, member) in grantor.members() {
            let since_us = now.min(silent_since_us(self.silences.get(&node), &member) + deducted_us);
            self.silences.insert(node, Silence { renewed_at: member.renewed_at, since_us });
        }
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
        self.node_timeout_us = NODE_TIMEOUT.duration(state).as_micros() as u64;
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
        let is_remote = |node: &NodeId| regions::is_remote_node(state, *node);
        let mut up = members_up(state);
        up.extend(voters.iter().copied().filter(is_starting));
        if regions::home(state).is_some() && !is_remote(&leader) {
            if suspects.iter().all(is_remote) {
                return false;
            }
            up.extend(voters.iter().copied().filter(is_remote));
        }
        is_unreachable(leader, voters, &up, &suspects) && self.step_downs.try_again()
    }

    /// Declares dead the nodes that have failed, and returns them. The members in `disconnected` have closed a connection, and
    /// have been silent since.
    ///
    /// While one of the `logged_primaries` is silent, a crashed node gets the timeout too. They may have lost power together, and
    /// a replica's append-only log counts as complete only if it is not declared dead before its primary.
    ///
    /// Call it only right after a majority has confirmed the leader. A leader that is cut off would otherwise declare every node
    /// dead, itself included, and deny them all leases.
    pub fn declare_dead(
        &mut self,
        disconnected: &BTreeSet<NodeId>,
        logged_primaries: &BTreeSet<NodeId>,
        now: u64,
    ) -> Vec<(NodeId, Incarnation)> {
        let Some(grantor) = &mut self.grantor else { return Vec::new() };
        // A stall can begin one interval after a renewal, and the next renewal can take another.
        let timeout_us = self.node_timeout_us + 2 * self.config.renew_every_us;
        let has_timed_out = |node: NodeId, member: &MemberLease| {
            now >= silent_since_us(self.silences.get(&node), member) + timeout_us
                || planted::active(Bug::SilenceIsDeath)
        };
        let has_crashed = |node: NodeId, member: &MemberLease| {
            let is_recent = |times: &BTreeMap<NodeId, u64>| {
                times.get(&node).is_some_and(|at_us| *at_us >= member.renewed_at)
            };
            disconnected.contains(&node)
                || is_recent(&self.refused_us)
                || is_recent(&self.starting_us)
                || self.clocks.was_recently_denied(node, now)
        };
        let is_primary_silent = grantor.members().any(|(node, member)| {
            logged_primaries.contains(&node)
                && now >= member.renewed_at + self.config.wait_us()
                && !has_timed_out(node, &member)
                && !has_crashed(node, &member)
        });
        // The previous leader's timeout began before the election, and would otherwise end before that of the silent primary.
        let extended_timeout_us = timeout_us + MAX_ELECTION_LEASES * self.config.lease_us;
        grantor.declare_dead_if(now, |node, member| {
            if has_crashed(node, member) {
                !is_primary_silent
                    || now >= silent_since_us(self.silences.get(&node), member) + extended_timeout_us
            } else {
                has_timed_out(node, member)
            }
        })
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
