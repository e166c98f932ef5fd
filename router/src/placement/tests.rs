//! Unit tests of single placements. The integration tests cover sequences of membership changes.

use super::*;

fn nodes(zones: &[&str]) -> Vec<PlacementNode> {
    let node = |(index, zone): (usize, &&str)| PlacementNode {
        id: NodeId(index as u64 + 1),
        weight: 100,
        zone: zone.to_string(),
        region: String::new(),
        eligible: true,
    };
    zones.iter().enumerate().map(node).collect()
}

fn initial_placement(nodes: &[PlacementNode], replication_factor: u8, partitions: usize) -> Vec<Vec<NodeId>> {
    place(nodes, replication_factor, &vec![Vec::new(); partitions])
}

#[test]
fn placing_again_changes_nothing() {
    let n = nodes(&["a", "b", "c", "a", "b"]);
    let first = initial_placement(&n, 3, 256);
    assert_eq!(place(&n, 3, &first), first);
}

#[test]
fn too_few_nodes_and_empty_inputs_are_handled() {
    assert_eq!(initial_placement(&nodes(&["a"]), 3, 2), [[NodeId(1)], [NodeId(1)]]);
    let two = initial_placement(&nodes(&["a", "a"]), 5, 4);
    assert!(two.iter().all(|assigned| assigned.len() == 2 && assigned[0] != assigned[1]));
    assert_eq!(initial_placement(&[], 2, 2), [[], []] as [[NodeId; 0]; 2]);
    assert_eq!(initial_placement(&nodes(&["a"]), 0, 1), [[]] as [[NodeId; 0]; 1]);
    assert!(place(&nodes(&["a"]), 2, &[]).is_empty());
}

#[test]
fn invalid_assignments_are_repaired() {
    let mut n = nodes(&["a", "a", "b"]);
    n[2].eligible = false;
    let broken = vec![vec![NodeId(1), NodeId(1)], vec![NodeId(9), NodeId(3)], vec![NodeId(2); 5]];
    let replicas = place(&n, 2, &broken);
    let b = Balance::of(&n, 2, &replicas);
    assert_eq!((b.replica_violations, b.zone_violations), (0, 0));
    assert_eq!((replicas[0][0], replicas[2][0]), (NodeId(1), NodeId(2)), "primaries that can stay do");
}

#[test]
fn survivors_become_primaries() {
    let mut n = nodes(&["", "", "", ""]);
    let before = initial_placement(&n, 2, 256);
    n[0].eligible = false;
    let after = place(&n, 2, &before);
    let orphans = before.iter().zip(&after).filter(|(old, _)| old[0] == NodeId(1));
    let (with_data, without): (Vec<_>, Vec<_>) = orphans.partition(|(old, new)| old.contains(&new[0]));
    assert!(with_data.len() > 9 * without.len(), "{} and {}", with_data.len(), without.len());
    assert_eq!(Moves::between(&before, &after).primaries, with_data.len() + without.len());
}

#[test]
fn weights_scale_primaries_and_replicas() {
    let mut n = nodes(&["", "", "", ""]);
    n[3].weight = 200;
    let replicas = initial_placement(&n, 2, 1000);
    let primaries = replicas.iter().filter(|assigned| assigned[0] == NodeId(4)).count();
    let assigned = replicas.iter().flatten().filter(|id| **id == NodeId(4)).count();
    assert_eq!((primaries, assigned), (400, 800));
}

#[test]
fn regions_are_kept_apart_where_the_shares_allow() {
    let mut n = nodes(&["a", "b", "c", "a", "b", "c"]);
    n.iter_mut()
        .enumerate()
        .for_each(|(index, node)| node.region = if index < 3 { "x" } else { "y" }.to_string());
    let b = Balance::of(&n, 2, &initial_placement(&n, 2, 256));
    assert_eq!((b.region_violations, b.zone_violations), (0, 0));
    assert!(b.replicas_max_over_mean < 1.02);
    let b = Balance::of(&n[..5], 2, &initial_placement(&n[..5], 2, 256));
    assert!(b.region_violations <= 64 && b.zone_violations == 0, "{b:?}");
    assert!(b.replicas_max_over_mean < 1.02, "balance comes before regions");
}

#[test]
fn ranges_of_slots_grow_with_nodes_and_not_with_partitions() {
    for (partitions, zones) in [(256, 1), (4096, 1), (4096, 3)] {
        let mut replicas = vec![Vec::new(); partitions];
        for ids in (1..=8).map(|last| 1..=last).chain([2..=8, 3..=8]) {
            let node = |id: u64| PlacementNode {
                id: NodeId(id),
                weight: 100,
                zone: (id % zones).to_string(),
                region: String::new(),
                eligible: true,
            };
            let max = 14 * *ids.end() as usize;
            replicas = place(&ids.clone().map(node).collect::<Vec<_>>(), 2, &replicas);
            let ranges = replicas.chunk_by(|one, next| one[0] == next[0]).count();
            assert!(ranges <= max, "{partitions} partitions, {zones} zones, nodes {ids:?}: {ranges} ranges");
        }
    }
}

#[test]
fn an_even_placement_stays_however_scattered_it_is() {
    let scattered: Vec<_> =
        (0..256).map(|index| vec![NodeId(index % 4 + 1), NodeId((index + 1) % 4 + 1)]).collect();
    assert_eq!(place(&nodes(&["", "", "", ""]), 2, &scattered), scattered);
}
