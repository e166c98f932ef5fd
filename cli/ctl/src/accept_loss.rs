//! `predis ctl cluster accept-loss`: ends the wait of partitions that have no in-sync replica. Dry run without `--yes`.

use super::{answer::Answer, session::Session};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{AcceptLossReply, AcceptLossRequest, cluster_client::ClusterClient};
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct AcceptLossArgs {
    /// Accept the loss. Without this flag, only show what would happen.
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn run(session: &Session, args: &AcceptLossArgs) -> Result<Answer, Failure> {
    let request = AcceptLossRequest { dry_run: !args.yes, confirm: args.yes };
    let accepted = ClusterClient::new(session.channel.clone()).accept_loss(request).await;
    let AcceptLossReply { complete, outdated, empty } =
        accepted.map_err(|status| session.failure(&status))?.into_inner();
    let json = json!({ "complete": complete, "outdated": outdated, "empty": empty, "done": args.yes });
    let (resume, restart) =
        if args.yes { ("resumed", "restarted") } else { ("would resume", "would restart") };
    let outcomes = [
        (complete, format!("{resume} from a replica with every committed write")),
        (outdated, format!("{resume} from an out-of-date replica")),
        (empty, format!("{restart} empty")),
    ];
    let outcomes = outcomes.into_iter().filter(|(count, _)| *count > 0);
    let mut lines: Vec<String> = outcomes
        .map(|(count, outcome)| format!("{} {outcome}", super::blocked::partitions(count as usize)))
        .collect();
    if lines.is_empty() {
        lines.push("no partition is waiting".to_owned());
    } else if !args.yes {
        lines.push(
            "add --yes to proceed; writes that only the absent nodes have are then lost permanently"
                .to_owned(),
        );
    }
    Ok(Answer::new(lines.join("\n"), json))
}
