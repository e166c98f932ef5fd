//! `predis ctl cluster recover-majority`: restores the Raft quorum from the surviving nodes.
//!
//! Without `--yes` it only shows which nodes would remain and whose log would be used.

use super::{
    answer::Answer,
    session::{Session, find},
};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{Left, Node, RecoverMajorityRequest, cluster_client::ClusterClient};
use serde_json::json;

/// The precondition that only the operator can check.
const WARNING: &str = "The lost nodes must be permanently off. If they are only cut off, they continue as a separate cluster, and \
                       the writes that they accept are lost. They may rejoin only as new nodes, with empty data directories.";

#[derive(Debug, Args)]
pub(crate) struct MajorityArgs {
    /// The lost nodes, by name or ID. List exactly the nodes that do not respond; they must be permanently off.
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    lost: Vec<String>,
    /// Perform the recovery. Without this flag, only show what would happen.
    #[arg(long)]
    yes: bool,
}

/// Runs the recovery, or its dry run.
pub(crate) async fn run(session: &Session, args: &MajorityArgs) -> Result<Answer, Failure> {
    // Without a majority, only the node's local copy of the metadata can resolve the names.
    let nodes = session.status(true).await?.nodes;
    let lost: Result<Vec<u64>, Failure> =
        args.lost.iter().map(|node| find(&nodes, node).map(|node| node.id)).collect();
    let request = RecoverMajorityRequest { lost: lost?, confirm: args.yes };
    let recovered = ClusterClient::new(session.channel.clone()).recover_majority(request).await;
    let reply = recovered.map_err(|status| session.failure(&status))?.into_inner();
    let name =
        |id: u64| nodes.iter().find(|node| node.id == id).map_or("?", |node: &Node| node.name.as_str());
    let line = |left: &Left| {
        let Left { node_id, last_index, agreed_index } = *left;
        let most = if node_id == reply.most_advanced { " (most advanced log)" } else { "" };
        format!("{node_id} {}: last log index {last_index}, commit index {agreed_index}{most}", name(node_id))
    };
    let mut lines: Vec<String> = reply.left.iter().map(line).collect();
    lines.push(if args.yes {
        format!(
            "the cluster continues with these nodes; node {} {} is the leader",
            reply.leader,
            name(reply.leader)
        )
    } else {
        format!("the cluster would continue with these nodes. {WARNING}\nadd --yes to proceed")
    });
    let left = reply.left.iter().map(|left| {
        json!({ "node": left.node_id, "last_index": left.last_index, "agreed_index": left.agreed_index })
    });
    let json = json!({
        "left": left.collect::<Vec<_>>(), "most_advanced": reply.most_advanced, "leader": reply.leader,
        "done": args.yes,
    });
    Ok(Answer::new(lines.join("\n"), json))
}
