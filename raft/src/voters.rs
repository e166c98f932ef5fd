//! Chooses the Raft voters: up to five members, live ones where possible, with as few changes as possible. Pure.

use predis_types::NodeId;
use std::collections::BTreeSet;

/// A member that could be chosen as a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The member's id.
    pub node: NodeId,
    /// Whether the member is up and is not leaving.
    pub is_eligible: bool,
    /// Whether the member replaces a dead voter, whose vote it then gets before any other.
    pub is_replacement: bool,
    /// The member's region. Voters are spread over regions first.
    pub region: String,
    /// The member's zone within its region. Voters are spread over zones second.
    pub zone: String,
}

/// Returns the number of voters for a cluster: one below three members, three below five, and otherwise five. Two voters would
/// be worse than one, because the failure of either would stop the cluster.
pub fn target(members: usize) -> usize {
    match members {
        0..3 => members.min(1),
        3..5 => 3,
        _ => 5,
    }
}

/// Returns the voters that the cluster should have, given the `current` ones.
///
/// An eligible voter stays, unless it shares its region with another while a region with an eligible member has no voter.
/// Ineligible voters are replaced, preferring regions without a voter, then zones without one, then low ids. If there is no
/// replacement, an ineligible voter stays: it may return, and a smaller group would not be safer. `leader` always stays, so that
/// a leader never demotes itself.
pub fn choose(current: &BTreeSet<NodeId>, candidates: &[Candidate], leader: NodeId) -> BTreeSet<NodeId> {
    let eligible = candidates.iter().filter(|candidate| candidate.is_eligible).count();
    let wanted = target(eligible.max(1)).max(if current.len() >= 3 { 3 } else { 1 });
    let is_eligible =
        |node: &NodeId| candidates.iter().any(|candidate| candidate.node == *node && candidate.is_eligible);
    let mut chosen = BTreeSet::from([leader]);
    let others = current.iter().filter(|node| **node != leader && is_eligible(node));
    chosen.extend(others.take(wanted.saturating_sub(1)));
    fill(&mut chosen, candidates, wanted);
    spread(&mut chosen, candidates, leader);
    let missing = wanted.saturating_sub(chosen.len());
    let known = |node: &&NodeId| candidates.iter().any(|c| c.node == **node);
    let ineligible: Vec<NodeId> =
        current.iter().filter(known).filter(|node| !chosen.contains(node)).take(missing).copied().collect();
    chosen.extend(ineligible);
    // An even number of voters tolerates no more failures than one voter fewer.
    if chosen.len().is_multiple_of(2) && chosen.len() > 1 {
        let extra = chosen
            .iter()
            .rev()
            .find(|node| **node != leader && !(current.contains(node) && is_eligible(node)));
        let extra = extra.or_else(|| chosen.iter().rev().find(|node| **node != leader)).copied();
        chosen.retain(|node| Some(*node) != extra);
    }
    debug_assert!(chosen.contains(&leader), "the leader must stay a voter");
    debug_assert!(matches!(chosen.len(), 1 | 3 | 5), "there must be one, three or five voters");
    chosen
}

/// Returns a candidate's region and zone.
fn location(candidates: &[Candidate], node: NodeId) -> Option<(&str, &str)> {
    let candidate = candidates.iter().find(|candidate| candidate.node == node)?;
    Some((&candidate.region, &candidate.zone))
}

/// Adds eligible candidates until `wanted` are chosen or none is left.
fn fill(chosen: &mut BTreeSet<NodeId>, candidates: &[Candidate], wanted: usize) {
    while chosen.len() < wanted {
        let taken: BTreeSet<_> = chosen.iter().filter_map(|node| location(candidates, *node)).collect();
        let regions: BTreeSet<_> = taken.iter().map(|(region, _)| *region).collect();
        let free = candidates.iter().filter(|c| c.is_eligible && !chosen.contains(&c.node));
        let cost = |c: &&Candidate| {
            let region = c.region.as_str();
            let zone = c.zone.as_str();
            (!c.is_replacement, regions.contains(region), taken.contains(&(region, zone)), c.node)
        };
        match free.min_by_key(cost) {
            Some(candidate) => chosen.insert(candidate.node),
            None => break,
        };
    }
}

/// Gives as many regions as possible a voter, by replacing voters that share a region. The leader is never replaced.
fn spread(chosen: &mut BTreeSet<NodeId>, candidates: &[Candidate], leader: NodeId) {
    let region = |node: NodeId| location(candidates, node).map(|(region, _)| region);
    loop {
        let covered: Vec<_> = chosen.iter().filter_map(|node| region(*node)).collect();
        let uncovered = candidates.iter().filter(|c| c.is_eligible && !covered.contains(&c.region.as_str()));
        let shares_region = |node: &&NodeId| {
            let own_region = region(**node);
            **node != leader && chosen.iter().filter(|other| region(**other) == own_region).count() > 1
        };
        let replaced = chosen.iter().rev().find(shares_region).copied();
        let (Some(newcomer), Some(replaced)) = (uncovered.min_by_key(|c| c.node), replaced) else { return };
        chosen.remove(&replaced);
        chosen.insert(newcomer.node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(fit: &[(u64, bool, &str)]) -> Vec<Candidate> {
        let candidate = |&(node, fit, zone): &(u64, bool, &str)| Candidate {
            node: NodeId(node),
            is_eligible: fit,
            is_replacement: false,
            region: String::new(),
            zone: zone.to_owned(),
        };
        fit.iter().map(candidate).collect()
    }

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn voters_cover_as_many_regions_as_possible() {
        let candidate = |&(node, region): &(u64, &str)| Candidate {
            node: NodeId(node),
            is_eligible: true,
            is_replacement: false,
            region: region.to_owned(),
            zone: String::new(),
        };
        let in_regions = |all: &[(u64, &str)]| all.iter().map(candidate).collect::<Vec<_>>();
        let two = in_regions(&[(1, "a"), (2, "a"), (3, "a"), (4, "b")]);
        assert_eq!(choose(&ids(&[1, 2, 3]), &two, NodeId(1)), ids(&[1, 2, 4]));
        assert_eq!(choose(&ids(&[1, 2, 4]), &two, NodeId(1)), ids(&[1, 2, 4]), "and stays so");
        let three = in_regions(&[(1, "a"), (3, "a"), (4, "b"), (5, "c")]);
        assert_eq!(choose(&ids(&[1, 3, 4]), &three, NodeId(3)), ids(&[3, 4, 5]));
        let mut lost = three.clone();
        lost[2].is_eligible = false;
        assert_eq!(choose(&ids(&[3, 4, 5]), &lost, NodeId(5)), ids(&[1, 3, 5]), "a region that is gone");
    }

    #[test]
    fn grows_from_one_to_three_to_five() {
        let up = |n: u64| (1..=n).map(|id| (id, true, "z")).collect::<Vec<_>>();
        assert_eq!(choose(&ids(&[1]), &members(&up(2)), NodeId(1)), ids(&[1]));
        assert_eq!(choose(&ids(&[1]), &members(&up(3)), NodeId(1)), ids(&[1, 2, 3]));
        assert_eq!(choose(&ids(&[1, 2, 3]), &members(&up(4)), NodeId(2)), ids(&[1, 2, 3]));
        assert_eq!(choose(&ids(&[1, 2, 3]), &members(&up(5)), NodeId(2)), ids(&[1, 2, 3, 4, 5]));
    }

    #[test]
    fn replaces_dead_voters_and_keeps_live_ones() {
        let four = members(&[(1, true, "a"), (2, false, "b"), (3, true, "c"), (4, true, "b")]);
        assert_eq!(choose(&ids(&[1, 2, 3]), &four, NodeId(1)), ids(&[1, 3, 4]));
        let three = members(&[(1, true, "a"), (2, false, "b"), (3, true, "c")]);
        assert_eq!(choose(&ids(&[1, 2, 3]), &three, NodeId(1)), ids(&[1, 2, 3]), "nobody to take its place");
    }

    #[test]
    fn five_voters_shrink_to_three_once_one_is_gone_but_never_further() {
        let all = ids(&[1, 2, 3, 4, 5]);
        for (up, voters) in [(5, 5), (4, 3), (3, 3), (2, 3), (1, 3)] {
            let five: Vec<_> = (1..=5).map(|id| (id, id <= up, "z")).collect();
            assert_eq!(choose(&all, &members(&five), NodeId(1)), (1..=voters).map(NodeId).collect());
        }
    }

    #[test]
    fn a_replacement_comes_before_other_learners() {
        let mut four = members(&[(1, true, "a"), (3, true, "a"), (4, true, "b"), (5, true, "a")]);
        four[3].is_replacement = true;
        assert_eq!(choose(&ids(&[1, 2, 3]), &four, NodeId(1)), ids(&[1, 3, 5]));
    }

    #[test]
    fn prefers_zones_without_a_voter() {
        let four = members(&[(1, true, "a"), (2, true, "a"), (4, true, "b"), (5, true, "c")]);
        assert_eq!(choose(&ids(&[1]), &four, NodeId(1)), ids(&[1, 4, 5]));
    }

    #[test]
    fn eligible_voters_stay_under_any_leader() {
        let five = members(&[(1, true, "a"), (3, true, "a"), (4, true, "a"), (5, true, "b")]);
        for leader in [1, 3, 4] {
            assert_eq!(choose(&ids(&[1, 3, 4]), &five, NodeId(leader)), ids(&[1, 3, 4]), "{leader}");
        }
    }

    #[test]
    fn is_always_odd_and_includes_the_leader() {
        for mask in 0..128u32 {
            let all: Vec<(u64, bool, &str)> =
                (1..=7).map(|id| (id, mask >> (id - 1) & 1 == 1, "z")).collect();
            for leader in 1..=3 {
                let chosen = choose(&ids(&[1, 2, 3]), &members(&all), NodeId(leader));
                assert!(chosen.contains(&NodeId(leader)), "{mask:b} {chosen:?}");
                assert_eq!(chosen.len() % 2, 1, "{mask:b} {chosen:?}");
                assert!((3..=5).contains(&chosen.len()), "{mask:b} {chosen:?}");
            }
        }
    }
}
