//! Each action becomes the right change, or a clear reason why it does not apply.

use super::*;
use crate::incident::{
    plan::{Obstacle, Plan, Situation},
    record::IncidentId,
    rules::Action,
};

/// Plans with a factor of 3, for a tenant that usually reads 800 times per second, with 1.5 commands for each read.
fn plan(cluster: &Cluster, diagnosis: Diagnosis, action: Action) -> Result<Plan, Obstacle> {
    let mut incident = Incident::new(IncidentId(1), diagnosis, START);
    incident.baselines.insert(Metric::TenantReads.of("shop"), 800.0);
    Situation { incident: &incident, snapshot: &cluster.snapshot(), commands_per_read: 1.5 }.plan(action, 3.0)
}

#[test]
fn each_action_has_its_plan_and_text() {
    let mut cluster = Cluster::new();
    cluster.kill(3);
    cluster.promote_model();
    for action in Action::ALL {
        let tenant = "shop".to_owned();
        let node = "node-2".to_owned();
        let (diagnosis, expected, text) = match action {
            Action::Drain => (Cause::SlowNode.of("node-2"), Plan::Drain { node_id: 2, node }, "drain node-2"),
            Action::LowerWeight => (
                Cause::Certificate.of("node-2"),
                Plan::SetWeight { node_id: 2, node, weight: 34 },
                "set the weight of node-2 to 34",
            ),
            Action::Forget => (
                Cause::NodeDown.of("node-3"),
                Plan::Forget { node_id: 3, node: "node-3".to_owned() },
                "forget node-3",
            ),
            Action::RaiseBudget => (
                Cause::MemoryFull.of("shop"),
                Plan::SetBudget { tenant, bytes: 3000 },
                "raise the memory budget of shop to 3000 bytes",
            ),
            Action::Throttle => (
                Cause::TenantBurst.of("shop"),
                Plan::SetRateLimit { tenant, per_second: 1200 },
                "limit shop to 1200 commands per second per node",
            ),
            Action::RollBackModel => (
                Cause::Model.of("shop"),
                Plan::RollBackModel { tenant, model_id: "abc".to_owned() },
                "roll back the model of shop",
            ),
            Action::RollBackRollout => {
                (Cause::Rollout.of_cluster(), Plan::RollBackRollout, "roll back the rollout")
            }
        };
        assert!(action.fits(diagnosis.cause));
        assert_eq!(expected.to_string(), text);
        assert_eq!(plan(&cluster, diagnosis, action), Ok(expected));
    }
}

#[test]
fn a_rate_limit_is_divided_among_the_serving_nodes_and_never_raised() {
    let limit = |change: fn(&mut Cluster)| {
        let mut cluster = Cluster::new();
        change(&mut cluster);
        match plan(&cluster, Cause::TenantBurst.of("shop"), Action::Throttle) {
            Ok(Plan::SetRateLimit { per_second, .. }) => per_second,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(limit(|cluster| cluster.node(1).primaries = 0), 1800);
    assert_eq!(limit(|cluster| cluster.status.tenants[0].placement = "colocated".to_owned()), 3600);
    assert_eq!(limit(|cluster| cluster.status.tenants[0].max_ops_per_second = Some(500)), 500);
}

#[test]
fn an_action_that_does_not_apply_says_why() {
    let mut cluster = Cluster::new();
    cluster.kill(3);
    cluster.node(1).mode = "draining".to_owned();
    cluster.status.tenants.push(Tenant { name: "blog".to_owned(), ..Tenant::default() });
    cluster.promote_model();
    cluster.models[0].status = "rolled_back".to_owned();
    let cases = [
        (Cause::NodeDown.of("node-2"), Action::Forget, Obstacle::NodeChanged("node-2".to_owned())),
        (Cause::SlowNode.of("node-3"), Action::Drain, Obstacle::NodeChanged("node-3".to_owned())),
        (Cause::SlowNode.of("node-9"), Action::LowerWeight, Obstacle::NodeChanged("node-9".to_owned())),
        (Cause::SlowNode.of("node-1"), Action::Drain, Obstacle::NotActive),
        (Cause::MemoryFull.of("gone"), Action::RaiseBudget, Obstacle::NoTenant("gone".to_owned())),
        (Cause::MemoryFull.of("blog"), Action::RaiseBudget, Obstacle::NoBudget),
        (Cause::TenantBurst.of("blog"), Action::Throttle, Obstacle::NoBaseline),
        (Cause::Model.of("shop"), Action::RollBackModel, Obstacle::NoModel("shop".to_owned())),
    ];
    for (diagnosis, action, obstacle) in cases {
        assert_eq!(plan(&cluster, diagnosis, action), Err(obstacle));
    }
}
