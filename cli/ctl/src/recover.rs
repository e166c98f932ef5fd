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
    let request = RecoverRequest { region: args.region.clone(), lost: lost?, dry_run: true, confirm: false };
    let call = async |request: RecoverRequest| {
        let recovered = ClusterClient::new(session.channel.clone()).recover(request).await;
        recovered.map(tonic::Response::into_inner).map_err(|status| session.failure(&status))
    };
    // The dry run always comes first, so that its warnings appear before anything changes.
    let mut reply = call(request.clone()).await?;
    let warnings =
        reply.warnings.iter().map(|warning| format!("warning: {warning}\n")).collect::<Vec<_>>().concat();
    let (verb, more) = if args.yes {
        eprint!("{warnings}");
        reply = call(RecoverRequest { dry_run: false, confirm: true, ..request }).await?;
        ("resumed", String::new())
    } else {
        ("would resume", format!("\n{warnings}add --yes to proceed"))
    };
    let text = format!(
        "{} partitions {verb} from replicas in {}, {} have no usable replica there; changes lost: at least {}{more}",
        reply.recovered, args.region, reply.without_copy, reply.lost_entries,
    );
    let json = json!({
        "region": args.region, "recovered": reply.recovered, "without_copy": reply.without_copy,
        "lost_entries": reply.lost_entries, "warnings": reply.warnings, "done": args.yes,
    });
    Ok(Answer::new(text, json))
}
