//! `predis ctl cluster recover`: resumes partitions from the asynchronous replicas in another region.
//!
//! Writes that those replicas lack are lost. Without `--yes` it only shows what would be lost.

use super::{
    answer::Answer,
    session::{Session, find},
};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{RecoverRequest, cluster_client::ClusterClient};
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The region whose replicas take over.
    region: String,
    /// The lost nodes, by name or ID. List exactly the nodes of the home region that are down.
    #[arg(long, value_name = "NODE,...", value_delimiter = ',')]
    lost: Vec<String>,
    /// Perform the recovery. Without this flag, only show what would be lost.
    #[arg(long)]
    yes: bool,
}

/// Runs the recovery, or its dry run.
pub(crate) async fn run(session: &Session, args: &RecoverArgs) -> Result<Answer, Failure> {
    let nodes = session.status(false).await?.nodes;
    let lost: Result<Vec<u64>, Failure> =
        args.lost.iter().map(|node| find(&nodes, node).map(|node| node.id)).collect();
    let request =
        RecoverRequest { region: args.region.clone(), lost: lost?, dry_run: !args.yes, confirm: args.yes };
    let recovered = ClusterClient::new(session.channel.clone()).recover(request).await;
    let reply = recovered.map_err(|status| session.failure(&status))?.into_inner();
    let (verb, more) = if args.yes { ("resumed", "") } else { ("would resume", "\nadd --yes to proceed") };
    let text = format!(
        "{} partitions {verb} from replicas in {}, {} have no usable replica there; changes lost: at least {}{more}",
        reply.recovered, args.region, reply.without_copy, reply.lost_entries,
    );
    let json = json!({
        "region": args.region, "recovered": reply.recovered, "without_copy": reply.without_copy,
        "lost_entries": reply.lost_entries, "done": args.yes,
    });
    Ok(Answer::new(text, json))
}
