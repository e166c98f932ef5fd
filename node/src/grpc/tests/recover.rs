//! Going on from asynchronous copies: who may be given up, what has to wait for it, and what the audit says.

use super::{
    Rig,
    changes::{is, said},
};
use predis_meta::{Action, Expect, PlacementChange, PlacementKind};
use predis_proto::admin::{ListAuditRequest, RecoverRequest, SetConfigRequest};
use predis_types::{Incarnation, NodeId, PartitionId, Replica};
use tonic::{Code, Status};

fn ask(region: &str, lost: &[u64]) -> RecoverRequest {
    RecoverRequest { region: region.into(), lost: lost.to_vec(), dry_run: false, confirm: true }
}

impl Rig {
    async fn set(&self, name: &str, value: &str) -> Result<(), Status> {
        let request = SetConfigRequest { name: name.into(), value: Some(value.into()) };
        self.config().set(request).await.map(|_| ())
    }
}

#[tokio::test]
async fn who_is_given_up_has_to_be_named_and_to_be_down() {
    let rig = Rig::new().await;
    let homeless = said(rig.cluster().recover(ask("us", &[])).await);
    assert_eq!(homeless.0, Code::FailedPrecondition);
    for (node, region) in [(2, "eu"), (3, "eu"), (4, "us")] {
        rig.join_in(node, region).await;
    }
    let home = SetConfigRequest { name: "home-region".into(), value: Some("eu".into()) };
    rig.config().set(home).await.unwrap();
    let itself = said(rig.cluster().recover(ask("eu", &[])).await);
    assert_eq!(itself, is(Code::InvalidArgument, "region: must not be the home region, got \"eu\""));
    let nobody = said(rig.cluster().recover(ask("ap", &[])).await);
    assert_eq!(nobody, is(Code::FailedPrecondition, "region: must have a member that is up, got \"ap\""));
    rig.agree(Action::NodeDown { node: NodeId(3), incarnation: Incarnation(1) }).await;
    let rule = "lost: must name the members of the home region eu that are down: 3 node-3";
    for named in [&[][..], &[2], &[2, 3], &[3, 9]] {
        assert_eq!(said(rig.cluster().recover(ask("us", named)).await), is(Code::InvalidArgument, rule));
    }
    // One of eu is up, so it stays the home; nothing is lost, so nothing is recovered.
    let reply = rig.cluster().recover(ask("us", &[3])).await.unwrap().into_inner();
    assert_eq!((reply.recovered, reply.without_copy, reply.lost_entries), (0, 0, 0));
    assert_eq!(rig.state().config().get("home-region").map(String::as_str), Some("eu"));
    rig.agree(Action::NodeDown { node: NodeId(2), incarnation: Incarnation(1) }).await;
    rig.clock.advance_ms(1);
    let by_default = RecoverRequest { confirm: false, ..ask("us", &[2, 3]) };
    let words = "confirm: must be true to run the recovery; set dry_run to preview what would be lost";
    assert_eq!(said(rig.cluster().recover(by_default.clone()).await), is(Code::InvalidArgument, words));
    rig.cluster().recover(RecoverRequest { dry_run: true, ..by_default }).await.unwrap();
    rig.cluster().recover(RecoverRequest { dry_run: true, ..ask("us", &[2, 3]) }).await.unwrap();
    assert_eq!(rig.state().config().get("home-region").map(String::as_str), Some("eu"), "only asked");
    rig.cluster().recover(ask("us", &[2, 3])).await.unwrap();
    assert_eq!(rig.state().config().get("home-region").map(String::as_str), Some("us"));
    let audit = rig.audit().list(ListAuditRequest { limit: 0 }).await.unwrap().into_inner();
    let subjects: Vec<&str> = audit.changes.iter().map(|change| change.subject.as_str()).collect();
    let decided = "recover us, given up 2 node-2, 3 node-3: 0 partitions resume from replicas there, 0 have none; \
                   changes lost at least 0";
    assert!(subjects.contains(&decided), "{subjects:?}");
}

/// A cluster whose only partition to lie in eu has lost its only copy there; node 3 in us may have one.
async fn waiting() -> Rig {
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
    rig.agree(Action::Place { changes: vec![change] }).await;
    rig.agree(Action::NodeDown { node: to.node, incarnation: to.incarnation }).await;
    rig
}

#[tokio::test]
async fn where_copies_lie_stays_while_partitions_wait_for_a_decision() {
    let rig = waiting().await;
    for (name, value) in [("home-region", "us"), ("home-region", "none"), ("region-copies", "0")] {
        let words = format!(
            "{name}: cannot be changed while 1 partitions wait for an operator: run predis ctl cluster recover \
             first"
        );
        assert_eq!(said(rig.set(name, value).await), is(Code::FailedPrecondition, &words));
    }
    rig.set("home-region", "eu").await.unwrap();
    rig.set("min-in-sync", "1").await.unwrap();
}

#[tokio::test]
async fn a_region_that_became_the_home_too_early_can_be_recovered_still() {
    let rig = waiting().await;
    let silent = is(Code::Unavailable, "node 3 did not report its replicas");
    assert_eq!(said(rig.cluster().recover(ask("us", &[2])).await), silent);
    let (key, value) = ("home-region".to_owned(), Some("us".to_owned()));
    rig.agree(Action::SetConfig { key, value, expect: Expect::Any }).await;
    assert_eq!(said(rig.cluster().recover(ask("us", &[2])).await), silent);
    let unnamed = said(rig.cluster().recover(ask("us", &[])).await);
    assert_eq!(unnamed.1, "lost: must name the members of the home region eu that are down: 2 node-2");
}
