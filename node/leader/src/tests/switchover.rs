//! Switchovers that an operator requests.

use super::*;
use crate::placement::Move;
use crate::switchover::{Refusal, request};

#[test]
fn a_requested_switchover_is_planned_once() {
    let (mut fixture, id) = (Fixture::new(3, &[""; 3]), PartitionId(0));
    fixture.settle();
    let replicas = fixture.state.partition(id).unwrap().replicas.clone();
    fixture.apply(request(&fixture.state, id).unwrap());
    assert_eq!(request(&fixture.state, id), Err(Refusal::InProgress));
    let moves = plan(&fixture.state, &mut fixture.planner).moves;
    assert_eq!(moves, [(replicas[0], vec![Move { partition: id, to: replicas[1] }])].into());
    fixture.settle();
    assert_eq!(crate::switchover::requested(&fixture.state), None);
}

#[test]
fn a_replica_that_drains_does_not_take_over() {
    let (mut fixture, id) = (Fixture::new(2, &[""; 2]), PartitionId(0));
    fixture.settle();
    let node = fixture.state.partition(id).unwrap().replicas[1];
    fixture.apply(Action::SetMode { node, mode: Mode::Draining });
    assert_eq!(request(&fixture.state, id), Err(Refusal::NoReplica));
}
