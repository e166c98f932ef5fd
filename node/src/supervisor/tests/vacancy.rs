//! What becomes of a partition whose replicas have all gone down.

use super::*;
use crate::supervisor::{
    resume::Replies,
    vacancies::Vacancies,
    vacancy::{LOST_AFTER, Reason, Resumption, Vacancy, Wait},
};
use predis_proto::replica::{SavedCopy, SavedReply};

const ID: PartitionId = PartitionId(0);

/// A vacant partition. Its replica went down first, and then its primary.
struct Vacant {
    rig: Rig,
    primary: Replica,
    replica: Replica,
    replies: Replies,
}

impl Vacant {
    fn new(ack: Ack) -> Vacant {
        Vacant::after_failure(ack, |_, _| {})
    }

    /// Both nodes have crashed together with their logs, so the primary was deposed first.
    fn crashed_together(ack: Ack, appendfsync: &str) -> Vacant {
        Vacant::after_failure(ack, |rig, Replica { node, incarnation }| {
            rig.set("appendonly", "yes");
            rig.set("appendfsync", appendfsync);
            rig.apply(Action::Depose { node, incarnation });
        })
    }

    fn after_failure(ack: Ack, before: impl FnOnce(&mut Rig, Replica)) -> Vacant {
        let mut rig = Rig::new(2, &["", "", ""]);
        let settings = TenantSettings::unlimited(ack, "lru");
        let tenant =
            NewTenant { id: TenantId(1), name: "other".into(), placement: TenantPlacement::Spread, settings };
        rig.apply(Action::CreateTenant { tenant });
        rig.settle();
        let partition = rig.state.partition(ID).unwrap();
        let primary = partition.primary.unwrap();
        let replica = *partition.in_sync.iter().find(|replica| **replica != primary).unwrap();
        before(&mut rig, primary);
        rig.down(replica.node.0);
        rig.down(primary.node.0);
        let up = rig.state.nodes().values().filter(|member| member.is_up());
        let replies = Replies(up.map(|member| (member.id, SavedReply::default())).collect());
        Vacant { rig, primary, replica, replies }
    }

    /// A node boots again, and reports these replicas in memory.
    fn returns(&mut self, node: NodeId, copies: Vec<SavedCopy>) -> Replica {
        self.rig.boot(node.0, "");
        let incarnation = self.rig.state.node(node).unwrap().incarnation;
        self.replies
            .0
            .insert(node, SavedReply { incarnation: incarnation.0, copies, ..SavedReply::default() });
        Replica { node, incarnation }
    }

    fn after(&self, seconds: u64) -> Option<Resumption> {
        let (state, age) = (&self.rig.state, Duration::from_secs(seconds));
        Vacancy { state, id: ID, partition: state.partition(ID).unwrap(), replies: &self.replies, age }
            .decide()
    }

    /// The reason of the wait, and the seconds that remain of it.
    fn wait_after(&self, seconds: u64) -> Option<(Reason, Option<u64>)> {
        let Resumption::Wait(Wait { reason, remaining, .. }) = self.after(seconds)? else { return None };
        Some((reason, remaining.map(|remaining| remaining.as_secs())))
    }
}

fn retained_by(holder: Replica) -> SavedCopy {
    SavedCopy { epoch: 1, last: 9, incarnations: vec![holder.incarnation.0], ..SavedCopy::default() }
}

#[test]
fn async_tenants_wait_for_lost_after() {
    let mut vacant = Vacant::new(Ack::Async);
    assert_eq!(vacant.wait_after(3), Some((Reason::Holder, Some(7))));
    assert_eq!(vacant.after(10), None);
    vacant.rig.set(LOST_AFTER, "2m");
    assert_eq!(vacant.wait_after(20), Some((Reason::Holder, Some(100))));
    vacant.rig.set(LOST_AFTER, "0");
    assert_eq!(vacant.after(0), None);
}

#[test]
fn a_clean_stop_is_awaited_for_a_minute_and_loading_without_limit() {
    let mut vacant = Vacant::new(Ack::Async);
    vacant.replies.0.values_mut().for_each(|reply| reply.expects_others = true);
    assert_eq!(vacant.wait_after(20), Some((Reason::Holder, Some(40))));
    assert_eq!(vacant.after(60), None);
    vacant.returns(vacant.primary.node, Vec::new());
    vacant.replies.0.get_mut(&vacant.primary.node).unwrap().is_loading = true;
    assert_eq!(vacant.wait_after(3_600), Some((Reason::Loading, None)));
}

#[test]
fn quorum_tenants_wait_until_the_holder_returns() {
    let mut vacant = Vacant::new(Ack::Quorum);
    vacant.rig.set(LOST_AFTER, "0");
    assert_eq!(vacant.wait_after(86_400), Some((Reason::Holder, None)));
    let to = vacant.returns(vacant.primary.node, vec![retained_by(vacant.primary)]);
    assert_eq!(vacant.after(86_400), Some(Resumption::At(to.node, PlacementKind::Resume { to })));
}

#[test]
fn an_outdated_replica_needs_an_operator_only_for_quorum_keys() {
    for has_quorum_keys in [false, true] {
        let mut vacant = Vacant::new(Ack::Quorum);
        let to = vacant
            .returns(vacant.replica.node, vec![SavedCopy { has_quorum_keys, ..retained_by(vacant.replica) }]);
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
    vacant.replies.0.get_mut(&node).unwrap().on_disk = vec![retained_by(vacant.primary)];
    assert_eq!(vacant.after(0), Some(Resumption::Load(node)));
}

#[test]
fn nothing_is_awaited_once_every_node_has_returned_empty() {
    let mut vacant = Vacant::new(Ack::Quorum);
    vacant.returns(vacant.primary.node, Vec::new());
    vacant.returns(vacant.replica.node, Vec::new());
    assert_eq!(vacant.after(0), None);
}

fn logged(is_log_complete: bool) -> SavedCopy {
    let copy =
        SavedCopy { epoch: 1, last: 9, is_snapshot: true, has_quorum_keys: true, ..SavedCopy::default() };
    SavedCopy { is_from_log: true, is_log_complete, ..copy }
}

#[test]
fn with_a_log_the_last_holder_is_awaited_without_limit() {
    let mut vacant = Vacant::new(Ack::Async);
    vacant.rig.set("appendonly", "yes");
    // The replica left the in-sync set first, so its log may lack committed writes although nothing of it was lost.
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
        vacant.replies.0.values_mut().for_each(|reply| reply.expects_others = true);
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
    let node =
        vacant.returns(vacant.primary.node, vec![SavedCopy { has_quorum_keys: false, ..logged(true) }]).node;
    let snapshot = SavedCopy { epoch: 1, last: 10, is_snapshot: true, ..SavedCopy::default() };
    vacant.replies.0.get_mut(&node).unwrap().on_disk = vec![snapshot];
    assert_eq!(vacant.after(10), Some(Resumption::Load(node)));
}

#[test]
fn a_loading_primary_may_miss_a_request() {
    let mut vacant = Vacant::crashed_together(Ack::Async, "everysec");
    let primary = vacant.primary.node;
    vacant.returns(vacant.replica.node, vec![logged(false)]);
    vacant.returns(primary, Vec::new());
    vacant.replies.0.get_mut(&primary).unwrap().is_loading = true;
    let mut vacancies = Vacancies::default();
    let loading = Some((Reason::Loading, None));
    for (second, expected) in [(100, loading), (101, loading), (104, loading), (105, None)] {
        vacancies.add_silent_loaders(&vacant.rig.state, &mut vacant.replies, second * 1_000_000);
        assert_eq!(vacant.wait_after(second), expected, "after {second} s");
        vacant.replies.0.remove(&primary);
    }
}
