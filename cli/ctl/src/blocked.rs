//! What keeps a cluster from settling, in words that say how to end it: partitions that wait, and moves that do not fit.

use predis_proto::admin::{StatusReply, Wait};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// As `1 partition` or `3 partitions`.
pub(super) fn partitions(count: usize) -> String {
    format!("{count} partition{}", if count == 1 { "" } else { "s" })
}

fn names(status: &StatusReply, ids: impl IntoIterator<Item = u64>) -> String {
    let name = |id: u64| match status.nodes.iter().find(|node| node.id == id) {
        Some(node) => format!("node {id} {}", node.name),
        None => format!("node {id}"),
    };
    ids.into_iter().map(name).collect::<Vec<_>>().join(", ")
}

/// What some partitions wait for, and how the wait ends.
pub(super) fn wait(status: &StatusReply, wait: &Wait) -> [String; 2] {
    let (count, nodes) = (partitions(wait.partitions.len()), names(status, wait.nodes.iter().copied()));
    let accept = "`predis ctl cluster accept-loss`";
    match (wait.reason.as_str(), wait.remaining_ms) {
        ("loading", _) => {
            [format!("{count} for {nodes} to load saved keys"), "this ends by itself".to_owned()]
        }
        ("operator", _) => [
            format!("{count} for a decision: only out-of-date replicas are left, on {nodes}"),
            format!("{accept} resumes from them"),
        ],
        (_, Some(ms)) => [
            format!("{count} for {nodes}, which may still have the data; {} s left", ms.div_ceil(1000)),
            format!("bring back what is down, or end the wait now with {accept}"),
        ],
        (_, None) => [
            format!("{count} for {nodes}, which may still have the data; no time limit"),
            format!("bring back what is down, or end the wait with {accept}"),
        ],
    }
}

pub(super) fn wait_json(wait: &Wait) -> Value {
    json!({ "partitions": wait.partitions, "reason": wait.reason, "nodes": wait.nodes, "remaining_ms": wait.remaining_ms })
}

/// Which moves do not fit, and what helps; `None` if all do.
pub(super) fn moves(status: &StatusReply) -> Option<[String; 2]> {
    let without_room = |partition: &predis_proto::admin::Partition| -> Vec<u64> {
        partition.copying.iter().filter(|copying| copying.no_room).map(|copying| copying.node_id).collect()
    };
    let blocked: Vec<Vec<u64>> =
        status.partitions.iter().map(without_room).filter(|nodes| !nodes.is_empty()).collect();
    let nodes: BTreeSet<u64> = blocked.iter().flatten().copied().collect();
    (!blocked.is_empty()).then(|| {
        [
            format!(
                "{} cannot move: there is not enough free memory on {}",
                partitions(blocked.len()),
                names(status, nodes)
            ),
            "add memory or a node, or allow eviction with `predis ctl config set evict-for-moves yes`"
                .to_owned(),
        ]
    })
}
