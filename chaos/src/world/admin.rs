//! Executes the simulated operator's admin requests inside a node.

use crate::address::grpc_address;
use predis_engine::{Caller, Engine};
use predis_meta::{Action, MetaCommand};
use predis_node::Status;
use predis_proto::admin::WaitReason;
use predis_proto::admin::{
    AcceptLossReply, AcceptLossRequest, ForgetRequest, RecoverReply, RecoverRequest, RolloutTerms,
    SetConfigReply, SetConfigRequest, StartRolloutReply, StartRolloutRequest, StatusRequest, Wait,
    cluster_client::ClusterClient, config_client::ConfigClient, rollouts_client::RolloutsClient,
};
use predis_raft::{CallError, MetaRaft};
use predis_resp::Protocol;
use predis_types::{TenantId, lock};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::sync::Notify;

/// The timeout of a request.
const TIMEOUT: Duration = Duration::from_secs(2);

/// A request of the simulated operator.
pub(crate) enum AdminRequest {
    /// Proposes a metadata change.
    Propose(Box<Action>),
    /// Changes a cluster setting.
    Set(&'static str, String),
    /// A rollout to the group that does not hold the partitions.
    RollOut,
    /// Forgets the member with this id.
    Forget(u64),
    /// Recovers partitions from their asynchronous replicas in a region, and declares these members lost.
    Recover(&'static str, Vec<u64>),
    /// Resumes vacant partitions from the best remaining replicas, if the cluster asks for a decision or waits for one
    /// of these permanently lost members.
    AcceptLoss(Vec<u64>),
    /// A command that occupies one of the node's partitions, chosen by the number, for this long.
    LongCommand(u64, Duration),
}

/// The pending admin requests of one node.
#[derive(Default)]
pub(super) struct AdminQueue {
    waiting: Mutex<VecDeque<AdminRequest>>,
    more: Notify,
}

impl AdminQueue {
    /// Queues a request.
    pub(super) fn push(&self, request: AdminRequest) {
        lock(&self.waiting).push_back(request);
        self.more.notify_one();
    }

    /// Executes requests in order until the process ends. Errors are ignored, because callers watch the cluster for the
    /// effect.
    pub(super) async fn execute(&self, node: u64, status: &Status) -> ! {
        let meta = status.meta();
        loop {
            let next = lock(&self.waiting).pop_front();
            match next {
                None => self.more.notified().await,
                Some(AdminRequest::Propose(action)) => {
                    let command = MetaCommand { at_ms: 1, actor: "operator".to_owned(), action: *action };
                    let _ = meta.propose(&command, TIMEOUT).await;
                }
                Some(AdminRequest::Set(name, value)) => {
                    let _ = set(node, meta, name, value).await;
                }
                Some(AdminRequest::RollOut) => {
                    let _ = roll_out(node, meta).await;
                }
                Some(AdminRequest::Forget(node_id)) => {
                    let request = ForgetRequest { node_id };
                    let forget = |channel| async move { ClusterClient::new(channel).forget(request).await };
                    let _ = meta.channels().call(&grpc_address(node), TIMEOUT, forget).await;
                }
                Some(AdminRequest::Recover(region, lost)) => {
                    let _ = recover(node, meta, region, lost).await;
                }
                Some(AdminRequest::AcceptLoss(gone)) => {
                    let needs_decision = |wait: &Wait| {
                        let is_hopeless =
                            wait.remaining_ms.is_none() && wait.nodes.iter().any(|node| gone.contains(node));
                        matches!(wait.reason(), WaitReason::Operator | WaitReason::Recovery) || is_hopeless
                    };
                    if waits(node, meta).await.is_ok_and(|waits| waits.iter().any(needs_decision)) {
                        let _ = accept_loss(node, meta).await;
                    }
                }
                Some(AdminRequest::LongCommand(choice, takes)) => {
                    if let Some(running) = status.running() {
                        tokio::spawn(long_command(running.serving.engine.clone(), choice, takes));
                    }
                }
            }
        }
    }
}

/// What `predis ctl config set NAME VALUE` does, at a shell on the machine of the node.
async fn set(node: u64, meta: &MetaRaft, name: &str, value: String) -> Result<SetConfigReply, CallError> {
    let request = SetConfigRequest { name: name.to_owned(), value: Some(value) };
    let set = |channel| async move { ConfigClient::new(channel).set(request).await };
    meta.channels().call(&grpc_address(node), TIMEOUT, set).await
}

/// What `predis ctl cluster recover REGION --lost ... --yes` does there.
async fn recover(
    node: u64,
    meta: &MetaRaft,
    region: &str,
    lost: Vec<u64>,
) -> Result<RecoverReply, CallError> {
    let request = RecoverRequest { region: region.to_owned(), lost, dry_run: false, confirm: true };
    let recover = |channel| async move { ClusterClient::new(channel).recover(request).await };
    meta.channels().call(&grpc_address(node), 10 * TIMEOUT, recover).await
}

/// The waits that `predis ctl cluster status` shows there.
async fn waits(node: u64, meta: &MetaRaft) -> Result<Vec<Wait>, CallError> {
    let status = |channel| async move { ClusterClient::new(channel).status(StatusRequest::default()).await };
    Ok(meta.channels().call(&grpc_address(node), TIMEOUT, status).await?.waits)
}

/// What `predis ctl cluster accept-loss --yes` does there.
async fn accept_loss(node: u64, meta: &MetaRaft) -> Result<AcceptLossReply, CallError> {
    let request = AcceptLossRequest { dry_run: false, confirm: true };
    let accept = |channel| async move { ClusterClient::new(channel).accept_loss(request).await };
    meta.channels().call(&grpc_address(node), TIMEOUT, accept).await
}

/// Occupies a partition the way a command such as `SORT` of a large list does, while simulated time passes.
async fn long_command(shards: Arc<Engine>, choice: u64, takes: Duration) {
    let served = shards.partitions.served();
    let Some(index) = choice.checked_rem(served.len() as u64) else { return };
    let caller = Caller::new(TenantId(0), Protocol::Resp2);
    // A failover may interrupt it.
    let _ = shards.executor.occupy(caller, served[index as usize].0, tokio::time::sleep(takes)).await;
}

/// What `predis ctl rollouts start --step 50% --every 1s --patience 3s` does there.
async fn roll_out(node: u64, meta: &MetaRaft) -> Result<StartRolloutReply, CallError> {
    let from = predis_rollout::serving_group(&meta.published().state);
    let to = if from == "blue" { "green" } else { "blue" }.to_owned();
    let terms = Some(RolloutTerms {
        from,
        to,
        step: 50,
        until: 100,
        every_ms: 1_000,
        patience_ms: 3_000,
        health: 0.99,
    });
    let start =
        |channel| async move { RolloutsClient::new(channel).start(StartRolloutRequest { terms }).await };
    meta.channels().call(&grpc_address(node), TIMEOUT, start).await
}
