//! A primary whose two replicas do not answer it: whom the partition is given to, and what becomes of what it had.

use super::*;
use crate::InSyncAction;
use predis_replica::SetChange;
use std::collections::BTreeSet;

const PARTITION: PartitionId = PartitionId(0);
const THIRD: Replica = Replica { node: NodeId(3), incarnation: Incarnation(2) };
const ALL: [Replica; 3] = [ME, OTHER, THIRD];

/// Three nodes, the first of which is the primary; all are in sync.
struct Three([Rig; 3]);

impl Three {
    fn new(quorum: bool) -> Three {
        let three = Three([Rig::with_hold(1, HOLD_US), Rig::of(OTHER), Rig::of(THIRD)]);
        for rig in &three.0 {
            rig.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, None, quorum);
            rig.engine.replication.set_min_in_sync(2);
        }
        three.agree(ME, 2, &members(1, &[ME]));
        three.tell(true);
        three.agree(ME, 2, &members(2, &ALL));
        three
    }

    /// All apply a state.
    fn agree(&self, primary: Replica, epoch: u64, members: &Members) {
        for rig in &self.0 {
            let seated = if members.version == 1 { ALL.into() } else { members.assigned.clone() };
            rig.hold(0, Some(primary), epoch, Members { lost: 7, assigned: seated, ..members.clone() });
        }
    }

    /// Tells the others all that is new; or they do not answer.
    fn tell(&self, answered: bool) {
        let [first, others @ ..] = &self.0;
        for (to, rig) in ALL[1..].iter().zip(others) {
            let queue = first.engine.replication.queue_to(*to).unwrap();
            while let Some(told) =
                first.engine.replication.build_message(&queue, &[(PARTITION, false)], 1000).updates.pop()
            {
                let epoch = told.part.epoch;
                if !answered {
                    first.engine.replication.handle_send_failure(&queue, PARTITION, epoch);
                    break;
                }
                let heard = rig.engine.replicas.receive(ME, [told], None)[0];
                first.engine.replication.handle_replies(&queue, [(PARTITION, epoch, heard)]);
            }
        }
    }

    fn due(&self, alive: Option<&[Replica]>) -> Vec<InSyncAction> {
        let alive = alive.map(|alive| alive.iter().copied().collect());
        let due = self.0[0].engine.replication.check_in_sync_sets(&[PARTITION], alive.as_ref());
        due.into_iter().map(|(_, due)| due).collect()
    }
}

/// The primary takes everybody else out.
fn alone() -> InSyncAction {
    InSyncAction::Propose(SetChange { epoch: Epoch(2), version: 2, in_sync: BTreeSet::from([ME]) })
}

#[tokio::test]
async fn a_primary_that_is_cut_off_gives_the_partition_to_one_that_lives() {
    let three = Three::new(true);
    let [first, second, _] = &three.0;
    let written = first.submit(0, TENANT, commands(&["SET k v"]));
    let waiting = tokio::spawn(written.answers());
    three.tell(true);
    assert_eq!(waiting.await.unwrap(), [ok()]);
    assert_eq!(three.due(None), []);
    // From here on nobody answers.
    let unknown = tokio::spawn(first.submit(0, TENANT, commands(&["SET k w"])).answers());
    three.tell(false);
    assert_eq!(three.due(None), []);
    first.clock.advance_ms(1000);
    assert_eq!(three.due(None), [InSyncAction::CheckLiveness]);
    assert_eq!(three.due(Some(&[OTHER, THIRD])), [InSyncAction::StepAside(OTHER.node)]);
    let actions = first.engine.replicas.step_down(PARTITION, OTHER.node);
    let [action] = actions.as_slice() else { panic!("{actions:?}") };
    assert!(action.proposal.steps_down && action.proposal.primary == OTHER.node);
    assert_eq!(three.due(None), [], "one thing at a time");
    let held = tokio::spawn(first.submit(0, TENANT, commands(&["GET k"])).answers());
    first.engine.replicas.report_outcome(
        PARTITION,
        action.attempt,
        predis_replica::PromotionOutcome::Committed,
    );
    assert_eq!(held.await.unwrap(), [Came::Refused(Rejection::Moved(OTHER.node))]);
    three.agree(OTHER, 3, &members(3, &[OTHER, THIRD]));
    assert_eq!(unknown.await.unwrap(), [Came::Refused(Rejection::Suppressed)]);
    assert_eq!(first.engine.replicas.position(PARTITION), None, "what only it had is gone with its copy");
    second.engine.memory.configure_tenant(TENANT, PolicyKind::Lru, None, false);
    assert_eq!(second.ask(0, commands(&["GET k"])), [text("v")]);
}

#[tokio::test]
async fn a_primary_goes_on_alone_where_the_others_may_be_dead_or_lack_what_was_told() {
    for (quorum, alive) in [(true, &[][..]), (true, &[OTHER][..]), (false, &[OTHER, THIRD][..])] {
        let three = Three::new(quorum);
        drop(three.0[0].submit(0, TENANT, commands(&["SET k w"])));
        three.tell(false);
        three.0[0].clock.advance_ms(1000);
        let asks = three.due(None);
        if quorum {
            assert_eq!(asks, [InSyncAction::CheckLiveness]);
            assert_eq!(three.due(Some(alive)), [alone()]);
        } else {
            assert_eq!(asks, [alone()]);
        }
    }
}
