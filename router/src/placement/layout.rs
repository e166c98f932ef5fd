//! The fixed inputs of a placement: the eligible nodes, their zones and regions, and how many replicas each should hold.

use super::PlacementNode;
use super::quota::{self, Bounds};
use predis_types::NodeId;
use std::collections::BTreeMap;

/// A node that may hold replicas.
pub(super) struct Member {
    pub(super) id: NodeId,
    pub(super) weight: u32,
    /// The index of the node's zone. Zones with the same name in different regions have different indexes.
    pub(super) zone: usize,
    /// The index of the node's region.
    pub(super) region: usize,
}

/// The nodes and constraints that all phases of the placement share.
pub(super) struct Layout {
    /// Eligible nodes, ascending by id.
    pub(super) nodes: Vec<Member>,
    /// The number of replicas per partition, capped at the number of eligible nodes.
    pub(super) replication_factor: usize,
    /// The number of zones that a partition's replicas must span.
    pub(super) zones_required: usize,
    /// The number of regions that a partition's replicas must span.
    pub(super) regions_required: usize,
    /// The bounds on each node's number of replicas.
    pub(super) replicas: Vec<Bounds>,
    /// The bounds on each node's number of primaries.
    pub(super) primaries: Vec<Bounds>,
}

impl Layout {
    pub(super) fn new(nodes: &[PlacementNode], replication_factor: usize, partitions: usize) -> Layout {
        let mut eligible: BTreeMap<NodeId, &PlacementNode> = BTreeMap::new();
        for node in nodes {
            eligible.entry(node.id).or_insert(node);
        }
        eligible.retain(|_, node| node.eligible && node.weight > 0);
        let regions = indices(eligible.values().map(|node| node.region.as_str()));
        let zones = indices(eligible.values().map(|node| (node.region.as_str(), node.zone.as_str())));
        let nodes: Vec<Member> = eligible
            .values()
            .map(|node| Member {
                id: node.id,
                weight: node.weight,
                zone: zones[&(node.region.as_str(), node.zone.as_str())],
                region: regions[node.region.as_str()],
            })
            .collect();

        let replication_factor = replication_factor.min(nodes.len());
        let weights: Vec<u32> = nodes.iter().map(|node| node.weight).collect();
        let zone_of: Vec<usize> = nodes.iter().map(|node| node.zone).collect();
        let shares = quota::replica_shares(&weights, &zone_of, zones.len(), replication_factor, partitions);
        // Require distinct regions only if that is possible without unbalancing the nodes.
        let mut by_region = vec![0.0; regions.len()];
        for (node, share) in nodes.iter().zip(&shares) {
            by_region[node.region] += share;
        }
        let regions_fit = quota::spread_fits(&by_region, replication_factor, partitions);
        Layout {
            replication_factor,
            zones_required: replication_factor.min(zones.len()),
            regions_required: if regions_fit { replication_factor.min(regions.len()) } else { 0 },
            replicas: shares.into_iter().map(Bounds::around).collect(),
            primaries: quota::primary_bounds(&weights, partitions),
            nodes,
        }
    }

    /// Returns a node's index in `nodes`, or `None` if it may not hold replicas.
    pub(super) fn index(&self, id: NodeId) -> Option<usize> {
        self.nodes.binary_search_by_key(&id, |node| node.id).ok()
    }

    /// Returns how many required zones and regions a partition on the `assigned` nodes would lack, even if each replica still to
    /// be added brought a new zone and region. Zero means that no replica has to be dropped.
    pub(super) fn shortfall(&self, assigned: impl Iterator<Item = usize> + Clone) -> usize {
        let size = assigned.clone().count();
        let lacking = |required: usize, distinct: usize| {
            (required + size).saturating_sub(distinct + self.replication_factor)
        };
        let zones = distinct(assigned.clone().map(|i| self.nodes[i].zone));
        let regions = distinct(assigned.map(|i| self.nodes[i].region));
        lacking(self.zones_required, zones) + lacking(self.regions_required, regions)
    }
}

fn indices<T: Ord>(names: impl Iterator<Item = T>) -> BTreeMap<T, usize> {
    let mut indices: BTreeMap<T, usize> = names.map(|name| (name, 0)).collect();
    indices.values_mut().enumerate().for_each(|(i, index)| *index = i);
    indices
}

/// Counts the distinct values. A partition has few replicas, so a quadratic scan is faster than a set.
fn distinct(values: impl Iterator<Item = usize> + Clone) -> usize {
    values.clone().enumerate().filter(|&(i, value)| !values.clone().take(i).any(|v| v == value)).count()
}
