//! Tests of recovery from asynchronous replicas: request validation, the settings that it blocks, and the audit log.

use super::{
    Rig,
    changes::{error_of, failure},
};
use predis_meta::{Action, Expect, PlacementChange, PlacementKind};
use predis_proto::admin::{ForgetRequest, ListAuditRequest, RecoverRequest, SetConfigRequest};
use predis_types::{Incarnation, NodeId, PartitionId, Replica};
use tonic::{Code, Status};

fn request_for(region: &str, lost: &[u64]) -> RecoverRequest {
    RecoverRequest { region: region.into(), lost: lost.to_vec(), dry_run: false, confirm: true }
}

impl Rig {
    async fn set(&self, name: &str, value: &str) -> Result<(), Status> {
        let request = SetConfigRequest { name: name.into(), value: Some(value.into()) };
        self.config().set(request).await.map(|_| ())
    }
}

#[tokio::test]
async fn the_request_must_name_exactly_the_members_that_are_down() {
    let rig = Rig::new().await;
    let no_home = error_of(rig.cluster().recover(request_for("us", &[])).await);
    assert_eq!(no_home.0, Code::FailedPrecondition);
    for (node, region) in [(2, "eu"), (3, "eu"), (4, "us")] {
        rig.join_in(node, region).await;
    }
    let home = SetConfigRequest { name: "home-region".into(), value: Some("eu".into()) };
    rig.config().set(home).await.unwrap();
    let same_region = error_of(rig.cluster().recover(request_for("eu", &[])).await);
    assert_eq!(
        same_region,
        failure(Code::InvalidArgument, "region: must not be the home region, got \"eu\"")
    );
    let empty_region = error_of(rig.cluster().recover(request_for("ap", &[])).await);
    assert_eq!(
        empty_region,
        failure(Code::FailedPrecondition, "region: must have a member that is up, got \"ap\"")
    );
    rig.commit(Action::NodeDown { node: NodeId(3), incarnation: Incarnation(1) }).await;
    let rule = "lost: must name the members of the home region eu that are down: 3 node-3";
    for named in [&[][..], &[2], &[2, 3], &[3, 9]] {
        assert_eq!(
            error_of(rig.cluster().recover(request_for("us", named)).await),
            failure(Code::InvalidArgument, rule)
        );
    }
    // A member in `eu` is up, so `eu` stays the home region. No partition is lost, so none is recovered.
    let reply = rig.cluster().recover(request_for("us", &[3])).await.unwrap().into_inner();
    assert_eq!((reply.recovered, reply.without_copy, reply.lost_entries), (0, 0, 0));
    assert_eq!(rig.state().config().get("home-region").map(String::as_str), Some("eu"));
    rig.commit(Action::NodeDown { node: NodeId(2), incarnation: Incarnation(1) }).await;
    rig.clock.advance_ms(1);
    let unconfirmed = RecoverRequest { confirm: false, ..request_for("us", &[2, 3]) };
    let message = "confirm: must be true to run the recovery; set dry_run to preview what would be lost";
    assert_eq!(
        error_of(rig.cluster().recover(unconfirmed.clone()).await),
        failure(Code::InvalidArgument, message)
    );
    rig.cluster().recover(RecoverRequest { dry_run: true, ..unconfirmed }).await.unwrap();
    rig.cluster().recover(RecoverRequest { dry_run: true, ..request_for("us", &[2, 3]) }).await.unwrap();
    assert_eq!(rig.state().config().get("home-region").map(String::as_str), Some("eu"), "a dry run");
    rig.cluster().recover(request_for("us", &[2, 3])).await.unwrap();
    assert_eq!(rig.state().config().get("home-region").map(String::as_str), Some("us"));
    let audit = rig.audit().list(ListAuditRequest { limit: 0 }).await.unwrap().into_inner();
    let subjects: Vec<&str> = audit.changes.iter().map(|change| change.subject.as_str()).collect();
    let decision = "recover us, given up 2 node-2, 3 node-3: 0 partitions resume from replicas there, 0 have none; \
                   changes lost at least 0";
    assert!(subjects.contains(&decision), "{subjects:?}");
}

/// Creates a cluster in which partition 0 has lost its only replica in `eu`. Node 3 in `us` may have an asynchronous replica.
async fn awaiting_recovery() -> Rig {
    let rig = Rig::new().await;
    rig.join_in(2, "eu").await;
    rig.join_in(3, "us").await;
    for (name, value) in [("home-region", "eu"), ("region-copies", "1")] {
        rig.set(name, value).await.unwrap();
    }
    let state = rig.state();
    let partition = state.partition(PartitionId(0)).unwrap();
    let to = Replica { node: NodeId(2), incarnation: Incarnation(1) };
    let change = PlacementChange {
        partition: PartitionId(0),
        epoch: partition.epoch,
        version: partition.version,
        replicas: vec![NodeId(2), NodeId(3)],
        kind: PlacementKind::HandOver { from: partition.primary.unwrap(), to },
    };
    rig.commit(Action::Place { changes: vec![change] }).await;
    rig.commit(Action::NodeDown { node: to.node, incarnation: to.incarnation }).await;
    rig
}

#[tokio::test]
async fn region_settings_cannot_change_while_partitions_await_recovery() {
    let rig = awaiting_recovery().await;
    for (name, value) in [("home-region", "us"), ("home-region", "none"), ("region-copies", "0")] {
        let message = format!(
            "{name}: cannot be changed while 1 partitions wait for an operator: run predis ctl cluster recover \
             first"
        );
        assert_eq!(error_of(rig.set(name, value).await), failure(Code::FailedPrecondition, &message));
    }
    rig.set("home-region", "eu").await.unwrap();
    rig.set("min-in-sync", "1").await.unwrap();
}

#[tokio::test]
async fn recovery_can_target_a_region_that_already_became_the_home() {
    let rig = awaiting_recovery().await;
    let no_reply = failure(
        Code::Unavailable,
        "node 3 node-3 is up but did not report its replicas: try again, or stop it",
    );
    assert_eq!(error_of(rig.cluster().recover(request_for("us", &[2])).await), no_reply);
    let key = "home-region".to_owned();
    let value = Some("us".to_owned());
    rig.commit(Action::SetConfig { key, value, expect: Expect::Any }).await;
    assert_eq!(error_of(rig.cluster().recover(request_for("us", &[2])).await), no_reply);
    let unnamed = error_of(rig.cluster().recover(request_for("us", &[])).await);
    assert_eq!(unnamed.1, "lost: must name the members of the home region eu that are down: 2 node-2");
}

#[tokio::test]
async fn a_standby_that_is_down_can_be_forgotten_unless_a_partition_waits_for_it() {
    let rig = awaiting_recovery().await;
    rig.commit(Action::NodeDown { node: NodeId(3), incarnation: Incarnation(1) }).await;
    let forget = ForgetRequest { node_id: 3 };
    assert_eq!(error_of(rig.cluster().forget(forget).await).0, Code::FailedPrecondition);
    rig.join_in(4, "eu").await;
    let partition = rig.state().partitions()[0].clone();
    let change = PlacementChange {
        partition: PartitionId(0),
        epoch: partition.epoch,
        version: partition.version,
        replicas: vec![NodeId(4), NodeId(3)],
        kind: PlacementKind::Restart { to: Replica { node: NodeId(4), incarnation: Incarnation(1) } },
    };
    rig.commit(Action::Place { changes: vec![change] }).await;
    rig.cluster().forget(forget).await.unwrap();
    assert!(rig.state().node(NodeId(3)).is_none());
}
