//! Tests the quarantine of nodes that fail repeatedly.

use super::*;

#[test]
fn each_repeated_failure_doubles_the_quarantine() {
    let mut fixture = Fixture::new(2, &["", "", "", ""]);
    let mut quarantines = Vec::new();
    for time in 0..7 {
        fixture.now_ms += 60_000;
        if time % 2 == 0 {
            fixture.down(4);
        }
        // When `time` is odd, the node restarts without having been declared down, which also counts as a failure.
        fixture.boot(4, "");
        quarantines.push(fixture.quarantined().get(&4).copied().unwrap_or(0));
    }
    assert_eq!(quarantines, [0, 30, 60, 120, 240, 480, 600]);
    fixture.now_ms += 599_999;
    assert!(fixture.quarantined().contains_key(&4));
    fixture.now_ms += 1;
    assert!(fixture.quarantined().is_empty());
    fixture.now_ms += 300_001;
    fixture.down(4);
    assert!(fixture.quarantined().is_empty(), "old failures no longer count");
    fixture.boot(4, "");
    fixture.down(4);
    assert_eq!(fixture.quarantined(), [(4, 30)].into());
    fixture.apply(Action::SetMode { node: NodeId(4), mode: Mode::Active });
    assert!(fixture.quarantined().is_empty(), "activating a node clears its history");
}

#[test]
fn a_quarantined_node_holds_no_replicas_unless_it_is_needed() {
    let mut fixture = Fixture::new(2, &["", "", ""]);
    let assigned = |fixture: &mut Fixture, node| {
        fixture.planner.quarantined = quarantined_nodes(&fixture.state, &Damping::default(), fixture.now_ms);
        fixture.settle();
        assert!(fixture.is_settled());
        fixture.state.assigned_partitions(NodeId(node)).count()
    };
    assert!(assigned(&mut fixture, 3) > 0);
    for _ in 0..2 {
        fixture.down(3);
        fixture.boot(3, "");
    }
    assert_eq!(assigned(&mut fixture, 3), 0);
    fixture.down(2);
    assert_eq!(assigned(&mut fixture, 3), usize::from(PARTITIONS), "the replication factor takes priority");
    fixture.boot(2, "");
    assert_eq!(assigned(&mut fixture, 3), 0);
    // With two of three nodes flapping, the cause is probably elsewhere, so neither is quarantined.
    fixture.down(2);
    fixture.boot(2, "");
    assert!(assigned(&mut fixture, 3) > 0 && assigned(&mut fixture, 2) > 0);
}

#[test]
fn a_node_regains_its_own_partitions_after_a_quarantine() {
    let mut fixture = Fixture::new(2, &["", "", ""]);
    let placement = |fixture: &mut Fixture| -> Vec<BTreeSet<NodeId>> {
        fixture.planner.quarantined = quarantined_nodes(&fixture.state, &Damping::default(), fixture.now_ms);
        fixture.settle();
        fixture
            .state
            .partitions()
            .iter()
            .map(|partition| partition.replicas.iter().copied().collect())
            .collect()
    };
    let before = placement(&mut fixture);
    fixture.boot(3, "");
    fixture.boot(3, "");
    assert!(placement(&mut fixture).iter().all(|assigned| !assigned.contains(&NodeId(3))));
    fixture.now_ms += Damping::default().max_ms;
    assert_eq!(placement(&mut fixture), before);
}
