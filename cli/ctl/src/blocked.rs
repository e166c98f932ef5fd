//! Describes what keeps a cluster from settling, with the remedy: waiting partitions, and moves that lack memory.

use predis_proto::admin::{StatusReply, Wait, WaitReason};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Formats a count as `1 partition` or `3 partitions`.
pub(crate) fn partitions(count: usize) -> String {
    format!("{count} partition{}", if count == 1 { "" } else { "s" })
}

fn names(status: &StatusReply, ids: impl IntoIterator<Item = u64>) -> String {
    let name = |id: u64| match status.nodes.iter().find(|node| node.id == id) {
        Some(node) => format!("node {id} {}", node.name),
        None => format!("node {id}"),
    };
    ids.into_iter().map(name).collect::<Vec<_>>().join(", ")
}

/// Returns two lines: what the partitions wait for, and how to end the wait.
pub(crate) fn wait(status: &StatusReply, wait: &Wait) -> [String; 2] {
    let (count, nodes) = (partitions(wait.partitions.len()), names(status, wait.nodes.iter().copied()));
    let accept = "`predis ctl cluster accept-loss`";
    let [cause, remedy] = match (wait.reason(), wait.remaining_ms) {
        (WaitReason::Loading, _) => {
            [format!("{count} for {nodes} to load keys from disk"), "no action is needed".to_owned()]
        }
        (WaitReason::Operator, _) => [
            format!("{count} for a decision: only out-of-date replicas are left, on {nodes}"),
            format!("{accept} resumes from them"),
        ],
        (WaitReason::Recovery, _) => [
            format!("{count} for a decision: only asynchronous replicas may be left, on {nodes}"),
            status.recovery_advice(wait),
        ],
        (_, Some(ms)) => [
            format!("{count} for {nodes}, which may still have the data; {} s left", ms.div_ceil(1000)),
            format!("restart the nodes that are down, or end the wait now with {accept}"),
        ],
        (_, None) => [
            format!("{count} for {nodes}, which may still have the data; no time limit"),
            format!("restart the nodes that are down, or end the wait with {accept}"),
        ],
    };
    // `accept-loss` acts on all waiting partitions, including those that a recovery would save.
    match pending_recovery(status) {
        Some(recovery) if !matches!(wait.reason(), WaitReason::Loading | WaitReason::Recovery) => {
            [cause, status.recovery_advice(recovery)]
        }
        _ => [cause, remedy],
    }
}

fn pending_recovery(status: &StatusReply) -> Option<&Wait> {
    status.waits.iter().find(|wait| wait.reason() == WaitReason::Recovery)
}

/// Returns advice for an operator who cannot forget `node` because partitions wait for its data. `None` if none do.
pub(crate) fn forget_hint(status: &StatusReply, node: u64) -> Option<String> {
    let is_assigned = |id: &u32| {
        status.partitions.get(*id as usize).is_some_and(|partition| partition.replicas.contains(&node))
    };
    let mut recoveries = status.waits.iter().filter(|wait| wait.reason() == WaitReason::Recovery);
    if let Some(recovery) = recoveries.find(|wait| wait.partitions.iter().any(is_assigned)) {
        return Some(format!("waiting: {}", wait(status, recovery).join("; ")));
    }
    let waits =
        status.waits.iter().filter(|wait| wait.reason() == WaitReason::Holder && wait.nodes.contains(&node));
    let count: usize = waits.map(|wait| wait.partitions.len()).sum();
    (count > 0).then(|| {
        format!(
            "node {node} may still have the data of {}: restart the node, or give up its data with \
             `predis ctl cluster accept-loss` and then forget it",
            partitions(count)
        )
    })
}

pub(crate) fn wait_json(wait: &Wait) -> Value {
    json!({ "partitions": wait.partitions, "reason": wait.reason, "nodes": wait.nodes, "remaining_ms": wait.remaining_ms })
}

/// Returns two lines: which moves lack memory on their destination, and the remedy. `None` if no move does.
pub(crate) fn moves(status: &StatusReply) -> Option<[String; 2]> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forgetting_a_node_that_partitions_wait_for_points_to_accept_loss() {
        let wait = |reason: WaitReason, node| Wait {
            partitions: vec![1, 2],
            reason: reason.to_string(),
            nodes: vec![node],
            remaining_ms: None,
        };
        let waits = vec![wait(WaitReason::Holder, 3), wait(WaitReason::Loading, 4)];
        let status = StatusReply { waits, ..StatusReply::default() };
        let hint = forget_hint(&status, 3).unwrap();
        assert!(hint.contains("2 partitions") && hint.contains("cluster accept-loss"), "{hint}");
        assert_eq!([forget_hint(&status, 4), forget_hint(&status, 5)], [None, None]);
    }
}
