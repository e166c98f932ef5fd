//! `predis compliance`: collects a cluster's configuration and prints the findings. `predis_deploy` defines the controls.

use super::{
    AskArgs,
    answer::Answer,
    session::Session,
    table,
    time::{now_ms, utc},
    words::variant,
};
use anyhow::{Context, anyhow};
use clap::Subcommand;
use predis_cli_common::failure::Failure;
use predis_client::Metrics;
use predis_deploy::compliance::{self, Facts, Standard};
use predis_proto::admin::{
    GetConfigRequest, ListAuditRequest, ListUsersRequest, audit_client::AuditClient,
    config_client::ConfigClient, users_client::UsersClient,
};
use serde_json::json;
use std::path::PathBuf;

/// Check a cluster's configuration against a compliance standard.
#[derive(Debug, Subcommand)]
#[command(after_help = crate::examples::COMPLIANCE)]
pub enum ComplianceCommand {
    /// Report each technical control with its evidence and remedy. Needs an admin token; exits with 1 if a control fails.
    #[command(after_help = crate::examples::COMPLIANCE)]
    Check {
        /// The standard: gdpr, hipaa, soc2 or pci-dss.
        #[arg(long, value_parser = variant::<Standard>)]
        standard: Standard,
        /// Also write the report to this file as printable HTML.
        #[arg(long, value_name = "FILE")]
        html: Option<PathBuf>,
        /// The cluster to check, and the output format.
        #[command(flatten)]
        cluster: AskArgs,
    },
}

/// Fetches everything that the controls examine.
pub(crate) async fn facts(session: &Session) -> Result<Facts, Failure> {
    let (channel, refused) = (|| session.channel.clone(), |status| session.failure(&status));
    Ok(Facts {
        status: session.status(false).await?,
        settings: ConfigClient::new(channel())
            .get(GetConfigRequest {})
            .await
            .map_err(refused)?
            .into_inner()
            .settings,
        users: UsersClient::new(channel())
            .list(ListUsersRequest::default())
            .await
            .map_err(refused)?
            .into_inner()
            .users,
        audit: AuditClient::new(channel())
            .list(ListAuditRequest { limit: u32::MAX })
            .await
            .map_err(refused)?
            .into_inner()
            .changes,
        metrics: Metrics::of_cluster(channel()).await.map_err(refused)?,
        now_ms: now_ms(),
    })
}

/// Returns the report and the number of controls that fail.
pub(crate) fn report(standard: Standard, facts: &Facts) -> (Answer, usize) {
    let findings = compliance::check(standard, facts);
    let [pass, fail, manual] =
        ["pass", "fail", "manual"].map(|result| findings.iter().filter(|one| one.result == result).count());
    let summary = format!(
        "{pass} pass, {fail} fail, {manual} need manual review. This report is evidence, not a certification."
    );
    let mut rows = Vec::new();
    for one in &findings {
        rows.push(
            [one.result, one.clause, &format!("{}: {}", one.control, one.evidence)]
                .map(str::to_owned)
                .to_vec(),
        );
        rows.extend(
            (!one.remedy.is_empty())
                .then(|| vec![String::new(), String::new(), format!("  -> {}", one.remedy)]),
        );
    }
    let json = json!({"standard": standard, "cluster": facts.status.cluster, "at": utc(facts.now_ms), "summary": summary, "findings": findings});
    (
        Answer::new(format!("{}\n\n{summary}", table::render(&["RESULT", "CLAUSE", "CONTROL"], &rows)), json),
        fail,
    )
}

/// Runs `predis compliance`.
///
/// # Errors
/// Fails if the cluster cannot be queried, the HTML report cannot be written, or a control fails.
pub fn run(ComplianceCommand::Check { standard, html, cluster }: &ComplianceCommand) -> Result<(), Failure> {
    let mut failed = 0;
    cluster.ask(async |session| {
        let answer;
        (answer, failed) = report(*standard, &facts(session).await?);
        if let Some(path) = html {
            std::fs::write(path, compliance::page(&answer.json).map_err(Failure::failed)?)
                .with_context(|| path.display().to_string())
                .map_err(Failure::failed)?;
        }
        Ok(Some(answer))
    })?;
    if failed == 0 { Ok(()) } else { Err(Failure::failed(anyhow!("{failed} of the controls fail"))) }
}
