//! `predis ctl cluster`: cluster status, membership changes and disaster recovery.

use super::{
    accept_loss::{self, AcceptLossArgs},
    answer::Answer,
    blocked,
    drain::{self, DrainArgs, ShrinkArgs},
    events::WatchArgs,
    examples,
    majority::{self, MajorityArgs},
    recover::{self, RecoverArgs},
    session::Session,
    status::StatusArgs,
    wait::{self, WaitArgs},
};
use clap::Subcommand;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{
    ForgetRequest, Mode, SetModeRequest, SetWeightRequest, cluster_client::ClusterClient,
};
use serde_json::json;
use tonic::Code;

/// Show the cluster's status, drain or remove nodes, and recover from failures.
#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the nodes, the partitions and the Raft leader.
    #[command(after_help = examples::CLUSTER_STATUS)]
    Status(StatusArgs),
    /// Stream changes to the cluster metadata until Ctrl-C.
    Watch(WatchArgs),
    /// Wait until rebalancing is complete and every replica is in sync.
    #[command(after_help = examples::CLUSTER_WAIT)]
    Wait(WaitArgs),
    /// Move all partitions off a node. The node stays in the cluster.
    ///
    /// Each replica is removed only after another node has a replica to replace it. Undo with `activate`.
    #[command(after_help = examples::CLUSTER_DRAIN)]
    Drain(DrainArgs),
    /// Move all partitions off a node, then remove it from the cluster and stop its process.
    ///
    /// A full cache evicts keys to make room. If other keys would not fit on the remaining nodes, the leave is refused.
    #[command(after_help = examples::CLUSTER_LEAVE)]
    Leave(DrainArgs),
    /// Let all nodes leave except the named ones.
    ///
    /// If the cluster refuses one of the leaves, all nodes stay. If no node has to leave, nothing happens.
    #[command(after_help = examples::CLUSTER_SHRINK)]
    Shrink(ShrinkArgs),
    /// Let a node hold partitions again: cancel a drain or leave, or end a quarantine after repeated crashes.
    Activate {
        /// The node's name or ID.
        node: String,
    },
    /// Set a node's weight, which determines its share of the partitions.
    #[command(after_help = examples::CLUSTER_WEIGHT)]
    Weight {
        /// The node's name or ID.
        node: String,
        /// The new weight, from 1 to 10000. Nodes start with 100 by default.
        weight: u32,
    },
    /// Remove a node that is permanently down from the cluster.
    ///
    /// The node must have no assigned replicas left. If partitions still wait for its data, see `accept-loss`.
    #[command(after_help = examples::CLUSTER_FORGET)]
    Forget {
        /// The node's name or ID.
        node: String,
    },
    /// Stop waiting for down nodes that hold the latest data of a partition. Can lose writes.
    ///
    /// Each waiting partition resumes from the most advanced replica on a running node, or restarts empty.
    #[command(after_help = examples::CLUSTER_ACCEPT_LOSS)]
    AcceptLoss(AcceptLossArgs),
    /// Fail over to the asynchronous replicas in another region. Can lose writes.
    ///
    /// Applies to partitions that have no in-sync replica left. Writes that had not reached the region are lost.
    #[command(after_help = examples::CLUSTER_RECOVER)]
    Recover(RecoverArgs),
    /// Restore the Raft quorum from the surviving nodes after a majority of the voters is permanently lost.
    #[command(after_help = examples::CLUSTER_RECOVER_MAJORITY)]
    RecoverMajority(MajorityArgs),
}

/// Runs a `cluster` subcommand. Returns `None` if the subcommand has printed its own output.
pub(crate) async fn run(session: &Session, command: &ClusterCommand) -> Result<Option<Answer>, Failure> {
    Ok(Some(match command {
        ClusterCommand::Status(args) => super::status::run(session, args).await?,
        ClusterCommand::Watch(args) => {
            super::events::run(session, args).await?;
            return Ok(None);
        }
        ClusterCommand::Wait(args) => wait::run(session, args).await?,
        ClusterCommand::Drain(args) => drain::run(session, args, Mode::Draining).await?,
        ClusterCommand::Leave(args) => drain::run(session, args, Mode::Leaving).await?,
        ClusterCommand::Shrink(args) => drain::shrink(session, args).await?,
        ClusterCommand::Activate { node } => {
            let (node, _) = session.node(node).await?;
            set_mode(session, node.id, Mode::Active, false).await?;
            let json = json!({ "node": node.id, "name": node.name, "mode": Mode::Active.as_str() });
            Answer::new(format!("node {} {} is active", node.id, node.name), json)
        }
        ClusterCommand::Weight { node, weight } => {
            let (node, _) = session.node(node).await?;
            let request = SetWeightRequest { node_id: node.id, weight: *weight };
            let changed = ClusterClient::new(session.channel.clone()).set_weight(request).await;
            changed.map_err(|status| session.failure(&status))?;
            let json = json!({ "node": node.id, "name": node.name, "weight": weight });
            Answer::new(format!("node {} {} has weight {weight}", node.id, node.name), json)
        }
        ClusterCommand::AcceptLoss(args) => accept_loss::run(session, args).await?,
        ClusterCommand::Recover(args) => recover::run(session, args).await?,
        ClusterCommand::RecoverMajority(args) => majority::run(session, args).await?,
        ClusterCommand::Forget { node: wanted } => {
            let (found, cluster) = session.node(wanted).await?;
            // A replacement has its predecessor's name, and only a node that is down can be forgotten.
            let predecessor = cluster.nodes.iter().find(|node| node.name == *wanted && !node.is_up());
            let node = predecessor.filter(|_| found.is_up()).unwrap_or(&found);
            let request = ForgetRequest { node_id: node.id };
            let forgotten = ClusterClient::new(session.channel.clone()).forget(request).await;
            forgotten.map_err(|status| {
                let failure = session.failure(&status);
                match blocked::forget_hint(&cluster, node.id) {
                    Some(hint) if status.code() == Code::FailedPrecondition => {
                        failure.map_message(|message| format!("{message}; {hint}"))
                    }
                    _ => failure,
                }
            })?;
            let json = json!({ "node": node.id, "name": node.name });
            Answer::new(format!("node {} {} was removed from the cluster", node.id, node.name), json)
        }
    }))
}

/// Sets a node's mode. `force` allows fewer active nodes than the replication factor.
pub(crate) async fn set_mode(session: &Session, node: u64, mode: Mode, force: bool) -> Result<(), Failure> {
    let request = SetModeRequest { node_id: node, mode: mode.to_string(), force };
    let changed = ClusterClient::new(session.channel.clone()).set_mode(request).await;
    changed.map(|_| ()).map_err(|status| session.failure(&status))
}
