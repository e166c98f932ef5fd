//! Tests of the precedence between an external trainer and a built-in one.

use super::{Rig, START_MS};
use predis_meta::{Action, ActiveTrainer, EXTERNAL_TRAINER_ROLE};
use predis_types::{NodeId, Replica};

fn replica(rig: &Rig, node: u64) -> Replica {
    Replica { node: NodeId(node), incarnation: rig.state().node(NodeId(node)).unwrap().incarnation }
}

/// Commits what a node plans until it has nothing left to do. Returns the token of the built-in trainer's lease.
async fn settle(rig: &Rig, node: u64, is_wanted: bool) -> Option<u64> {
    while let Some(action) = rig.state().plan_built_in_trainer(replica(rig, node), is_wanted) {
        rig.commit(action).await;
    }
    match rig.state().active_trainer(START_MS) {
        Some(ActiveTrainer::BuiltIn(lease)) => Some(lease.token),
        _ => None,
    }
}

#[tokio::test]
async fn an_external_trainer_fences_the_built_in_one_until_its_lease_ends() {
    let rig = Rig::new().await;
    let built_in = settle(&rig, 1, true).await.unwrap();
    assert!(rig.state().accepts_trainer(built_in, START_MS));

    let token = rig.state().next_fencing_token();
    let until_ms = START_MS + 30_000;
    let role = EXTERNAL_TRAINER_ROLE.to_owned();
    rig.commit(Action::AcquireRole { role, holder: replica(&rig, 1), token, until_ms }).await;
    assert!(rig.state().accepts_trainer(token, START_MS));
    assert!(!rig.state().accepts_trainer(built_in, until_ms - 1));
    assert!(rig.state().accepts_trainer(built_in, until_ms));
}

#[tokio::test]
async fn a_new_primary_takes_the_lease_from_a_live_holder_and_fences_it() {
    let rig = Rig::new().await;
    rig.join(2).await;
    let first = settle(&rig, 1, true).await.unwrap();
    assert_eq!(settle(&rig, 2, false).await, Some(first));

    let second = settle(&rig, 2, true).await.unwrap();
    assert!(second > first && !rig.state().accepts_trainer(first, START_MS));
    assert_eq!(settle(&rig, 1, false).await, Some(second));
    assert_eq!(settle(&rig, 2, false).await, None);
}
