//! Decides how a *vacant* partition continues: one that has neither a primary nor an in-sync replica. Its *last holders* are
//! its last primary and the replicas that were in sync when that primary failed.
//!
//! ```text
//! a last holder has its replica ........................ resume from it: nothing committed is lost
//! a last holder has a log that may lack its tail ....... restart from the best such log; quorum tenants wait for the primary
//! another region has, or may have, the best replica .... wait for an operator to recover from it
//! a last holder or a former replica may still return ... wait: `lost-after`, or without limit under quorum or with a log
//! only out-of-date replicas with quorum keys ........... wait for an operator
//! otherwise ............................................ restart from the most advanced replica, or empty
//! ```

use crate::{
    Settings,
    members::declared_itself_down,
    regions,
    retained::{self, Candidate, Reports},
};
use predis_meta::{Ack, ClusterState, Member, Mode, PartitionState, PlacementKind, Tenant, TenantPlacement};
use predis_router::colocated_partition;
use predis_settings::LOST_AFTER;
use predis_types::{
    NodeId, PartitionId,
    planted::{self, Bug},
};
use std::{collections::BTreeSet, time::Duration};

/// How long a partition waits at least for a node that has stopped cleanly, and so has saved its keys.
const CLEAN_STOP_WAIT: Duration = Duration::from_secs(60);

/// How long a partition waits at least for a last holder once the first node of its home region has returned. The others need several
/// round trips to another region before they rejoin.
const HOME_RETURN_WAIT: Duration = Duration::from_secs(5);

/// How long to wait for a member that is up but does not reply, because it may still be starting.
const STARTUP_WAIT: Duration = Duration::from_secs(3);

/// The next step for a partition with no primary and no in-sync replica, unless it restarts empty now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// The partition stays without a primary.
    Wait(Wait),
    /// The given node must first load the partition from disk.
    Load(NodeId),
    /// The given node becomes the primary.
    At(NodeId, PlacementKind),
}

/// Why a partition stays without a primary.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wait {
    /// What the partition waits for.
    pub reason: Reason,
    /// The nodes that are awaited, or whose replicas an operator could resume from.
    pub nodes: Vec<NodeId>,
    /// The time until the wait ends, or `None` if it has no limit.
    pub remaining: Option<Duration>,
}

/// What a partition with no primary and no in-sync replica waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// The partition waits for nodes that may still have its data.
    Holder,
    /// The partition waits for nodes that are loading their keys from disk.
    Loading,
    /// The partition waits for an operator's decision to resume from an out-of-date replica.
    Operator,
    /// The partition waits for an operator to recover it from an asynchronous replica in another region.
    Recovery,
}

impl Reason {
    /// Returns the reason's name in the admin API.
    pub fn name(self) -> &'static str {
        match self {
            Reason::Holder => "holder",
            Reason::Loading => "loading",
            Reason::Operator => "operator",
            Reason::Recovery => "recovery",
        }
    }
}

/// One partition with no primary and no in-sync replica, and what is known about it.
pub(crate) struct Vacancy<'a> {
    pub(crate) state: &'a ClusterState,
    pub(crate) id: PartitionId,
    pub(crate) partition: &'a PartitionState,
    pub(crate) reports: &'a Reports,
    pub(crate) settings: Settings,
    /// The time since this leader first saw the partition without any in-sync replica, or since its home region returned.
    pub(crate) age: Duration,
    /// Whether this leader has already made the partition wait for a recovery.
    pub(crate) has_awaited_recovery: bool,
}

impl Vacancy<'_> {
    /// Decides whether the partition waits, or resumes from a surviving replica. Returns `None` if it should restart empty.
    pub(crate) fn decide(&self) -> Option<Resumption> {
        debug_assert!(
            self.partition.is_vacant(),
            "a partition with an in-sync replica must fail over instead"
        );
        let (remote, candidates): (Vec<Candidate>, Vec<Candidate>) =
            retained::candidates(self.reports, self.id, self.partition)
                .into_iter()
                .partition(|candidate| self.is_async(candidate.holder.node));
        let best = candidates.first();
        if let Some(complete) = best.filter(|best| best.is_complete) {
            return Some(self.wait_for_primary().map_or_else(|| resumption(complete), Resumption::Wait));
        }
        if let Some(logged) = best.filter(|best| best.is_holders_log) {
            return Some(self.wait_for_other_holders().map_or_else(|| resumption(logged), Resumption::Wait));
        }
        if let Some(standby) = remote.first().filter(|_| planted::active(Bug::StandbyPromoted)) {
            return Some(resumption(standby));
        }
        let awaited = self
            .wait_for_loading()
            .or_else(|| self.wait_for_recovery(&remote, best))
            .or_else(|| self.wait_for_running())
            .or_else(|| self.wait_for_absent());
        if let Some(wait) = awaited {
            return Some(Resumption::Wait(wait));
        }
        let with_quorum_keys: BTreeSet<NodeId> = candidates
            .iter()
            .filter(|candidate| candidate.has_quorum_keys)
            .map(|candidate| candidate.holder.node)
            .collect();
        let decision = wait(Reason::Operator, with_quorum_keys.into_iter().collect(), None);
        decision.map(Resumption::Wait).or_else(|| best.map(resumption))
    }

    /// Decides whether to wait for the last primary. With async acks, it may have acknowledged writes that no replica has. It is
    /// worth waiting for while it is starting, and after a clean stop, which must lose nothing.
    fn wait_for_primary(&self) -> Option<Wait> {
        let primary =
            self.state.node(*self.partition.replicas.first()?).filter(|_| self.has_tenant(Ack::Async))?;
        // Under `appendfsync always`, every replica that was in sync has every acknowledged write.
        let may_have_more = !self.settings.syncs_before_commit;
        match self.reports.get(&primary.id) {
            Some(report) if report.is_loading => wait(Reason::Loading, vec![primary.id], None),
            Some(_) => None,
            None if may_have_more
                && self.has_stopped_cleanly(primary)
                && !regions::is_abandoned(self.state, primary) =>
            {
                self.wait_up_to(vec![primary.id], self.settings.lost_after.max(CLEAN_STOP_WAIT))
            }
            None if primary.is_up() => self.wait_up_to(vec![primary.id], STARTUP_WAIT),
            None => None,
        }
    }

    /// Decides whether to wait for more of the last in-sync nodes, which may have fsynced more writes or have them in memory.
    fn wait_for_other_holders(&self) -> Option<Wait> {
        let holders = || self.state.nodes().values().filter(|member| self.is_holder(member.id));
        let loading =
            holders().filter(|member| self.reports.get(&member.id).is_some_and(|report| report.is_loading));
        let unresponsive = holders().filter(|member| {
            !self.reports.contains_key(&member.id) && !regions::is_abandoned(self.state, member)
        });
        let unresponsive: Vec<NodeId> = unresponsive.map(|member| member.id).collect();
        // Only an operator may give up the quorum writes that the last primary may still have.
        let primary = self
            .partition
            .replicas
            .first()
            .filter(|primary| unresponsive.contains(primary) && self.has_tenant(Ack::Quorum));
        wait(Reason::Loading, loading.map(|member| member.id).collect(), None)
            .or_else(|| wait(Reason::Holder, vec![*primary?], None))
            .or_else(|| self.wait_up_to(unresponsive, self.settings.lost_after))
    }

    /// Decides whether to wait for members that are loading replicas from disk.
    fn wait_for_loading(&self) -> Option<Wait> {
        let loading = self.reports.iter().filter(|(_, report)| report.is_loading).map(|(node, _)| *node);
        wait(Reason::Loading, loading.collect(), None)
    }

    /// Decides whether to wait for an operator, because a restart from `best_at_home` would discard a better `remote` replica.
    fn wait_for_recovery(&self, remote: &[Candidate], best_at_home: Option<&Candidate>) -> Option<Wait> {
        let is_home_down = regions::is_home_down(self.state);
        // What a witness has saved before it was drained must not hold up the home region.
        let is_standby = |node: NodeId| {
            self.partition.is_assigned(node)
                || regions::replicas_per_remote_region(self.state) > 0
                    && self.state.node(node).is_some_and(|member| member.mode == Mode::Active)
        };
        let better = remote.iter().filter(|candidate| {
            is_standby(candidate.holder.node)
                && (candidate.is_ahead_of(best_at_home) || is_home_down && best_at_home.is_none())
        });
        // The status advises a recovery from these nodes, so it must not name a staler standby.
        let best = better.clone().next();
        let better: BTreeSet<NodeId> = better
            .filter(|candidate| best.is_none_or(|best| !best.is_ahead_of(Some(candidate))))
            .map(|candidate| candidate.holder.node)
            .collect();
        // Only a reply can rule out a replica. But a home region that has one of its own does not begin to wait for a standby that
        // is down.
        let silent = regions::async_holders(self.state, self.partition)
            .filter(|member| member.is_up() || best_at_home.is_none() || self.has_awaited_recovery)
            .map(|member| member.id)
            .filter(|node| !self.reports.contains_key(node));
        wait(Reason::Recovery, better.into_iter().collect(), None)
            .or_else(|| wait(Reason::Recovery, silent.collect(), None))
    }

    /// Decides whether to wait for members that are up, but have not reported their replicas yet.
    fn wait_for_running(&self) -> Option<Wait> {
        let unresponsive = || {
            self.state
                .nodes()
                .values()
                .filter(|member| member.is_up() && !self.reports.contains_key(&member.id))
        };
        let unresponsive_holders = unresponsive()
            .map(|member| member.id)
            .filter(|node| self.is_holder(*node) || self.is_former_replica(*node));
        wait(Reason::Holder, unresponsive_holders.collect(), None)
            .or_else(|| self.wait_up_to(unresponsive().map(|member| member.id).collect(), STARTUP_WAIT))
    }

    /// Decides whether to wait for members that are down, and may still have the partition in memory or on disk.
    fn wait_for_absent(&self) -> Option<Wait> {
        if planted::active(Bug::HolderNotAwaited) {
            return None;
        }
        let limit = |member: &Member| {
            if self.is_holder(member.id) {
                let minimum = if self.has_stopped_cleanly(member) {
                    CLEAN_STOP_WAIT
                } else if self.has_awaited_recovery {
                    HOME_RETURN_WAIT
                } else {
                    Duration::ZERO
                };
                return Some(self.settings.lost_after.max(minimum));
            }
            // A former replica is out of date and not worth a long outage, so its wait is capped at the default `lost-after`.
            self.is_former_replica(member.id)
                .then(|| self.settings.lost_after.min(LOST_AFTER.default_duration()))
        };
        let absent = self
            .state
            .nodes()
            .values()
            .filter(|member| !member.is_up() && !regions::is_abandoned(self.state, member));
        let limits = absent.filter_map(|member| Some((member.id, limit(member)?)));
        if self.has_tenant(Ack::Quorum) || self.settings.is_log_enabled {
            return wait(Reason::Holder, limits.map(|(node, _)| node).collect(), None);
        }
        let (nodes, limits): (Vec<NodeId>, Vec<Duration>) =
            limits.filter(|(_, limit)| self.age < *limit).unzip();
        self.wait_up_to(nodes, limits.into_iter().max()?)
    }

    fn wait_up_to(&self, nodes: Vec<NodeId>, limit: Duration) -> Option<Wait> {
        wait(
            Reason::Holder,
            nodes,
            Some(limit.checked_sub(self.age).filter(|remaining| !remaining.is_zero())?),
        )
    }

    /// Returns true if `node` was in sync when the primary failed, or was that primary, which is still first in `replicas`.
    /// Metadata version 6 does not record `last_holders`, so there every assigned node counts.
    fn is_holder(&self, node: NodeId) -> bool {
        let PartitionState { replicas, last_holders, .. } = self.partition;
        let assigned =
            if last_holders.is_empty() { &replicas[..] } else { &replicas[..replicas.len().min(1)] };
        assigned.contains(&node) || self.partition.is_last_holder(node)
    }

    fn is_async(&self, node: NodeId) -> bool {
        self.state.node(node).is_some_and(|member| regions::is_async(self.state, self.partition, member))
    }

    fn is_former_replica(&self, node: NodeId) -> bool {
        self.partition.former_replicas.contains(&node)
    }

    /// Returns true if `member` appears to have stopped cleanly. The last node of a cluster to stop has no majority to commit its
    /// stop, so a clean stop is assumed when other nodes report that the whole cluster is starting.
    fn has_stopped_cleanly(&self, member: &Member) -> bool {
        member.stopping
            || declared_itself_down(self.state, member)
            || self.reports.values().any(|report| report.expects_others)
    }

    fn has_tenant(&self, ack: Ack) -> bool {
        let home = |tenant: &Tenant| {
            self.state.cluster().map(|cluster| colocated_partition(tenant.id, cluster.partitions))
        };
        let is_here =
            |tenant: &Tenant| tenant.placement == TenantPlacement::Spread || home(tenant) == Some(self.id);
        self.state.tenants().values().any(|tenant| tenant.settings.ack == ack && is_here(tenant))
    }
}

/// Returns a wait for `nodes`, or `None` if there are none.
fn wait(reason: Reason, nodes: Vec<NodeId>, remaining: Option<Duration>) -> Option<Wait> {
    (!nodes.is_empty()).then_some(Wait { reason, nodes, remaining })
}

/// Returns the next step to resume a partition from `candidate`.
pub fn resumption(candidate: &Candidate) -> Resumption {
    let to = candidate.holder;
    match (candidate.is_loaded, candidate.is_complete) {
        (false, _) => Resumption::Load(to.node),
        (true, true) => Resumption::At(to.node, PlacementKind::Resume { to }),
        (true, false) => Resumption::At(to.node, PlacementKind::Restart { to }),
    }
}
