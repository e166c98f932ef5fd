//! Merges the slow logs of all nodes. A node shows only the entries of the viewer's tenant.

use super::{
    connection::{Touch, args},
    error::Error,
    reply::{Blob, Limits, Reply},
    session::Session,
    text,
};
use crate::web::{
    Console,
    access::{Permission, Viewer},
};
use axum::{
    Json,
    extract::{Query, State},
    http::HeaderMap,
    response::Result as HttpResult,
};
use serde::{Deserialize, Serialize};
use std::{cmp::Reverse, collections::BTreeMap};

/// The number of entries that is requested from each node. By default, a node keeps 128.
const ENTRIES_PER_NODE: usize = 1024;

/// The number of entries that is returned by default, and at most.
const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1000;

/// Nodes truncate each argument to 128 bytes, so only a client's name can exceed `string_bytes`.
const LIMITS: Limits = Limits { string_bytes: 256, total_bytes: 4 << 20 };

/// The order of the entries.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Order {
    #[default]
    Newest,
    Slowest,
}

#[derive(Default, Deserialize)]
pub(super) struct SlowLogQuery {
    /// A command such as `get` or `config|get`, or a container such as `config`.
    command: Option<String>,
    /// The name of a node.
    node: Option<String>,
    #[serde(default)]
    order: Order,
    limit: Option<usize>,
}

/// The reply of `/api/slowlog`.
#[derive(Serialize)]
pub(super) struct SlowLogView {
    tenant: String,
    nodes: Vec<NodeLog>,
    /// The entries of each command, whatever the `command` filter. The largest total comes first.
    commands: Vec<CommandSummary>,
    /// The number of entries that pass the filters, of which `entries` has the first.
    matching: usize,
    entries: Vec<Entry>,
}

/// The state of one node's slow log.
#[derive(Default, Serialize)]
struct NodeLog {
    name: String,
    /// Why the log could not be read.
    error: Option<String>,
    /// `slowlog-log-slower-than`. A negative value disables the log.
    threshold_us: Option<i64>,
    /// `slowlog-max-len`.
    max_len: Option<i64>,
    /// The number of older entries that were not read.
    omitted: usize,
}

#[derive(Debug, PartialEq, Eq, Serialize)]
struct CommandSummary {
    command: &'static str,
    count: usize,
    total_us: i64,
    max_us: i64,
}

#[derive(Debug, Serialize)]
struct Entry {
    node: String,
    /// Increases with each entry of a node.
    id: i64,
    /// Unix time in seconds.
    at: i64,
    duration_us: i64,
    command: &'static str,
    /// The arguments after the command's name. Absent if the viewer may not see values.
    args: Option<Vec<String>>,
    /// The index in `args` of the first key.
    key_index: Option<usize>,
    client: String,
    client_name: String,
}

/// Handles `GET /api/slowlog`.
pub(super) async fn slow_log(
    State(console): State<Console>,
    viewer: Viewer,
    headers: HeaderMap,
    Query(query): Query<SlowLogQuery>,
) -> HttpResult<Json<SlowLogView>> {
    let mut session = Session::open(&console, &viewer, &headers, 0, Touch::No).await?;
    let selected = match &query.node {
        Some(name) => vec![session.node_named(name)?],
        None => session.view().topology.nodes.keys().copied().collect(),
    };
    // The log comes last, so that reading can stop within it.
    let commands = vec![
        args!["CONFIG", "GET", "slowlog-*"],
        args!["SLOWLOG", "LEN"],
        args!["SLOWLOG", "GET", ENTRIES_PER_NODE.to_string()],
    ];
    let live = session.live_nodes().into_iter().filter(|node| selected.contains(node));
    let mut outcomes = session.call_nodes(live.map(|node| (node, commands.clone())).collect(), LIMITS).await;

    let shows_args = viewer.can(Permission::ViewValues);
    let mut nodes = Vec::new();
    let mut entries = Vec::new();
    for node in selected {
        let name = session.node_name(node);
        let outcome =
            outcomes.remove(&node).unwrap_or_else(|| Err(Error::Unreachable("The node is down.".to_owned())));
        match outcome.and_then(|replies| parse_log(&name, &replies, shows_args)) {
            Ok((log, more)) => {
                nodes.push(log);
                entries.extend(more);
            }
            Err(error) if error.is_about_credentials() => return Err(error.into()),
            Err(error) => nodes.push(NodeLog { name, error: Some(error.to_string()), ..NodeLog::default() }),
        }
    }
    Ok(Json(merge(session.tenant_name().await?, nodes, entries, &query)))
}

/// Parses a node's replies to CONFIG GET, SLOWLOG LEN and SLOWLOG GET.
fn parse_log(node: &str, replies: &[Reply], shows_args: bool) -> Result<(NodeLog, Vec<Entry>), Error> {
    let [config, length, log] = replies else { return Err(Reply::Nil.unexpected()) };
    let whole_entries = log.items()?.iter().filter(|entry| entry.has_all_elements());
    let entries =
        whole_entries.map(|entry| parse_entry(node, entry, shows_args)).collect::<Result<Vec<_>, _>>()?;
    let setting = |name| config.field(name).and_then(Reply::blob).ok()?.to_text().parse().ok();
    let log = NodeLog {
        name: node.to_owned(),
        error: None,
        threshold_us: setting("slowlog-log-slower-than"),
        max_len: setting("slowlog-max-len"),
        omitted: (length.unsigned()?.unwrap_or_default() as usize).saturating_sub(entries.len()),
    };
    Ok((log, entries))
}

fn parse_entry(node: &str, entry: &Reply, shows_args: bool) -> Result<Entry, Error> {
    let words = entry.item(3)?.items()?.iter().map(|word| word.blob().map(|blob| &blob.bytes));
    let words = words.collect::<Result<Vec<_>, _>>()?;
    // The name comes from the command table, so that no text of a client appears where arguments are hidden.
    let spec = predis_resp::lookup(&words).ok();
    let name_words = spec.map_or(0, |spec| spec.name.split('|').count());
    let first_key = spec
        .filter(|spec| spec.check_arity(words.len()).is_ok())
        .and_then(|spec| spec.keys_of(&words).next());
    let text_at = |index| entry.item(index)?.blob().map(|Blob { bytes, .. }| text::escape(bytes));
    Ok(Entry {
        node: node.to_owned(),
        id: entry.item(0)?.integer()?,
        at: entry.item(1)?.integer()?,
        duration_us: entry.item(2)?.integer()?,
        command: spec.map_or("unknown", |spec| spec.name),
        args: shows_args.then(|| words[name_words..].iter().map(|word| text::escape(word)).collect()),
        key_index: first_key.filter(|_| shows_args).and_then(|index| index.checked_sub(name_words)),
        client: text_at(4)?,
        client_name: text_at(5)?,
    })
}

/// Summarizes, filters and orders the entries of all nodes.
fn merge(tenant: String, nodes: Vec<NodeLog>, mut entries: Vec<Entry>, query: &SlowLogQuery) -> SlowLogView {
    let mut summaries = BTreeMap::new();
    for &Entry { command, duration_us, .. } in &entries {
        let summary =
            summaries.entry(command).or_insert(CommandSummary { command, count: 0, total_us: 0, max_us: 0 });
        summary.count += 1;
        summary.total_us += duration_us;
        summary.max_us = summary.max_us.max(duration_us);
    }
    let mut commands: Vec<CommandSummary> = summaries.into_values().collect();
    commands.sort_by_key(|summary| Reverse(summary.total_us));

    if let Some(wanted) = &query.command {
        let wanted = wanted.trim().to_ascii_lowercase().replace(' ', "|");
        entries.retain(|entry| entry.command == wanted || entry.command.split('|').next() == Some(&wanted));
    }
    match query.order {
        Order::Newest => entries.sort_by_key(|entry| Reverse((entry.at, entry.id))),
        Order::Slowest => entries.sort_by_key(|entry| Reverse(entry.duration_us)),
    }
    let matching = entries.len();
    entries.truncate(query.limit.unwrap_or(DEFAULT_LIMIT).min(MAX_LIMIT));
    SlowLogView { tenant, nodes, commands, matching, entries }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bulks(line: &'static str) -> Reply {
        Reply::array(line.split(' ').map(Reply::bulk).collect())
    }

    fn entry(at: i64, duration_us: i64, line: &'static str) -> Reply {
        let numbers = [1, at, duration_us].map(Reply::Integer);
        Reply::array([&numbers[..], &[bulks(line), Reply::bulk("10.0.0.1:5"), Reply::bulk("app")]].concat())
    }

    #[test]
    fn arguments_are_hidden_without_the_permission() {
        let reply = entry(5, 20_000, "MEMORY usage secret");
        let shown = parse_entry("a", &reply, true).unwrap();
        assert_eq!(
            (shown.command, shown.args, shown.key_index),
            ("memory|usage", Some(vec!["secret".into()]), Some(0))
        );
        for line in ["MEMORY usage secret", "secret", "config secret", "set secret"] {
            let hidden = parse_entry("a", &entry(5, 20_000, line), false).unwrap();
            assert!(!serde_json::to_string(&hidden).unwrap().contains("secret"), "{line}");
        }
    }

    #[test]
    fn a_log_that_was_cut_short_reports_the_missing_entries() {
        let partial = Reply::Array { items: vec![Reply::Integer(2)], len: 6 };
        let log = Reply::Array { items: vec![entry(5, 1, "get a"), partial], len: 40 };
        let config = bulks("slowlog-log-slower-than -1 slowlog-max-len 128");
        let (log, entries) = parse_log("a", &[config, Reply::Integer(40), log], true).unwrap();
        assert_eq!((log.threshold_us, log.max_len, log.omitted, entries.len()), (Some(-1), Some(128), 39, 1));
    }

    #[test]
    fn logs_are_merged_filtered_and_ordered() {
        let view = |query: SlowLogQuery| {
            let replies = [
                entry(1, 90, "get a"),
                entry(3, 10, "config get x"),
                entry(2, 20, "GET b"),
                entry(4, 5, "getex c"),
            ];
            let entries = replies.iter().map(|reply| parse_entry("a", reply, true).unwrap()).collect();
            merge("default".to_owned(), Vec::new(), entries, &query)
        };
        let times = |view: &SlowLogView| view.entries.iter().map(|entry| entry.at).collect::<Vec<_>>();
        let of_command =
            |command: &str| view(SlowLogQuery { command: Some(command.into()), ..SlowLogQuery::default() });

        assert_eq!(times(&view(SlowLogQuery::default())), [4, 3, 2, 1]);
        assert_eq!(times(&of_command("GET")), [2, 1]);
        for command in ["config", "config|get", "CONFIG GET"] {
            assert_eq!(times(&of_command(command)), [3]);
        }
        let slowest = view(SlowLogQuery { order: Order::Slowest, limit: Some(2), ..SlowLogQuery::default() });
        assert_eq!((times(&slowest), slowest.matching), (vec![1, 2], 4));
        assert_eq!(
            slowest.commands[0],
            CommandSummary { command: "get", count: 2, total_us: 110, max_us: 90 }
        );
    }
}
