//! Computes each partition's order of preference over the nodes.
//!
//! A run of adjacent partitions shares one point on the hash ring, so the number of slot ranges in CLUSTER SLOTS depends only
//! on the number of nodes. There are too few runs for hashing to balance them, so each goes to the first node on the ring that
//! is below its share (Mirrokni, Thorup, Zadimoghaddam: "Consistent hashing with bounded loads", 2018).

use super::layout::Layout;
use crate::Ring;
use predis_types::PartitionId;

const RUNS_PER_NODE: usize = 2;

/// Returns how each partition ranks the nodes as its hosts, indexed by partition and then by node. Rank 0 is the first choice.
pub(super) fn ranks(layout: &Layout, partitions: usize) -> Vec<Vec<u16>> {
    let ring = Ring::new(layout.nodes.iter().map(|node| (node.id, node.weight)));
    let runs = partitions.min(RUNS_PER_NODE * layout.nodes.len());
    let mut first_choices = vec![0; layout.nodes.len()];
    let mut all = Vec::with_capacity(partitions);
    for run in 0..runs {
        let len = (run + 1) * partitions / runs - all.len();
        let preferred = ring.preference(PartitionId(run as u16));
        let mut order: Vec<usize> = preferred.into_iter().filter_map(|id| layout.index(id)).collect();
        let first =
            order.iter().position(|index| first_choices[*index] + len / 2 < layout.primaries[*index].max);
        order[..=first.unwrap_or(0)].rotate_right(1);
        first_choices[order[0]] += len;
        for step in 0..len {
            // Rotate the second choice among the other nodes, so that all of them share the load if the primary fails.
            let others = &order[1..];
            let mut ranks = vec![0; layout.nodes.len()];
            let (before, after) = others.split_at(step * others.len() / len);
            (1..).zip(after.iter().chain(before)).for_each(|(rank, index)| ranks[*index] = rank);
            all.push(ranks);
        }
    }
    all
}
