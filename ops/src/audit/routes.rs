//! The routes of the Audit page. They read the cluster's logs with the viewer's own token.

use super::{entry::Entry, filter::Filter, wording::Names};
use crate::{
    series::UnixSeconds,
    snapshot::with_timeout,
    web::{
        ApiError, Console,
        access::{Permission, Viewer},
        csv::{self, Cell},
    },
};
use axum::{
    Json, Router,
    extract::{RawQuery, State},
    response::Response,
    routing::get,
};
use futures_util::future::join_all;
use predis_client::AdminChannel;
use predis_proto::admin::{ListAuditReply, ListAuditRequest, Node, audit_client::AuditClient};
use serde::Serialize;
use std::{collections::BTreeSet, time::Duration};
use tonic::Status;

/// The number of changes that the cluster keeps.
const MAX_CHANGES: u32 = 1000;

/// The number of denials that a node keeps.
const MAX_DENIALS: u32 = 128;

/// How long the page waits for another node's denials.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) fn routes() -> Router<Console> {
    Router::new().route("/api/audit", get(list)).route("/api/audit.csv", get(export))
}

/// The reply of `/api/audit`.
#[derive(Serialize)]
struct AuditView {
    /// The newest entries that match, newest first.
    entries: Vec<Entry>,
    /// The number of entries that match.
    matching: usize,
    /// The number of entries in all logs.
    total: usize,
    /// Everyone who has an entry, whether or not it matches.
    actors: BTreeSet<String>,
    /// The time of the oldest change, if the cluster has dropped earlier ones.
    changes_since: Option<UnixSeconds>,
    /// The nodes whose denied requests are missing, because they did not reply.
    silent_nodes: Vec<String>,
}

async fn list(
    State(console): State<Console>,
    viewer: Viewer,
    RawQuery(query): RawQuery,
) -> Result<Json<AuditView>, ApiError> {
    let filter = Filter::parse(&query.unwrap_or_default(), crate::now())?;
    let mut view = read(&console, &viewer, &filter).await?;
    view.entries.truncate(filter.limit());
    Ok(Json(view))
}

async fn export(
    State(console): State<Console>,
    viewer: Viewer,
    RawQuery(query): RawQuery,
) -> Result<Response, ApiError> {
    let filter = Filter::parse(&query.unwrap_or_default(), crate::now())?;
    let view = read(&console, &viewer, &filter).await?;
    Ok(csv::download("predis-audit.csv", to_csv(view.entries)))
}

/// Reads and merges all logs, and returns every entry that matches.
async fn read(console: &Console, viewer: &Viewer, filter: &Filter) -> Result<AuditView, ApiError> {
    viewer.require(Permission::Administer)?;
    // The console's own log is shown only after the cluster has accepted the viewer's token for its log.
    let first = fetch(viewer.admin()?, MAX_CHANGES).await?;
    let poll = console.ops.latest();
    let status = &poll.snapshot.status;
    let names = Names::new(status, &first.changes);

    let others = status.up_nodes().filter(|node| node.id != first.node_id);
    let others = others.map(|node| async move { (node, fetch_from(console, viewer, node).await) });
    let mut refusals = vec![(names.node(&first.node_id.to_string()), first.refusals)];
    let mut silent_nodes = Vec::new();
    for (node, reply) in join_all(others).await {
        match reply {
            Some(reply) => refusals.push((node.name.clone(), reply.refusals)),
            None => silent_nodes.push(node.name.clone()),
        }
    }

    let is_full = first.changes.len() >= MAX_CHANGES as usize;
    let mut entries: Vec<Entry> =
        first.changes.into_iter().map(|event| Entry::of_change(event, &names)).collect();
    let changes_since = entries.first().filter(|_| is_full).map(|oldest| oldest.at);
    for (node, refusals) in refusals {
        entries.extend(refusals.into_iter().map(|refusal| Entry::of_refusal(refusal, node.clone())));
    }
    entries.extend(console.ops.audit.records().into_iter().map(|record| Entry::of_record(record, &names)));

    let total = entries.len();
    let actors = entries.iter().map(|entry| entry.actor.clone()).filter(|actor| !actor.is_empty()).collect();
    entries.retain(|entry| filter.matches(entry));
    // The sort is stable, so entries of the same millisecond are reversed too.
    entries.sort_by(|a, b| a.at.total_cmp(&b.at));
    entries.reverse();
    Ok(AuditView { matching: entries.len(), entries, total, actors, changes_since, silent_nodes })
}

async fn fetch(channel: AdminChannel, limit: u32) -> Result<ListAuditReply, Status> {
    with_timeout(AuditClient::new(channel).list(ListAuditRequest { limit })).await
}

/// Asks a node for its denied requests, which no other node knows.
async fn fetch_from(console: &Console, viewer: &Viewer, node: &Node) -> Option<ListAuditReply> {
    let ask = async {
        fetch(console.ops.cluster.connect_as(&node.grpc_addr, viewer.token()).await?, MAX_DENIALS).await
    };
    let reply = tokio::time::timeout(NODE_TIMEOUT, ask).await.ok()?.ok()?;
    // An advertised address such as localhost can lead to another node from here.
    (reply.node_id == node.id).then_some(reply)
}

fn to_csv(entries: Vec<Entry>) -> String {
    let header = [
        "time",
        "source",
        "actor",
        "event",
        "action",
        "subject",
        "raft_index",
        "node",
        "listener",
        "client",
        "count",
    ];
    let rows = entries.into_iter().map(|entry| {
        let time =
            chrono::DateTime::from_timestamp_millis((entry.at * 1000.0).round() as i64).unwrap_or_default();
        let time = time.format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string();
        let texts =
            [time, entry.source.name().to_owned(), entry.actor, entry.text, entry.action, entry.subject];
        let mut row = Vec::from(texts.map(Cell::Text));
        row.push(entry.index.map_or(Cell::Empty, |index| Cell::Number(index as f64)));
        if let Some(denial) = entry.denial {
            row.extend([denial.node, denial.listener, denial.client].map(Cell::Text));
            row.push(Cell::Number(denial.count as f64));
        }
        row.resize_with(header.len(), || Cell::Empty);
        row
    });
    csv::document(std::iter::once(Vec::from(header.map(|title| Cell::Text(title.to_owned())))).chain(rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_proto::admin::Refusal;

    #[test]
    fn a_name_that_a_stranger_typed_cannot_become_a_formula_or_a_row() {
        let refusal = Refusal {
            reason: "auth".into(),
            context: "resp".into(),
            object: "auth".into(),
            user: "=1+1,\"x\"\n2".into(),
            client: "10.0.0.7:5000".into(),
            count: 3,
            last_at_ms: 1_500,
            ..Refusal::default()
        };
        let text = to_csv(vec![Entry::of_refusal(refusal, "node-1".into())]);
        let (_, row) = text.split_once("\r\n").unwrap();
        let expected = concat!(
            r#""1970-01-01T00:00:01.500Z","denied","'=1+1,""x"""#,
            "\n",
            r#"2","Denied auth: the token was missing or invalid","auth","auth",,"node-1","resp","10.0.0.7:5000",3"#,
            "\r\n",
        );
        assert_eq!(row, expected);
    }
}
