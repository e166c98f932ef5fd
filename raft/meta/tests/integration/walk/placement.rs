//! Generates random placement and in-sync set changes. Most resemble what a leader or a primary would propose.

use super::Generator;
use predis_meta::{Action, InSyncChange, PlacementChange, PlacementKind};
use predis_types::{Epoch, NodeId, PartitionId, Replica};
use std::collections::BTreeSet;

fn expected_versions(random: &mut Generator<'_>, id: PartitionId) -> (Epoch, u64) {
    let (epoch, version) = random.state.partition(id).map_or((Epoch(0), 0), |p| (p.epoch, p.version));
    if random.one_in(20) { (epoch, version + 1) } else { (epoch, version) }
}

pub fn place(random: &mut Generator<'_>) -> Action {
    let count = 1 + random.below(3);
    Action::Place { changes: (0..count).map(|_| change(random)).collect() }
}

fn change(random: &mut Generator<'_>) -> PlacementChange {
    let partition = random.partition();
    let (epoch, version) = expected_versions(random, partition);
    let kind = kind(random, partition);
    let first = match kind {
        PlacementKind::Promote { to }
        | PlacementKind::Restart { to }
        | PlacementKind::Resume { to }
        | PlacementKind::HandOver { to, .. } => Some(to.node),
        PlacementKind::Seats => random.state.partition(partition).and_then(|p| p.primary).map(|p| p.node),
    };
    let mut replicas: Vec<NodeId> = first.into_iter().collect();
    for _ in 0..random.below(4) {
        let node = random.node();
        if !replicas.contains(&node) || random.one_in(30) {
            replicas.push(node);
        }
    }
    PlacementChange { partition, epoch, version, replicas, kind }
}

fn kind(random: &mut Generator<'_>, id: PartitionId) -> PlacementKind {
    let node = random.node();
    let any_replica = random.incarnation_of(node);
    let Some(partition) = random.state.partition(id) else { return PlacementKind::Seats };
    if random.one_in(8) {
        return PlacementKind::Restart { to: any_replica };
    }
    let in_sync: Vec<Replica> = partition.in_sync.iter().copied().collect();
    match (partition.primary, random.below(3)) {
        (_, 0) => PlacementKind::Seats,
        (Some(from), 1) => PlacementKind::HandOver { from, to: any_replica },
        _ if partition.is_vacant() => PlacementKind::Restart { to: any_replica },
        _ => PlacementKind::Promote { to: random.pick(&in_sync).unwrap_or(any_replica) },
    }
}

pub fn change_in_sync(random: &mut Generator<'_>) -> Action {
    let count = if random.one_in(2) { 1 } else { random.below(4) };
    Action::ChangeInSync { changes: (0..count).map(|_| in_sync(random)).collect() }
}

fn in_sync(random: &mut Generator<'_>) -> InSyncChange {
    let partition = random.partition();
    let (epoch, version) = expected_versions(random, partition);
    let current = random.state.partition(partition);
    let replicas = current.map(|p| p.replicas.clone()).unwrap_or_default();
    let mut in_sync: BTreeSet<Replica> = current.and_then(|p| p.primary).into_iter().collect();
    for node in replicas {
        if !random.one_in(3) {
            in_sync.insert(random.incarnation_of(node));
        }
    }
    InSyncChange { partition, epoch, version, in_sync }
}
