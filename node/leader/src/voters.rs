//! Chooses the Raft voters of a cluster that spans regions.
//!
//! | regions | rule |
//! |---|---|
//! | three or more | No region has a majority, and the home region has as many voters as that allows. |
//! | two, with a home region | The home region has a majority, and all voters if it has the members for that. |
//!
//! A region keeps its share while it is down, because it may only be cut off, and the region that took its votes could be the next
//! to fail. It loses its share when an operator gives up its members.

use crate::{
    members::{is_departing, replacement, replaces_voter},
    regions,
};
use predis_meta::{ClusterState, Member};
use predis_types::NodeId;
use std::collections::BTreeSet;

/// What the leader knows when it chooses the voters.
#[derive(Clone, Copy, Debug)]
pub struct Electorate<'a> {
    /// The cluster metadata.
    pub state: &'a ClusterState,
    /// The Raft leader.
    pub leader: NodeId,
    /// The current voters.
    pub voters: &'a BTreeSet<NodeId>,
    /// The members that are not leaving, and are up or have been down only briefly.
    pub eligible: &'a BTreeSet<NodeId>,
    /// The members that have renewed their leases recently.
    pub alive: &'a BTreeSet<NodeId>,
    /// Returns the number of voters for a number of members in one region.
    pub voters_for: fn(usize) -> usize,
}

/// The size of the Raft group, and the regions' shares of it.
struct Shares {
    total: usize,
    min_at_home: usize,
    max_per_region: usize,
}

impl<'a> Electorate<'a> {
    /// Returns the voters that the cluster should have next, or `None` if neither rule applies. `successor` is the member of the
    /// home region that is about to take over from the leader.
    pub fn choose(&self, successor: Option<NodeId>) -> Option<BTreeSet<NodeId>> {
        let pool: Vec<&Member> =
            self.members().filter(|member| member.is_up() || self.voters.contains(&member.id)).collect();
        let chosen = self.fill(&pool, &self.shares(&pool)?);
        Some(match successor {
            Some(successor) => self.for_transfer(&chosen, successor),
            None => chosen.iter().map(|member| member.id).collect(),
        })
    }

    /// Returns true if a change to the `wanted` voters can be expected to finish. It would otherwise stop the cluster, because
    /// every commit needs a majority of the new voters from its first step on.
    pub fn can_change_to(&self, wanted: &BTreeSet<NodeId>) -> bool {
        let is_leaving = self.state.node(self.leader).is_none_or(|leader| is_departing(self.state, leader));
        (wanted.contains(&self.leader) || is_leaving)
            && wanted.difference(self.voters).all(|node| self.alive.contains(node))
            && 2 * wanted.intersection(self.alive).count() > wanted.len()
    }

    /// Returns the members that have started, and that no operator has given up or replaced.
    fn members(&self) -> impl Iterator<Item = &'a Member> {
        let state = self.state;
        state.nodes().values().filter(move |member| {
            member.incarnation.0 > 0
                && !is_departing(state, member)
                && !regions::is_abandoned(state, member)
                && replacement(state, member).is_none()
        })
    }

    /// Returns true if a member may vote. One that is stopping gives up its vote while it can still take part in the change.
    pub fn is_eligible(&self, member: &Member) -> bool {
        self.eligible.contains(&member.id) && !member.stopping
    }

    fn shares(&self, pool: &[&Member]) -> Option<Shares> {
        let home = regions::home(self.state);
        let at_home = home.map_or(0, |home| count_in(pool, home));
        let names: BTreeSet<&str> = pool.iter().map(|member| member.region.as_str()).collect();
        if names.len() >= 3 {
            let eligible: usize = names.iter().map(|region| count_in(pool, region).min(2)).sum();
            let total = if eligible >= 5 { (self.voters_for)(self.members().count()) } else { 3 };
            return Some(Shares { total, min_at_home: at_home.min(total / 2), max_per_region: total / 2 });
        }
        if at_home == 0 || !self.state.nodes().values().any(|member| regions::is_remote(home, member)) {
            return None;
        }
        // Two members at home survive the loss of either one if a remote member breaks the tie. While one of them is down, the
        // other must not depend on that member.
        let (remote, local): (Vec<&Member>, Vec<&Member>) =
            pool.iter().partition(|member| regions::is_remote(home, member));
        let is_pair = at_home == 2 && local.iter().all(|member| self.eligible.contains(&member.id));
        if is_pair && remote.iter().any(|member| self.is_eligible(member)) {
            return Some(Shares { total: 3, min_at_home: 2, max_per_region: 2 });
        }
        let total = (self.voters_for)(at_home);
        Some(Shares { total, min_at_home: total, max_per_region: total })
    }

    /// Picks the members for the shares one by one, with as few changes as possible.
    fn fill(&self, pool: &[&'a Member], shares: &Shares) -> Vec<&'a Member> {
        let home = regions::home(self.state);
        let mut chosen: Vec<&Member> = Vec::new();
        while chosen.len() < shares.total {
            let fits = |member: &&Member| {
                chosen.iter().all(|other| other.id != member.id)
                    && count_in(&chosen, &member.region) < shares.max_per_region
                    && (chosen.len() >= shares.min_at_home || !regions::is_remote(home, member))
            };
            let cost = |member: &&Member| {
                let is_leader = member.id == self.leader;
                (
                    !is_leader && !self.is_eligible(member),
                    regions::is_remote(home, member),
                    !is_leader,
                    count_in(&chosen, &member.region),
                    !self.voters.contains(&member.id),
                    !replaces_voter(self.state, self.voters, member.id),
                    chosen.iter().any(|other| (&other.region, &other.zone) == (&member.region, &member.zone)),
                    member.id,
                )
            };
            let Some(next) = pool.iter().copied().filter(fits).min_by_key(cost) else { break };
            chosen.push(next);
        }
        debug_assert_eq!(chosen.len(), shares.total, "the shares must fit the members");
        chosen
    }

    /// Returns at most three voters, among which the leader and its successor are a majority. The successor then wins at once. In
    /// a larger group, the leader would have to fall silent first, and leases would expire.
    fn for_transfer(&self, chosen: &[&Member], successor: NodeId) -> BTreeSet<NodeId> {
        let pair = BTreeSet::from([self.leader, successor]);
        if self.voters.len() <= 3 && self.voters.is_superset(&pair) {
            return self.voters.clone();
        }
        let cost = |member: &&&Member| {
            let is_beside = |node| self.state.node(node).is_some_and(|other| other.region == member.region);
            (is_beside(self.leader), is_beside(successor), !self.alive.contains(&member.id))
        };
        let third = chosen.iter().filter(|member| !pair.contains(&member.id)).min_by_key(cost);
        pair.iter().copied().chain(third.map(|member| member.id)).collect()
    }
}

fn count_in(members: &[&Member], region: &str) -> usize {
    members.iter().filter(|member| member.region == region).count()
}
