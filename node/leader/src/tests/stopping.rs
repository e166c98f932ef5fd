//! Nodes that drain, leave or stay stopped.

use super::*;

#[test]
fn a_node_that_leaves_gives_up_its_primaries_before_any_full_sync() {
    for mode in [Mode::Draining, Mode::Leaving] {
        let mut fixture = Fixture::new(2, &[""; 5]);
        fixture.settle();
        let is_primary = |partition: &&PartitionState| partition.primary.unwrap().node == NodeId(5);
        let primaries = fixture.state.partitions().iter().filter(is_primary).count();
        fixture.apply(Action::SetMode { node: NodeId(5), mode });
        assert!(primaries > 0);
        assert_eq!(plan(&fixture.state, &mut fixture.planner).moves[&NodeId(5)].len(), primaries);
    }
}

#[test]
fn nothing_moves_when_a_node_of_a_full_cache_drains_itself() {
    let mut fixture = Fixture::new(2, &[""; 3]);
    fixture.settle();
    fixture.apply(Action::SetFullCache { tenant: TenantId::default(), full: true });
    fixture.apply_as(
        &predis_meta::node_actor(NodeId(3)),
        Action::SetMode { node: NodeId(3), mode: Mode::Draining },
    );
    assert_eq!(plan(&fixture.state, &mut fixture.planner), Plan::default());
    fixture.apply(Action::SetMode { node: NodeId(2), mode: Mode::Draining });
    assert_ne!(
        plan(&fixture.state, &mut fixture.planner),
        Plan::default(),
        "an operator's drain moves what fits"
    );
}

#[test]
fn only_a_stopped_node_whose_replicas_have_been_replaced_is_dispensable() {
    let is_dispensable = |fixture: &Fixture, node| {
        members::is_dispensable(&fixture.state, fixture.state.node(NodeId(node)).unwrap())
    };
    for copies in [1, 2] {
        let mut fixture = Fixture::new(copies, &[""; 5]);
        fixture.settle();
        fixture.apply(Action::Stopping { node: NodeId(5), incarnation: Incarnation(1) });
        fixture.down(5);
        assert!(!is_dispensable(&fixture, 5), "it may be a last holder");
        fixture.settle();
        assert!(is_dispensable(&fixture, 5));
        fixture.down(4);
        fixture.settle();
        assert!(!is_dispensable(&fixture, 4), "it has crashed");
    }
}
