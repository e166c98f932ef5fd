//! Measures the balance of a placement and the difference between two placements, for benchmarks and tests.

use super::PlacementNode;
use predis_types::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// How evenly a placement loads the nodes, and how well it spreads replicas over failure domains.
#[derive(Clone, Debug, PartialEq)]
pub struct Balance {
    /// The highest ratio of a node's primary count to its weighted share. 1.0 is perfectly even.
    pub primaries_max_over_mean: f64,
    /// The highest ratio of a node's replica count, including primaries, to its weighted share.
    pub replicas_max_over_mean: f64,
    /// The number of partitions whose replicas span fewer zones than they could.
    pub zone_violations: usize,
    /// The number of partitions whose replicas span fewer regions than they could.
    pub region_violations: usize,
    /// The number of partitions with a duplicate node, an ineligible node or the wrong number of replicas.
    pub replica_violations: usize,
}

impl Balance {
    /// Measures a placement against the eligible `nodes`. `replicas` lists each partition's nodes, primary first. All
    /// partitions have the same number of slots, so the ratios also hold for slots.
    pub fn of(nodes: &[PlacementNode], replication_factor: u8, replicas: &[Vec<NodeId>]) -> Balance {
        let eligible: BTreeMap<NodeId, &PlacementNode> =
            nodes.iter().filter(|n| n.eligible && n.weight > 0).map(|n| (n.id, n)).collect();
        let replication_factor = usize::from(replication_factor).min(eligible.len());
        let zone = |node: &PlacementNode| (node.region.clone(), node.zone.clone());
        let zones = replication_factor.min(eligible.values().map(|n| zone(n)).collect::<BTreeSet<_>>().len());
        let regions =
            replication_factor.min(eligible.values().map(|n| &n.region).collect::<BTreeSet<_>>().len());
        let mut zone_violations = 0;
        let mut region_violations = 0;
        let mut replica_violations = 0;
        for assigned in replicas {
            let known: BTreeMap<NodeId, &PlacementNode> =
                assigned.iter().filter_map(|id| Some((*id, *eligible.get(id)?))).collect();
            replica_violations +=
                usize::from(known.len() != replication_factor || assigned.len() != replication_factor);
            zone_violations +=
                usize::from(known.values().map(|n| zone(n)).collect::<BTreeSet<_>>().len() < zones);
            region_violations +=
                usize::from(known.values().map(|n| &n.region).collect::<BTreeSet<_>>().len() < regions);
        }
        Balance {
            primaries_max_over_mean: max_over_mean(
                &eligible,
                replicas.iter().filter_map(|assigned| assigned.first()),
            ),
            replicas_max_over_mean: max_over_mean(&eligible, replicas.iter().flatten()),
            zone_violations,
            region_violations,
            replica_violations,
        }
    }
}

fn max_over_mean<'a>(
    eligible: &BTreeMap<NodeId, &PlacementNode>,
    holders: impl Iterator<Item = &'a NodeId>,
) -> f64 {
    let mut counts: BTreeMap<NodeId, u64> = BTreeMap::new();
    holders.for_each(|&id| *counts.entry(id).or_default() += 1);
    let total: u64 = counts.values().sum();
    let weights: u64 = eligible.values().map(|node| u64::from(node.weight)).sum();
    let ratio = |(id, node): (&NodeId, &&PlacementNode)| {
        let share = total as f64 * f64::from(node.weight) / weights as f64;
        counts.get(id).copied().unwrap_or(0) as f64 / share
    };
    if total == 0 { 1.0 } else { eligible.iter().map(ratio).fold(0.0, f64::max) }
}

/// What changes from one placement to the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Moves {
    /// The number of newly assigned replicas, each of which needs a full sync.
    pub replicas: usize,
    /// The number of partitions whose primary changes.
    pub primaries: usize,
}

impl Moves {
    /// Counts the replicas and primaries that move between two placements. Each lists every partition's nodes, primary first.
    pub fn between(before: &[Vec<NodeId>], after: &[Vec<NodeId>]) -> Moves {
        let mut moves = Moves::default();
        for (old, new) in before.iter().zip(after) {
            moves.replicas += new.iter().filter(|id| !old.contains(id)).count();
            moves.primaries += usize::from(old.first() != new.first());
        }
        moves
    }
}
