//! Runs the rules that are due. Each action is the call that `predis ctl` would make, so it is authorized and audited alike.

use super::{
    plan::{Plan, Situation},
    record::Event,
    rules::Action,
    tracker::DueRule,
};
use crate::{
    Ops,
    metrics::Remediation,
    series::{Metric, TimeRange, UnixSeconds},
    snapshot::with_timeout,
    store::Store,
};
use predis_client::AdminChannel;
use predis_proto::admin::{
    ForgetRequest, Mode, RemediateRequest, RollBackModelRequest, SetModeRequest, SetWeightRequest,
    SteerRolloutRequest, UpdateTenantRequest, cluster_client::ClusterClient, models_client::ModelsClient,
    rollouts_client::RolloutsClient, tenants_client::TenantsClient,
};
use predis_types::lock;
use tonic::{Code, Status};

const WEEK_S: f64 = 7.0 * 86_400.0;

/// The right to act on a cluster, which one `predis ops` process holds at a time.
#[derive(Default)]
pub(crate) struct Lease {
    /// 0 until the lease is first acquired.
    token: u64,
}

impl Lease {
    /// Acquires or renews the lease, and returns the connection to act on.
    async fn hold(&mut self, ops: &Ops) -> Result<AdminChannel, Status> {
        let channel = ops.admin_channel().ok_or_else(|| Status::unavailable("no node has replied yet"))?;
        let request = RemediateRequest { token: self.token };
        self.token = with_timeout(ClusterClient::new(channel.clone()).remediate(request)).await?.token;
        Ok(channel)
    }
}

/// Runs the rules that are due after the latest poll, and records the outcomes in the incidents' timelines.
pub(crate) async fn remediate(ops: &Ops, lease: &mut Lease) {
    let rules = &ops.config.rule;
    let poll = ops.latest();
    if poll.error.is_some() {
        return;
    }
    // The lease is renewed for as long as the incident lasts, so that a second process does not act on it again.
    let needs_lease = lock(&ops.incidents).needs_lease(rules);
    let channel = if needs_lease { Some(lease.hold(ops).await) } else { None };
    // A rule waits while another process has the lease, or during an election. If the token lacks the role, waiting does not
    // help, so the rule runs and its failure is reported.
    let may_act = channel.as_ref().is_some_and(|channel| match channel {
        Ok(_) => true,
        Err(status) => matches!(status.code(), Code::PermissionDenied | Code::Unauthenticated),
    });

    let at = crate::now();
    let due = lock(&ops.incidents).take_due_rules(at, rules, may_act);
    for DueRule { rule, action, incident } in due {
        let commands_per_read =
            if action == Action::Throttle { commands_per_read(&ops.store, at).await } else { 1.0 };
        let situation = Situation { incident: &incident, snapshot: &poll.snapshot, commands_per_read };
        let (result, event) =
            match (situation.plan(action, rule.factor), channel.clone().filter(|_| rule.is_live())) {
                (Err(obstacle), _) => {
                    (Remediation::NotApplicable, Event::CannotRemediate { reason: obstacle.to_string() })
                }
                (Ok(plan), None) => (Remediation::DryRun, Event::DryRun { action: plan.to_string() }),
                (Ok(plan), Some(channel)) => {
                    let action = plan.to_string();
                    match async { execute(plan, channel?).await }.await {
                        Ok(()) => (Remediation::Done, Event::Remediated { action }),
                        Err(status) => (
                            Remediation::Failed,
                            Event::RemediationFailed { action, error: status.message().to_owned() },
                        ),
                    }
                }
            };
        ops.metrics.count_remediation(result);
        lock(&ops.incidents).record(incident.id, at, event);
    }
}

/// Returns the cluster's mean number of commands for each lookup in the last week, and at least 1.
async fn commands_per_read(store: &Store, now: UnixSeconds) -> f64 {
    let week = TimeRange { from: now - WEEK_S, to: now };
    let mean =
        async |metric: Metric| store.history().mean(&metric.id(), week).await.map_or(0.0, |mean| mean.value);
    let reads = mean(Metric::Hits).await + mean(Metric::Misses).await;
    (mean(Metric::Calls).await / reads.max(1.0)).max(1.0)
}

async fn execute(plan: Plan, channel: AdminChannel) -> Result<(), Status> {
    match plan {
        Plan::Drain { node_id, .. } => {
            let request = SetModeRequest { node_id, mode: Mode::Draining.to_string(), force: false };
            with_timeout(ClusterClient::new(channel).set_mode(request)).await?;
        }
        Plan::Forget { node_id, .. } => {
            with_timeout(ClusterClient::new(channel).forget(ForgetRequest { node_id })).await?;
        }
        Plan::SetWeight { node_id, weight, .. } => {
            with_timeout(ClusterClient::new(channel).set_weight(SetWeightRequest { node_id, weight }))
                .await?;
        }
        Plan::SetBudget { tenant, bytes } => {
            let request =
                UpdateTenantRequest { name: tenant, memory_bytes: Some(bytes), ..Default::default() };
            with_timeout(TenantsClient::new(channel).update(request)).await?;
        }
        Plan::SetRateLimit { tenant, per_second } => {
            let request = UpdateTenantRequest {
                name: tenant,
                max_ops_per_second: Some(per_second),
                ..Default::default()
            };
            with_timeout(TenantsClient::new(channel).update(request)).await?;
        }
        Plan::RollBackModel { model_id, .. } => {
            let request =
                RollBackModelRequest { id: model_id, reason: "remediation".to_owned(), ..Default::default() };
            with_timeout(ModelsClient::new(channel).roll_back(request)).await?;
        }
        Plan::RollBackRollout => {
            let request = SteerRolloutRequest { order: "back".to_owned() };
            with_timeout(RolloutsClient::new(channel).steer(request)).await?;
        }
    }
    Ok(())
}
