//! Tests which replica takes over from a primary that fails or stops.

use super::*;
use crate::survey;

const ID: PartitionId = PartitionId(0);

/// Returns a cluster in which the primary of `ID` has failed, and that partition's remaining in-sync replicas.
fn after_primary_failure(replication_factor: u8) -> (Fixture, Vec<Replica>) {
    let mut fixture = Fixture::new(replication_factor, &["", "", ""]);
    fixture.settle();
    let primary = fixture.state.partition(ID).unwrap().primary.unwrap();
    fixture.down(primary.node.0);
    let survivors = fixture.state.partition(ID).unwrap().in_sync.iter().copied().collect();
    (fixture, survivors)
}

fn planned_change(fixture: &mut Fixture) -> Option<PlacementKind> {
    let changes = plan(&fixture.state, &mut fixture.planner).changes;
    changes.into_iter().find(|change| change.partition == ID).map(|change| change.kind)
}

#[test]
fn replicas_are_surveyed_only_if_there_is_a_choice() {
    assert!(survey::targets(&after_primary_failure(2).0.state).is_empty());
    let (fixture, survivors) = after_primary_failure(3);
    assert_eq!(survivors.len(), 2);
    assert_eq!(survey::targets(&fixture.state).into_keys().collect::<Vec<_>>(), survivors);
}

#[test]
fn the_most_advanced_replica_that_is_alive_is_promoted() {
    let (mut fixture, survivors) = after_primary_failure(3);
    for &to in &survivors {
        fixture.planner.survey.most_advanced.insert(ID, to.node);
        assert_eq!(planned_change(&mut fixture), Some(PlacementKind::Promote { to }));
    }
    fixture.planner.alive = Some([survivors[0]].into());
    assert_eq!(planned_change(&mut fixture), Some(PlacementKind::Promote { to: survivors[0] }));
    fixture.planner.alive = Some(BTreeSet::new());
    assert_eq!(planned_change(&mut fixture), None);
}

#[test]
fn a_stopping_node_is_drained_only_if_it_may_not_save() {
    for may_save in [true, false] {
        let mut fixture = Fixture::new(1, &["", ""]);
        fixture.planner.settings.may_save = may_save;
        fixture.settle();
        fixture.apply(Action::Stopping { node: NodeId(2), incarnation: Incarnation(1) });
        fixture.settle();
        assert_eq!(fixture.state.assigned_partitions(NodeId(2)).count() > 0, may_save);
    }
}
