//! Tests what happens to partitions that survive only outside the home region.

use super::*;
use crate::{
    retained::{Report, ReportedReplica},
    survey::{self, Survey, SurveyPosition, SurveyResult},
    vacancy::{Reason, Resumption, Wait},
};

const HOUR_US: u64 = 3_600_000_000;

/// Returns nodes 1 and 2 in the home region, and the standby node 3.
fn with_standby() -> Fixture {
    let mut fixture = Fixture::new(2, &["a", "a", "b"]);
    fixture.set(HOME_REGION.name, "a");
    fixture.set(REGION_COPIES.name, "1");
    fixture.settle();
    fixture
}

fn outdated(last: u64) -> ReportedReplica {
    ReportedReplica { last_epoch: 1, last, is_snapshot: true, ..ReportedReplica::default() }
}

impl Fixture {
    /// Takes nodes down, and lets the leader react after each.
    fn fail(&mut self, nodes: &[u64]) {
        for node in nodes {
            self.down(*node);
            self.settle();
        }
    }

    /// Lets the leader act an hour after the failure. Each node in `held` reports such a replica of every partition, and the
    /// other nodes that are up report none. Returns the nodes for whose recovery partitions wait.
    fn decide(&mut self, held: &[(u64, ReportedReplica)]) -> BTreeSet<u64> {
        let report = |member: &predis_meta::Member| {
            let own = held.iter().filter(|(node, _)| *node == member.id.0);
            let in_memory = own.flat_map(|(_, replica)| {
                (0..PARTITIONS.into()).map(|partition| ReportedReplica { partition, ..replica.clone() })
            });
            let incarnation = member.incarnation.0;
            (member.id, Report { incarnation, in_memory: in_memory.collect(), ..Report::default() })
        };
        let reports = self.state.nodes().values().filter(|member| member.is_up()).map(report).collect();
        self.vacancies.observe(&self.state, 0);
        self.planner.survey.resumptions =
            self.vacancies.decide(&self.state, self.planner.settings, reports, HOUR_US);
        self.settle();
        let awaited = |resumption: &Resumption| match resumption {
            Resumption::Wait(Wait { reason: Reason::Recovery, nodes, remaining: None }) => nodes.clone(),
            _ => Vec::new(),
        };
        self.planner.survey.resumptions.values().flat_map(awaited).map(|node| node.0).collect()
    }

    fn primaries(&self) -> BTreeSet<Option<u64>> {
        self.state.partitions().iter().map(|partition| Some(partition.primary?.node.0)).collect()
    }
}

#[test]
fn a_standby_is_never_promoted_in_whatever_order_nodes_fail() {
    for order in [&[1, 2][..], &[3, 1, 2], &[1, 3, 2], &[1, 2, 3]] {
        let mut fixture = with_standby();
        fixture.fail(order);
        let held = [(3, outdated(5))];
        assert_eq!(fixture.decide(&held), [3].into(), "{order:?}");
        // The nodes of the home region return empty.
        for (node, region) in [(1, "a"), (3, "b"), (2, "a")] {
            fixture.boot(node, region);
            assert_eq!(fixture.decide(&held), [3].into(), "{order:?}");
            assert_eq!(fixture.primaries(), [None].into());
        }
    }
}

#[test]
fn partitions_restart_at_home_once_the_standby_reports_that_it_has_nothing() {
    for held in [vec![], vec![(3, outdated(0))]] {
        let mut fixture = with_standby();
        fixture.fail(&[1, 2]);
        fixture.boot(1, "a");
        assert!(fixture.decide(&held).is_empty());
        assert_eq!(fixture.primaries(), [Some(1)].into());
        assert!(fixture.state.partitions().iter().all(|partition| partition.lost == 1));
    }
}

#[test]
fn a_lagging_replica_at_home_is_used_unless_the_standby_reports_a_better_one() {
    for (failed, standby_last, primary) in
        [(&[1, 2][..], 6, None), (&[1, 2], 5, Some(1)), (&[3, 1, 2], 6, Some(1))]
    {
        let mut fixture = with_standby();
        fixture.fail(failed);
        fixture.boot(1, "a");
        fixture.decide(&[(1, outdated(5)), (3, outdated(standby_last))]);
        assert_eq!(fixture.primaries(), [primary].into(), "{failed:?}, {standby_last}");
    }
}

#[test]
fn the_first_node_of_a_returning_home_region_waits_for_the_last_holder() {
    let mut fixture = with_standby();
    fixture.fail(&[1, 2]);
    let held = [(1, outdated(5)), (3, outdated(5))];
    assert_eq!(fixture.decide(&held), [3].into());
    fixture.boot(1, "a");
    assert!(fixture.decide(&held).is_empty());
    assert_eq!(fixture.primaries(), [None].into());
    let remaining = Some(fixture.planner.settings.lost_after);
    let wait = Resumption::Wait(Wait { reason: Reason::Holder, nodes: vec![NodeId(2)], remaining });
    assert!(fixture.planner.survey.resumptions.values().all(|resumption| *resumption == wait));
}

#[test]
fn the_home_region_restarts_from_its_log_as_it_would_alone() {
    let mut fixture = with_standby();
    fixture.fail(&[1, 2]);
    fixture.boot(2, "a");
    fixture.decide(&[(2, ReportedReplica { is_from_log: true, ..outdated(5) }), (3, outdated(6))]);
    assert_eq!(fixture.primaries(), [Some(2)].into());
}

#[test]
fn a_standby_that_is_down_is_awaited_until_it_is_told_to_leave() {
    let mut fixture = with_standby();
    fixture.fail(&[3]);
    assert_eq!(fixture.layouts(), [(vec!["a", "a"], vec!["b"])].into());
    assert!(fixture.is_settled());
    fixture.fail(&[1, 2]);
    fixture.boot(1, "a");
    assert_eq!(fixture.decide(&[]), [3].into());
    fixture.apply(Action::SetMode { node: NodeId(3), mode: Mode::Leaving });
    assert!(fixture.decide(&[]).is_empty());
    assert_eq!(fixture.layouts(), [(vec!["a"], vec![])].into());
}

#[test]
fn a_wait_for_a_better_standby_outlasts_its_restart() {
    let mut fixture = with_standby();
    fixture.fail(&[1, 2]);
    fixture.boot(1, "a");
    let held = [(1, outdated(5)), (3, outdated(6))];
    assert_eq!(fixture.decide(&held), [3].into());
    fixture.fail(&[3]);
    assert_eq!(fixture.decide(&held), [3].into());
}

#[test]
fn a_remote_replica_is_dropped_only_when_its_replacement_has_the_data() {
    let mut fixture = Fixture::new(1, &["a", "b", "b"]);
    fixture.set(HOME_REGION.name, "a");
    fixture.set(REGION_COPIES.name, "1");
    fixture.settle();
    fixture.apply(Action::SetMode { node: NodeId(2), mode: Mode::Draining });
    let changes = plan(&fixture.state, &mut fixture.planner).changes;
    fixture.apply(Action::Place { changes });
    let at = |last| Some(Some(SurveyPosition { last, last_epoch: 1, primary_last: 9 }));
    // The replacement does not reply, has received nothing, is in its full sync, and is complete.
    for (replacement, kept) in [(None, 8), (at(0), 8), (Some(None), 8), (at(7), 0)] {
        let mut results = Vec::new();
        for (holder, partitions) in survey::targets(&fixture.state) {
            let position = if holder.node == NodeId(2) { at(9) } else { replacement };
            results.extend(partitions.into_iter().map(|partition| SurveyResult {
                holder,
                partition,
                position,
            }));
        }
        fixture.planner.survey = Survey::new(&fixture.state, results, BTreeMap::new());
        fixture.settle();
        assert_eq!(fixture.state.assigned_partitions(NodeId(2)).count(), kept, "{replacement:?}");
        assert_eq!(fixture.is_settled(), kept == 0);
    }
}

#[test]
fn a_cut_does_not_end_the_drain_of_a_standby() {
    let mut fixture = Fixture::new(1, &["a", "b", "b"]);
    fixture.set(HOME_REGION.name, "a");
    fixture.set(REGION_COPIES.name, "1");
    fixture.settle();
    fixture.apply(Action::SetMode { node: NodeId(2), mode: Mode::Draining });
    fixture.fail(&[3, 2]);
    assert_eq!(fixture.state.assigned_partitions(NodeId(2)).count(), 8);
}

#[test]
fn the_wait_names_the_most_advanced_of_two_standbys() {
    let mut fixture = Fixture::new(1, &["a", "b", "c"]);
    fixture.set(HOME_REGION.name, "a");
    fixture.set(REGION_COPIES.name, "1");
    fixture.settle();
    fixture.fail(&[1]);
    assert_eq!(fixture.decide(&[(2, outdated(5)), (3, outdated(6))]), [3].into());
    assert_eq!(fixture.decide(&[(2, outdated(6)), (3, outdated(6))]), [2, 3].into());
}
