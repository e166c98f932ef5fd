//! Tests how the Raft voters and the leader are placed in regions.

use super::*;
use crate::{
    members::members_up,
    succession::{self, Link, Successor},
    voters::Electorate,
};

/// A cluster and its Raft group, in which every change and every transfer succeeds.
struct Group {
    fixture: Fixture,
    voters: BTreeSet<NodeId>,
    leader: NodeId,
}

impl Group {
    /// Creates a node for each letter of `layout`, in the region of that name. Node 1 bootstraps, and `a` is the home region.
    fn new(layout: &str) -> Group {
        let regions: Vec<&str> = layout.split_inclusive(|_| true).collect();
        let mut fixture = Fixture::new(2, &regions);
        fixture.set(HOME_REGION.name, "a");
        let mut group = Group { fixture, voters: [NodeId(1)].into(), leader: NodeId(1) };
        group.settle();
        group
    }

    fn successor(&self, works: impl Fn(&Link) -> bool) -> Option<Successor> {
        let state = &self.fixture.state;
        let mut links = succession::links_to_test(state, self.leader, &self.voters);
        links.retain(works);
        succession::choose(state, self.leader, &self.voters, &members_up(state), &links)
    }

    /// Makes the leader's changes until there are none, and returns the voters' regions.
    fn settle(&mut self) -> String {
        let up = members_up(&self.fixture.state);
        for _ in 0..5 {
            let successor = match self.successor(|link| up.contains(&link.home)) {
                Some(Successor::Home(node)) => Some(node),
                _ => None,
            };
            let electorate = Electorate {
                state: &self.fixture.state,
                leader: self.leader,
                voters: &self.voters,
                eligible: &up,
                alive: &up,
                voters_for: |members| [0, 1, 1, 3, 3, 5][members.min(5)],
            };
            let wanted = electorate.choose(successor).unwrap();
            if wanted != self.voters && electorate.can_change_to(&wanted) {
                self.voters = wanted;
            } else if let Some(successor) = successor {
                assert!(self.voters.len() <= 3 && self.voters.contains(&successor));
                self.leader = successor;
            } else {
                let mut regions: Vec<&str> =
                    self.voters.iter().map(|node| self.fixture.region(*node)).collect();
                regions.sort_unstable();
                return regions.concat();
            }
        }
        panic!("the voters do not converge");
    }
}

#[test]
fn each_layout_gets_its_shares_and_a_leader_at_home_wherever_it_was_bootstrapped() {
    for (layout, voters) in [
        ("ab", "a"),
        ("abbb", "a"),
        ("aab", "aab"),
        ("aabbbbb", "aab"),
        ("aaabbbb", "aaa"),
        ("aaaaaaab", "aaaaa"),
        ("aabc", "abc"),
        ("aaaaabc", "abc"),
        ("aaabbbc", "aabbc"),
        ("abbbccc", "abbcc"),
        ("aabbccd", "aabcd"),
    ] {
        for layout in [layout.to_owned(), layout.chars().rev().collect()] {
            let mut group = Group::new(&layout);
            assert_eq!(group.settle(), voters, "{layout}");
            assert_eq!(group.fixture.region(group.leader), "a", "{layout}");
        }
    }
}

#[test]
fn a_region_that_is_down_keeps_its_votes_until_it_is_given_up() {
    let mut group = Group::new("aaabbbc");
    for node in [4, 5, 6] {
        group.fixture.down(node);
        assert_eq!(group.settle(), "aabbc");
    }
    group.fixture.set(DECISIONS, "1 accept loss");
    assert_eq!(group.settle(), "aaa");
    group.fixture.boot(4, "b");
    assert_eq!(group.settle(), "abc");
}

#[test]
fn the_home_region_keeps_its_majority_through_restarts_and_takes_it_along() {
    let mut group = Group::new("aaabb");
    for node in [2, 3] {
        group.fixture.down(node);
        assert_eq!(group.settle(), "aaa");
    }
    group.fixture.boot(2, "a");
    group.fixture.boot(3, "a");
    assert_eq!(group.settle(), "aaa");
    group.fixture.set(HOME_REGION.name, "b");
    assert_eq!(group.settle(), "abb");
    assert_eq!(group.fixture.region(group.leader), "b");
}

#[test]
fn a_remote_member_breaks_the_tie_only_while_both_members_at_home_are_up() {
    let mut group = Group::new("aab");
    group.fixture.down(2);
    assert_eq!(group.settle(), "a");
    group.fixture.boot(2, "a");
    assert_eq!(group.settle(), "aab");
}

#[test]
fn votes_do_not_move_to_a_home_region_that_is_down() {
    let mut group = Group::new("aab");
    group.fixture.down(3);
    group.fixture.set(HOME_REGION.name, "b");
    assert_eq!(group.settle(), "aab");
}

#[test]
fn a_remote_leader_makes_way_only_for_a_member_that_reaches_the_home_region() {
    let mut group = Group::new("aabc");
    assert_eq!(group.successor(|_| true), None);
    group.leader = NodeId(3);
    assert_eq!(group.successor(|_| true), Some(Successor::Home(NodeId(1))));
    assert_eq!(group.successor(|link| link.home == NodeId(2)), Some(Successor::Home(NodeId(2))));
    assert_eq!(group.successor(|link| link.remote == NodeId(4)), Some(Successor::Bridge(NodeId(4))));
    assert_eq!(group.successor(|_| false), None);
}
