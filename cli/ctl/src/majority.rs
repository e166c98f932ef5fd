//! `predis ctl cluster recover-majority`: those who are left go on as the cluster, without a majority that is lost.
//!
//! Says first who would go on, and from what; does it only when told so again.

use super::{
    answer::Answer,
    session::{Session, find},
};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{Left, Node, RecoverMajorityRequest, cluster_client::ClusterClient};
use serde_json::json;

/// What nobody but the operator can know.
const WARNING: &str = "The lost must be off for good: cut off but running, they go on as another cluster, and what they \
                       take in is lost. They come back as new nodes only, with empty directories.";

#[derive(Debug, Args)]
pub(super) struct MajorityArgs {
    /// The members that are given up, by name or id: those that do not answer, all of them. They must be off for good.
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    lost: Vec<String>,
    /// Do it. Without this it is only said what would be done.
    #[arg(long)]
    yes: bool,
}

/// Asks.
pub(super) async fn run(session: &Session, args: &MajorityArgs) -> Result<Answer, Failure> {
    // There is no majority to ask: the node's own copy has the names.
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
        let most = if node_id == reply.most_advanced { ", which counts" } else { "" };
        format!(
            "{node_id} {}: log up to {last_index}, known to be agreed on up to {agreed_index}{most}",
            name(node_id)
        )
    };
    let mut lines: Vec<String> = reply.left.iter().map(line).collect();
    lines.push(if args.yes {
        format!("the cluster goes on with these; node {} {} leads", reply.leader, name(reply.leader))
    } else {
        format!("the cluster would go on with these. {WARNING}\nadd --yes to do it")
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
