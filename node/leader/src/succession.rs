//! Decides to which member a Raft leader outside the home region transfers its leadership.
//!
//! Leases come from the leader, so the home region is down whenever it cannot reach it. A remote leader therefore makes way for a
//! member at home. If it is cut off from the home region, it makes way for a voter that is not, which then does the same.
//! The links are tested first, so a home region that is gone causes no elections.

use crate::regions;
use predis_meta::{ClusterState, Member, Mode};
use predis_types::{
    NodeId,
    planted::{self, Bug},
};
use std::collections::BTreeSet;

/// The link between a voter outside the home region and a member inside it. It works if each can call the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    /// The voter outside the home region, which may be the leader.
    pub remote: NodeId,
    /// The member of the home region.
    pub home: NodeId,
}

/// The member that should lead next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Successor {
    /// A member of the home region, which may have to become a voter first.
    Home(NodeId),
    /// A remote voter that, unlike the leader, reaches the home region.
    Bridge(NodeId),
}

/// Returns the links that `leader` must test. There are none unless it is outside the home region.
pub fn links_to_test(state: &ClusterState, leader: NodeId, voters: &BTreeSet<NodeId>) -> Vec<Link> {
    let is_remote = |node: NodeId| regions::is_remote_node(state, node);
    if !is_remote(leader) || planted::active(Bug::LeaderStaysRemote) {
        return Vec::new();
    }
    let (remote, home): (Vec<NodeId>, Vec<NodeId>) = state.nodes().keys().partition(|node| is_remote(**node));
    let remote = remote.into_iter().filter(|node| *node == leader || voters.contains(node));
    remote.flat_map(|remote| home.iter().map(move |&home| Link { remote, home })).collect()
}

/// Chooses the successor, given the links that work and the members that have renewed their leases recently.
pub fn choose(
    state: &ClusterState,
    leader: NodeId,
    voters: &BTreeSet<NodeId>,
    alive: &BTreeSet<NodeId>,
    working: &[Link],
) -> Option<Successor> {
    let region = regions::home(state)?;
    state.node(leader).filter(|leader| leader.region != region)?;
    let can_lead =
        |member: &&Member| !member.stopping && !member.disk_failing && member.mode != Mode::Leaving;
    let is_at_home = |node: &NodeId| state.node(*node).is_some_and(|member| member.region == region);
    let working = || working.iter().filter(|link| is_at_home(&link.home));
    let direct: Vec<NodeId> = working().filter(|link| link.remote == leader).map(|link| link.home).collect();
    if direct.is_empty() {
        let bridge = working().filter_map(|link| state.node(link.remote)).find(can_lead)?;
        return Some(Successor::Bridge(bridge.id));
    }
    let ready = direct.iter().filter(|node| alive.contains(node)).filter_map(|node| state.node(*node));
    let best = ready.filter(can_lead).min_by_key(|member| !voters.contains(&member.id))?;
    Some(Successor::Home(best.id))
}

/// Returns the voters that can take over from a leader that is stopping. They are in the home region, if there is one.
pub fn staying_voters(state: &ClusterState, leader: NodeId, voters: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let home = regions::home(state);
    let others = voters.iter().filter(|node| **node != leader).filter_map(|node| state.node(*node));
    let staying =
        others.filter(|member| !regions::is_remote(home, member) && member.is_up() && !member.stopping);
    staying.map(|member| member.id).collect()
}

/// Returns true if a failover is under way or about to begin. A new leader would first wait for a lease period, and so delay it.
pub fn is_failing_over(state: &ClusterState, alive: &BTreeSet<NodeId>) -> bool {
    state.partitions().iter().any(|partition| match partition.primary {
        Some(primary) => !alive.contains(&primary.node),
        None => !partition.is_vacant(),
    })
}
