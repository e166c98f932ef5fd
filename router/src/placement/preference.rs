//! In which order each partition prefers the nodes.
//!
//! A run of neighbouring partitions has one point on the ring, so the ranges that clients are told grow with the nodes alone. Runs
//! are too few to even out by chance: each goes to the first node that lacks its share (Mirrokni, Thorup, Zadimoghaddam:
//! "Consistent hashing with bounded loads", 2018). Knows no seat.

use super::layout::Layout;
use crate::Ring;
use predis_types::PartitionId;

const RUNS_PER_NODE: usize = 2;

/// Every node's place in each partition's order, by node index.
pub(super) fn ranks(layout: &Layout, partitions: usize) -> Vec<Vec<u16>> {
    let ring = Ring::new(layout.nodes.iter().map(|node| (node.id, node.weight)));
    let (runs, mut first_in) =
        (partitions.min(RUNS_PER_NODE * layout.nodes.len()), vec![0; layout.nodes.len()]);
    let mut all = Vec::with_capacity(partitions);
    for run in 0..runs {
        let len = (run + 1) * partitions / runs - all.len();
        let preferred = ring.preference(PartitionId(run as u16));
        let mut order: Vec<usize> = preferred.into_iter().filter_map(|id| layout.index(id)).collect();
        let first = order.iter().position(|at| first_in[*at] + len / 2 < layout.primaries[*at].most);
        order[..=first.unwrap_or(0)].rotate_right(1);
        first_in[order[0]] += len;
        for step in 0..len {
            // The others take turns in coming second, so that all share the load of a primary that dies.
            let (others, mut ranks) = (&order[1..], vec![0; layout.nodes.len()]);
            let (before, after) = others.split_at(step * others.len() / len);
            (1..).zip(after.iter().chain(before)).for_each(|(rank, at)| ranks[*at] = rank);
            all.push(ranks);
        }
    }
    all
}
