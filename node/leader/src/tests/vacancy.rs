//! Tests the decisions for a partition whose replicas have all gone down.

use super::*;
use crate::{
    retained::{Report, ReportedReplica, Reports},
    vacancies::VacancyTracker,
    vacancy::{Reason, Resumption, Vacancy, Wait},
};

const ID: PartitionId = PartitionId(0);

/// A partition with no primary and no in-sync replica. Its replica went down first, and then its primary.
struct Vacant {
    fixture: Fixture,
    primary: Replica,
    replica: Replica,
    reports: Reports,
    has_awaited_recovery: bool,
}

impl Vacant {
    fn new(ack: Ack) -> Vacant {
        Vacant::after_failure(ack, |_, _| {})
    }

    /// Crashes both nodes at once with the append-only log on. The primary then loses its role before either is marked down.
    fn crashed_together(ack: Ack, appendfsync: &str) -> Vacant {
        Vacant::after_failure(ack, |fixture, Replica { node, incarnation }| {
            fixture.planner.settings.is_log_enabled = true;
            fixture.planner.settings.syncs_before_commit = appendfsync == "always";
            fixture.apply(Action::Depose { node, incarnation });
        })
    }

    fn after_failure(ack: Ack, before: impl FnOnce(&mut Fixture, Replica)) -> Vacant {
        let mut fixture = Fixture::new(2, &["", "", ""]);
        let settings = TenantSettings::unlimited(ack, "lru");
        let tenant =
            NewTenant { id: TenantId(1), name: "other".into(), placement: TenantPlacement::Spread, settings };
        fixture.apply(Action::CreateTenant { tenant });
        fixture.settle();
        let partition = fixture.state.partition(ID).unwrap();
        let primary = partition.primary.unwrap();
        let replica = *partition.in_sync.iter().find(|replica| **replica != primary).unwrap();
        before(&mut fixture, primary);
        fixture.down(replica.node.0);
        fixture.down(primary.node.0);
        let up = fixture.state.nodes().values().filter(|member| member.is_up());
        let reports = up.map(|member| (member.id, Report::default())).collect();
        Vacant { fixture, primary, replica, reports, has_awaited_recovery: false }
    }

    /// Restarts `node`, and makes it report that it has the replicas `in_memory`.
    fn returns(&mut self, node: NodeId, in_memory: Vec<ReportedReplica>) -> Replica {
        self.fixture.boot(node.0, "");
        let incarnation = self.fixture.state.node(node).unwrap().incarnation;
        self.reports.insert(node, Report { incarnation: incarnation.0, in_memory, ..Report::default() });
        Replica { node, incarnation }
    }

    fn after(&self, seconds: u64) -> Option<Resumption> {
        let state = &self.fixture.state;
        let settings = self.fixture.planner.settings;
        let age = Duration::from_secs(seconds);
        Vacancy {
            state,
            id: ID,
            partition: state.partition(ID).unwrap(),
            reports: &self.reports,
            settings,
            age,
            has_awaited_recovery: self.has_awaited_recovery,
        }
        .decide()
    }

    /// Returns why the partition still waits `seconds` after the failure, and for how many more seconds.
    fn wait_after(&self, seconds: u64) -> Option<(Reason, Option<u64>)> {
        let Resumption::Wait(Wait { reason, remaining, .. }) = self.after(seconds)? else { return None };
        Some((reason, remaining.map(|remaining| remaining.as_secs())))
    }
}

fn retained_by(holder: Replica) -> ReportedReplica {
    ReportedReplica {
        last_epoch: 1,
        last: 9,
        incarnations: vec![holder.incarnation.0],
        ..ReportedReplica::default()
    }
}

#[test]
fn the_nodes_of_a_returning_home_region_get_time_to_rejoin() {
    let mut vacant = Vacant { has_awaited_recovery: true, ..Vacant::new(Ack::Async) };
    vacant.fixture.planner.settings.lost_after = Duration::ZERO;
    assert_eq!(vacant.wait_after(2), Some((Reason::Holder, Some(3))));
    assert_eq!(vacant.after(5), None);
}

#[test]
fn async_tenants_wait_for_lost_after() {
    let mut vacant = Vacant::new(Ack::Async);
    assert_eq!(vacant.wait_after(3), Some((Reason::Holder, Some(7))));
    assert_eq!(vacant.after(10), None);
    vacant.fixture.planner.settings.lost_after = Duration::from_secs(120);
    assert_eq!(vacant.wait_after(20), Some((Reason::Holder, Some(100))));
    vacant.fixture.planner.settings.lost_after = Duration::ZERO;
    assert_eq!(vacant.after(0), None);
}

#[test]
fn a_clean_stop_is_awaited_for_a_minute_and_loading_without_limit() {
    let mut vacant = Vacant::new(Ack::Async);
    vacant.reports.values_mut().for_each(|report| report.expects_others = true);
    assert_eq!(vacant.wait_after(20), Some((Reason::Holder, Some(40))));
    assert_eq!(vacant.after(60), None);
    vacant.returns(vacant.primary.node, Vec::new());
    vacant.reports.get_mut(&vacant.primary.node).unwrap().is_loading = true;
    assert_eq!(vacant.wait_after(3_600), Some((Reason::Loading, None)));
}

#[test]
fn quorum_tenants_wait_until_the_holder_returns() {
    let mut vacant = Vacant::new(Ack::Quorum);
    vacant.fixture.planner.settings.lost_after = Duration::ZERO;
    assert_eq!(vacant.wait_after(86_400), Some((Reason::Holder, None)));
    let to = vacant.returns(vacant.primary.node, vec![retained_by(vacant.primary)]);
    assert_eq!(vacant.after(86_400), Some(Resumption::At(to.node, PlacementKind::Resume { to })));
}

#[test]
fn an_outdated_replica_needs_an_operator_only_for_quorum_keys() {
    for has_quorum_keys in [false, true] {
        let mut vacant = Vacant::new(Ack::Quorum);
        let to = vacant.returns(
            vacant.replica.node,
            vec![ReportedReplica { has_quorum_keys, ..retained_by(vacant.replica) }],
        );
        assert_eq!(vacant.wait_after(60), Some((Reason::Holder, None)));
        vacant.returns(vacant.primary.node, Vec::new());
        if has_quorum_keys {
            assert_eq!(vacant.wait_after(60), Some((Reason::Operator, None)));
        } else {
            assert_eq!(vacant.after(60), Some(Resumption::At(to.node, PlacementKind::Restart { to })));
        }
    }
}

#[test]
fn a_complete_replica_on_disk_is_loaded_first() {
    let mut vacant = Vacant::new(Ack::Quorum);
    let node = vacant.returns(vacant.primary.node, Vec::new()).node;
    vacant.reports.get_mut(&node).unwrap().on_disk = vec![retained_by(vacant.primary)];
    assert_eq!(vacant.after(0), Some(Resumption::Load(node)));
}

#[test]
fn nothing_is_awaited_once_every_node_has_returned_empty() {
    let mut vacant = Vacant::new(Ack::Quorum);
    vacant.returns(vacant.primary.node, Vec::new());
    vacant.returns(vacant.replica.node, Vec::new());
    assert_eq!(vacant.after(0), None);
}

fn logged(is_log_complete: bool) -> ReportedReplica {
    let replica = ReportedReplica {
        last_epoch: 1,
        last: 9,
        is_snapshot: true,
        has_quorum_keys: true,
        ..ReportedReplica::default()
    };
    ReportedReplica { is_from_log: true, is_log_complete, ..replica }
}

#[test]
fn with_a_log_the_last_holder_is_awaited_without_limit() {
    let mut vacant = Vacant::new(Ack::Async);
    vacant.fixture.planner.settings.is_log_enabled = true;
    // The replica left the in-sync set before the primary failed, so even its intact log may lack committed writes.
    vacant.returns(vacant.replica.node, vec![logged(true)]);
    assert_eq!(vacant.wait_after(86_400), Some((Reason::Holder, None)));
}

#[test]
fn a_last_holders_log_needs_no_operator_but_only_a_complete_one_continues_the_history() {
    for is_complete in [true, false] {
        let mut vacant = Vacant::new(Ack::Quorum);
        let to = vacant.returns(vacant.primary.node, vec![logged(is_complete)]);
        let kind = if is_complete { PlacementKind::Resume { to } } else { PlacementKind::Restart { to } };
        assert_eq!(vacant.after(0), Some(Resumption::At(to.node, kind)));
    }
}

#[test]
fn under_always_a_replicas_log_resumes_at_once() {
    for ack in [Ack::Async, Ack::Quorum] {
        let mut vacant = Vacant::crashed_together(ack, "always");
        let to = vacant.returns(vacant.replica.node, vec![logged(true)]);
        vacant.reports.values_mut().for_each(|report| report.expects_others = true);
        assert_eq!(vacant.after(0), Some(Resumption::At(to.node, PlacementKind::Resume { to })));
    }
}

#[test]
fn under_everysec_only_async_tenants_continue_without_the_primary() {
    let mut vacant = Vacant::crashed_together(Ack::Async, "everysec");
    let to = vacant.returns(vacant.replica.node, vec![logged(false)]);
    assert_eq!(vacant.wait_after(3), Some((Reason::Holder, Some(7))));
    assert_eq!(vacant.after(10), Some(Resumption::At(to.node, PlacementKind::Restart { to })));

    let mut vacant = Vacant::crashed_together(Ack::Quorum, "everysec");
    vacant.returns(vacant.replica.node, vec![logged(false)]);
    assert_eq!(vacant.wait_after(86_400), Some((Reason::Holder, None)));
}

#[test]
fn a_log_does_not_replace_a_newer_snapshot() {
    let mut vacant = Vacant::new(Ack::Async);
    let node = vacant
        .returns(vacant.primary.node, vec![ReportedReplica { has_quorum_keys: false, ..logged(true) }])
        .node;
    let snapshot =
        ReportedReplica { last_epoch: 1, last: 10, is_snapshot: true, ..ReportedReplica::default() };
    vacant.reports.get_mut(&node).unwrap().on_disk = vec![snapshot];
    assert_eq!(vacant.after(10), Some(Resumption::Load(node)));
}

#[test]
fn a_loading_primary_may_miss_a_request() {
    let mut vacant = Vacant::crashed_together(Ack::Async, "everysec");
    let primary = vacant.primary.node;
    vacant.returns(vacant.replica.node, vec![logged(false)]);
    vacant.returns(primary, Vec::new());
    vacant.reports.get_mut(&primary).unwrap().is_loading = true;
    let mut vacancies = VacancyTracker::default();
    let loading = Some((Reason::Loading, None));
    for (second, expected) in [(100, loading), (101, loading), (104, loading), (105, None)] {
        vacancies.add_unresponsive_loaders(&vacant.fixture.state, &mut vacant.reports, second * 1_000_000);
        assert_eq!(vacant.wait_after(second), expected, "after {second} s");
        vacant.reports.remove(&primary);
    }
}

#[test]
fn a_wait_starts_when_the_leader_first_sees_the_vacancy() {
    let Vacant { fixture, reports, .. } = Vacant::new(Ack::Async);
    let mut tracker = VacancyTracker::default();
    for (second, is_waiting) in [(100, true), (109, true), (110, false)] {
        let now_us = second * 1_000_000;
        assert!(tracker.observe(&fixture.state, now_us));
        let decided = tracker.decide(&fixture.state, fixture.planner.settings, reports.clone(), now_us);
        assert_eq!(decided.contains_key(&ID), is_waiting, "at {second} s");
    }
}
