//! What becomes of a vacant partition, one that has no replica in sync; pure.
//!
//! ```text
//! a last holder has its replica ........................ resume from it: nothing committed is lost
//! a last holder has a log that may lack its tail ....... restart from the best such log; quorum tenants wait for the primary
//! a last holder or a former replica may still return ... wait: `lost-after`, or without limit under quorum or with a log
//! only out-of-date replicas with quorum keys ........... wait for an operator
//! otherwise ............................................ restart from the most advanced replica, or empty
//! ```

use super::{
    members::stopped,
    resume::{Candidate, Replies},
};
use crate::{durations, regions};
use predis_meta::{Ack, ClusterState, Member, PartitionState, PlacementKind, Tenant, TenantPlacement};
use predis_router::colocated_partition;
use predis_server::append_log;
use predis_types::{
    NodeId, PartitionId,
    planted::{self, Bug},
};
use std::{collections::BTreeSet, time::Duration};

/// The setting that says how long a partition of async tenants waits for its last holder.
pub const LOST_AFTER: &str = "lost-after";

const DEFAULT_LOST_AFTER: Duration = Duration::from_secs(10);

/// The least wait for a node that has stopped cleanly, and so has saved its keys.
const AFTER_CLEAN_STOP: Duration = Duration::from_secs(60);

/// How long a member that is up and does not reply is taken to be starting.
const STARTING: Duration = Duration::from_secs(3);

/// What becomes of a vacant partition that does not restart empty now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// It stays vacant.
    Wait(Wait),
    /// This node has to load it first.
    Load(NodeId),
    /// This node becomes its primary.
    At(NodeId, PlacementKind),
}

/// Why a partition stays vacant.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wait {
    /// What it waits for.
    pub reason: Reason,
    /// The nodes concerned.
    pub nodes: Vec<NodeId>,
    /// When it gives up; `None`: never by itself.
    pub remaining: Option<Duration>,
}

/// What a vacant partition waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// Nodes that may still have its data.
    Holder,
    /// Nodes that are loading saved keys.
    Loading,
    /// An operator's decision to resume from an out-of-date replica.
    Operator,
}

impl Reason {
    /// Its name in the admin API.
    pub fn name(self) -> &'static str {
        match self {
            Reason::Holder => "holder",
            Reason::Loading => "loading",
            Reason::Operator => "operator",
        }
    }
}

/// One vacant partition, and what is known about it.
pub(super) struct Vacancy<'a> {
    pub(super) state: &'a ClusterState,
    pub(super) id: PartitionId,
    pub(super) partition: &'a PartitionState,
    pub(super) replies: &'a Replies,
    /// For how long this leader has seen it vacant.
    pub(super) age: Duration,
}

impl Vacancy<'_> {
    /// `None`: it restarts empty.
    pub(super) fn decide(&self) -> Option<Resumption> {
        let candidates = self.replies.candidates(self.id, self.partition);
        let best = candidates.first();
        if let Some(complete) = best.filter(|best| best.is_complete) {
            return Some(self.wait_for_primary().map_or_else(|| resumption(complete), Resumption::Wait));
        }
        if let Some(logged) = best.filter(|best| best.is_holders_log) {
            return Some(self.wait_for_other_holders().map_or_else(|| resumption(logged), Resumption::Wait));
        }
        if let Some(wait) = self.wait_for_running().or_else(|| self.wait_for_absent()) {
            return Some(Resumption::Wait(wait));
        }
        let with_quorum_keys: BTreeSet<NodeId> =
            candidates.iter().filter(|one| one.has_quorum_keys).map(|one| one.holder.node).collect();
        let decision = wait(Reason::Operator, with_quorum_keys.into_iter().collect(), None);
        decision.map(Resumption::Wait).or_else(|| best.map(resumption))
    }

    /// Under async, the last primary may have acknowledged writes that no other holder has. It is worth waiting for while it is
    /// starting, and after a clean stop, which must lose nothing.
    fn wait_for_primary(&self) -> Option<Wait> {
        let primary =
            self.state.node(*self.partition.replicas.first()?).filter(|_| self.has_tenant(Ack::Async))?;
        // Under `always`, every holder has every acknowledged write.
        let may_have_more = !append_log::settings(self.state).syncs_before_commit();
        match self.replies.0.get(&primary.id) {
            Some(reply) if reply.is_loading => wait(Reason::Loading, vec![primary.id], None),
            Some(_) => None,
            None if may_have_more
                && self.has_stopped_cleanly(primary)
                && !regions::is_given_up(self.state, primary) =>
            {
                self.wait_up_to(vec![primary.id], self.lost_after().max(AFTER_CLEAN_STOP))
            }
            None if primary.is_up() => self.wait_up_to(vec![primary.id], STARTING),
            None => None,
        }
    }

    /// Another last holder may have synced more of its log, or may still have its replica in memory.
    fn wait_for_other_holders(&self) -> Option<Wait> {
        let holders = || self.state.nodes().values().filter(|member| self.is_holder(member.id));
        let loading =
            holders().filter(|member| self.replies.0.get(&member.id).is_some_and(|reply| reply.is_loading));
        let silent = holders().filter(|member| {
            !self.replies.0.contains_key(&member.id) && !regions::is_given_up(self.state, member)
        });
        let silent: Vec<NodeId> = silent.map(|member| member.id).collect();
        // Only an operator may give up the quorum writes that the last primary may still have.
        let primary = self
            .partition
            .replicas
            .first()
            .filter(|primary| silent.contains(primary) && self.has_tenant(Ack::Quorum));
        wait(Reason::Loading, loading.map(|member| member.id).collect(), None)
            .or_else(|| wait(Reason::Holder, vec![*primary?], None))
            .or_else(|| self.wait_up_to(silent, self.lost_after()))
    }

    /// Waits for members that are up, and have not said yet what they have.
    fn wait_for_running(&self) -> Option<Wait> {
        let loading = self.replies.0.iter().filter(|(_, reply)| reply.is_loading).map(|(node, _)| *node);
        let silent = || {
            self.state
                .nodes()
                .values()
                .filter(|member| member.is_up() && !self.replies.0.contains_key(&member.id))
        };
        let silent_holders = silent()
            .map(|member| member.id)
            .filter(|node| self.is_holder(*node) || self.is_former_replica(*node));
        wait(Reason::Loading, loading.collect(), None)
            .or_else(|| wait(Reason::Holder, silent_holders.collect(), None))
            .or_else(|| self.wait_up_to(silent().map(|member| member.id).collect(), STARTING))
    }

    /// Waits for members that are down, and may still have the partition in memory or on disk.
    fn wait_for_absent(&self) -> Option<Wait> {
        if planted::active(Bug::HolderNotAwaited) {
            return None;
        }
        let limit = |member: &Member| {
            if self.is_holder(member.id) {
                let least = if self.has_stopped_cleanly(member) { AFTER_CLEAN_STOP } else { Duration::ZERO };
                return Some(self.lost_after().max(least));
            }
            // An out-of-date replica is not worth a long outage.
            self.is_former_replica(member.id).then(|| self.lost_after().min(DEFAULT_LOST_AFTER))
        };
        let absent = self
            .state
            .nodes()
            .values()
            .filter(|member| !member.is_up() && !regions::is_given_up(self.state, member));
        let limits = absent.filter_map(|member| Some((member.id, limit(member)?)));
        if self.has_tenant(Ack::Quorum) || append_log::settings(self.state).is_enabled {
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

    /// The last primary is still assigned first. Metadata 6 does not say who else was in sync, so every assigned node counts.
    fn is_holder(&self, node: NodeId) -> bool {
        let PartitionState { replicas, last_holders, .. } = self.partition;
        let assigned =
            if last_holders.is_empty() { &replicas[..] } else { &replicas[..replicas.len().min(1)] };
        assigned.contains(&node) || self.partition.is_last_holder(node)
    }

    fn is_former_replica(&self, node: NodeId) -> bool {
        self.partition.former_replicas.contains(&node)
    }

    /// A node that is the last of its cluster to stop cannot announce that. The others then start with saved keys.
    fn has_stopped_cleanly(&self, member: &Member) -> bool {
        member.stopping
            || stopped(self.state, member)
            || self.replies.0.values().any(|reply| reply.expects_others)
    }

    fn has_tenant(&self, ack: Ack) -> bool {
        let home = |tenant: &Tenant| {
            self.state.cluster().map(|cluster| colocated_partition(tenant.id, cluster.partitions))
        };
        let is_here =
            |tenant: &Tenant| tenant.placement == TenantPlacement::Spread || home(tenant) == Some(self.id);
        self.state.tenants().values().any(|tenant| tenant.settings.ack == ack && is_here(tenant))
    }

    fn lost_after(&self) -> Duration {
        durations::setting(self.state, LOST_AFTER, DEFAULT_LOST_AFTER)
    }
}

/// `None` if there is no node to wait for.
fn wait(reason: Reason, nodes: Vec<NodeId>, remaining: Option<Duration>) -> Option<Wait> {
    (!nodes.is_empty()).then_some(Wait { reason, nodes, remaining })
}

/// How a partition resumes from a replica.
pub fn resumption(candidate: &Candidate) -> Resumption {
    let to = candidate.holder;
    match (candidate.is_loaded, candidate.is_complete) {
        (false, _) => Resumption::Load(to.node),
        (true, true) => Resumption::At(to.node, PlacementKind::Resume { to }),
        (true, false) => Resumption::At(to.node, PlacementKind::Restart { to }),
    }
}
