//! Keeps Raft's membership in line with the cluster metadata: up to five nodes vote, and the others are learners.
//!
//! A leaving member stops voting once it has no assigned replicas. A leaving leader first hands its vote to another member, and
//! then removes itself, which causes an election. The next leader adds it back as a learner until it has learned of its removal
//! from the cluster.

use predis_leader::{
    members::{declared_itself_down, is_departing, members_up, replacement, replaces_voter},
    voters::Electorate,
};
use predis_meta::{ClusterState, Member, Mode};
use predis_raft::{Candidate, MetaRaft, Published, choose_voters, voters_for};
use predis_types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long a removed node stays a learner after its log has the removal, so that it learns that the entry is committed.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// How long the leader tries to replicate a removal to an unresponsive node. A node that returns later learns of it when it
/// contacts its last known leader, or from its operator.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);

/// A node that was removed from the cluster metadata, but is still a Raft learner.
struct RemovedNode {
    since_us: u64,
    /// An estimate of the Raft log index of the node's removal. It errs low, because the node exits when it is removed, so its
    /// log would never reach a later index.
    index: u64,
    /// When the leader first saw the node's Raft log reach the estimated index of its removal, in microseconds.
    replicated_us: Option<u64>,
}

impl RemovedNode {
    /// Returns true if the node can be removed from Raft too.
    fn can_be_dropped(&self, now_us: u64) -> bool {
        let has_elapsed =
            |since_us: u64, timeout: Duration| now_us.saturating_sub(since_us) >= timeout.as_micros() as u64;
        self.replicated_us.is_some_and(|replicated_us| has_elapsed(replicated_us, REMOVAL_GRACE))
            || has_elapsed(self.since_us, REMOVAL_TIMEOUT)
    }
}

/// Changes Raft's membership, and tracks how long members have been down or removed.
pub(super) struct RaftMembership {
    replace_after: Duration,
    timeout: Duration,
    down_since_us: BTreeMap<NodeId, u64>,
    removed: BTreeMap<NodeId, RemovedNode>,
    /// The applied index at the previous call of `reconcile`.
    previous_index: Option<u64>,
}

impl RaftMembership {
    /// Voters are replaced once they have been down for `replace_after`. `timeout` limits the wait for each change.
    pub(super) fn new(replace_after: Duration, timeout: Duration) -> RaftMembership {
        RaftMembership {
            replace_after,
            timeout,
            down_since_us: BTreeMap::new(),
            removed: BTreeMap::new(),
            previous_index: None,
        }
    }

    /// Clears the timers after a change of leadership, because only the leader keeps them up to date.
    pub(super) fn reset(&mut self) {
        self.down_since_us.clear();
        self.removed.clear();
        self.previous_index = None;
    }

    /// Returns true if this leader has seen `node` down for at least `time`.
    pub(super) fn has_been_down(&self, node: NodeId, time: Duration, now_us: u64) -> bool {
        self.down_since_us.get(&node).is_some_and(|since_us| now_us >= since_us + time.as_micros() as u64)
    }

    /// Makes at most one change of Raft's membership. The members in `alive` have renewed their leases recently, and `successor` is
    /// about to take over the leadership.
    pub(super) async fn reconcile(
        &mut self,
        meta: &MetaRaft,
        published: &Published,
        alive: &BTreeSet<NodeId>,
        successor: Option<NodeId>,
        now_us: u64,
    ) {
        let nodes = published.state.nodes();
        self.down_since_us.retain(|node, _| nodes.get(node).is_some_and(|member| !member.is_up()));
        for member in nodes.values().filter(|member| !member.is_up()) {
            self.down_since_us.entry(member.id).or_insert(now_us);
        }
        let (voters, known) = meta.members();
        self.removed.retain(|node, _| known.contains(node));
        for node in known.iter().filter(|node| !nodes.contains_key(node)) {
            let index = self.previous_index.map_or(published.index, |previous_index| previous_index + 1);
            let removed = RemovedNode { since_us: now_us, index, replicated_us: None };
            let removed = self.removed.entry(*node).or_insert(removed);
            if removed.replicated_us.is_none() && meta.match_index(*node) >= Some(removed.index) {
                removed.replicated_us = Some(now_us);
            }
        }
        self.previous_index = Some(published.index);
        let Some(me) = meta.leadership().leader else { return };
        if !known.contains(&me) {
            // This leader has removed itself, so further changes are left to its successor.
            return;
        }
        let change = async {
            let missing = nodes.values().find(|member| !known.contains(&member.id));
            let mut removed = self.removed.iter().filter(|(node, _)| !voters.contains(node));
            if let Some(member) = missing {
                return meta.add_learner(member.id, &member.addrs.grpc).await;
            }
            if let Some((node, _)) = removed.find(|(_, removed)| removed.can_be_dropped(now_us)) {
                return meta.remove_learner(*node).await;
            }
            let state = &published.state;
            let is_briefly_down = |node| {
                self.down_since_us
                    .get(&node)
                    .is_some_and(|since_us| now_us < since_us + self.replace_after.as_micros() as u64)
            };
            let eligible = eligible(state, &voters, is_briefly_down);
            let electorate =
                Electorate { state, leader: me, voters: &voters, eligible: &eligible, alive, voters_for };
            let wanted = wanted_voters(&electorate, successor);
            if wanted != voters && !electorate.can_change_to(&wanted) {
                return Ok(());
            }
            if wanted == voters && !meta.is_joint() {
                if !voters.contains(&me) && nodes.get(&me).is_some_and(|m| is_departing(&published.state, m))
                {
                    tracing::info!("the Raft leader is leaving the cluster: stepping down");
                    return meta.remove_learner(me).await;
                }
                return Ok(());
            }
            let ids = |nodes: &BTreeSet<NodeId>| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
            tracing::info!(voters = ?ids(&voters), wanted = ?ids(&wanted), "changing the Raft voters");
            meta.set_voters(&wanted).await
        };
        // A change that waits for an unresponsive member must not block failure detection.
        match tokio::time::timeout(self.timeout, change).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::info!(%error, "cannot change the Raft membership, will retry"),
            Err(_) => tracing::info!("a Raft membership change is taking longer than expected"),
        }
    }
}

/// Returns true if the leader has yet to give the cluster the voters that it should have. A voter that has failed may return, so
/// its replacement after a while is not counted.
pub fn are_voters_changing(meta: &MetaRaft) -> bool {
    let state = &meta.published().state;
    let Some(leader) = meta.leadership().leader else { return false };
    let (voters, _) = meta.members();
    let eligible = eligible(state, &voters, |_| true);
    let alive = members_up(state);
    let electorate =
        Electorate { state, leader, voters: &voters, eligible: &eligible, alive: &alive, voters_for };
    let wanted = wanted_voters(&electorate, None);
    meta.is_joint() || wanted != voters && electorate.can_change_to(&wanted)
}

/// Returns the members that may vote. A voter keeps its vote through a short outage, but a learner that is down is never promoted.
fn eligible(
    state: &ClusterState,
    voters: &BTreeSet<NodeId>,
    is_briefly_down: impl Fn(NodeId) -> bool,
) -> BTreeSet<NodeId> {
    let members = state.nodes().values().filter(|member| member.mode != Mode::Leaving);
    let running: BTreeSet<NodeId> =
        members.clone().filter(|member| member.is_up() && !member.stopping).map(|member| member.id).collect();
    // A cleanly stopped voter is replaced at once, so that a majority remains if a second voter stops before it returns. But four
    // of five voters tolerate that as three would, so a rolling restart of five nodes changes nothing.
    let is_one_of_five = voters.len() == 5 && running.len() == 4 && running.is_subset(voters);
    let keeps_vote = |member: &Member| {
        voters.contains(&member.id)
            && is_briefly_down(member.id)
            && (is_one_of_five || !declared_itself_down(state, member))
    };
    members.filter(|member| member.is_up() || keeps_vote(member)).map(|member| member.id).collect()
}

fn wanted_voters(electorate: &Electorate<'_>, successor: Option<NodeId>) -> BTreeSet<NodeId> {
    electorate.choose(successor).unwrap_or_else(|| choose_without_shares(electorate))
}

/// Chooses the voters of a cluster whose regions have no fixed shares of them.
fn choose_without_shares(electorate: &Electorate<'_>) -> BTreeSet<NodeId> {
    let Electorate { state, voters, leader, .. } = *electorate;
    let candidate = |member: &Member| Candidate {
        node: member.id,
        is_eligible: electorate.is_eligible(member),
        is_replacement: replaces_voter(state, voters, member.id),
        region: member.region.clone(),
        zone: member.zone.clone(),
    };
    // A dead voter is given up only for a replacement that can vote, or the group would shrink.
    let is_replaced = |member: &Member| {
        replacement(state, member)
            .and_then(|node| state.node(node))
            .is_some_and(|other| electorate.is_eligible(other))
    };
    let staying =
        state.nodes().values().filter(|member| !is_departing(state, member) && !is_replaced(member));
    let candidates: &[Candidate] = &staying.map(candidate).collect::<Vec<_>>();
    let stays = |node: &NodeId| candidates.iter().any(|candidate| candidate.node == *node);
    if stays(&leader) {
        return choose_voters(voters, candidates, leader);
    }
    // The leader is leaving, so choose the voters as if another live member, preferably a current voter, were the leader.
    let up = |node: &NodeId| state.node(*node).is_some_and(Member::is_up);
    let mut successors: Vec<NodeId> =
        candidates.iter().filter(|c| c.is_eligible).map(|c| c.node).filter(up).collect();
    successors.sort_by_key(|node| (!voters.contains(node), *node));
    successors.first().map_or_else(|| voters.clone(), |next| choose_voters(voters, candidates, *next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_is_dropped_after_the_grace_period_or_the_timeout() {
        let second = REMOVAL_GRACE.as_micros() as u64;
        let minute = REMOVAL_TIMEOUT.as_micros() as u64;
        let removed = |replicated_us| RemovedNode { since_us: 5, index: 9, replicated_us };
        assert!(!removed(Some(7)).can_be_dropped(6 + second) && removed(Some(7)).can_be_dropped(7 + second));
        assert!(!removed(None).can_be_dropped(4 + minute) && removed(None).can_be_dropped(5 + minute));
    }
}
