//! Computes how even placements are, and how many replicas a join or a leave moves.

use crate::report::{Cell, Table};
use predis_router::{Balance, Moves, PlacementNode, place};
use predis_types::NodeId;

const NODES: [usize; 5] = [3, 5, 10, 50, 100];
const PARTITIONS: [usize; 2] = [256, 4096];
const REPLICATION_FACTOR: u8 = 2;
const ZONES: usize = 3;

/// Returns one row for each size of a cluster.
pub(crate) fn balance_and_moves() -> Table {
    Table {
        about: format!(
            "Placements with a replication factor of {REPLICATION_FACTOR} in {ZONES} zones. The primaries of the fullest node \
             are relative to the mean, and the moves to the fewest that are possible."
        ),
        columns: vec![
            "partitions",
            "nodes",
            "fullest node",
            "join: replicas",
            "join: primaries",
            "leave: replicas",
            "leave: primaries",
        ],
        rows: PARTITIONS.iter().flat_map(|&partitions| NODES.map(|nodes| row(partitions, nodes))).collect(),
    }
}

fn row(partitions: usize, nodes: usize) -> Vec<Cell> {
    let mut members: Vec<PlacementNode> = (1..=nodes + 1).map(member).collect();
    // A placement depends on its history, so the nodes join one at a time.
    let mut placement = vec![Vec::new(); partitions];
    for count in 1..=nodes {
        placement = place(&members[..count], REPLICATION_FACTOR, &placement);
    }
    let balance = Balance::of(&members[..nodes], REPLICATION_FACTOR, &placement);
    let moves_to = |members: &[PlacementNode]| {
        Moves::between(&placement, &place(members, REPLICATION_FACTOR, &placement))
    };
    let join = moves_to(&members);
    members[nodes / 2].eligible = false;
    let leaver = members[nodes / 2].id;
    let leave = moves_to(&members[..nodes]);

    let ratio = |moved: usize, fewest: usize| Cell::Number(moved as f64 / fewest.max(1) as f64, 3);
    vec![
        partitions.into(),
        nodes.into(),
        Cell::Number(balance.primaries_max_over_mean, 3),
        ratio(join.replicas, partitions * usize::from(REPLICATION_FACTOR) / (nodes + 1)),
        ratio(join.primaries, partitions / (nodes + 1)),
        ratio(leave.replicas, placement.iter().filter(|replicas| replicas.contains(&leaver)).count()),
        ratio(leave.primaries, placement.iter().filter(|replicas| replicas.first() == Some(&leaver)).count()),
    ]
}

fn member(number: usize) -> PlacementNode {
    PlacementNode {
        id: NodeId(number as u64),
        weight: 100,
        zone: format!("zone-{}", number % ZONES),
        region: String::new(),
        eligible: true,
    }
}
