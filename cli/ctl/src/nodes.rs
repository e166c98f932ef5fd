//! `predis ctl nodes`: lists the cluster's nodes, or shows one in detail.

use super::{answer::Answer, partitions::known, session::Session, table, time::now_ms};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_proto::admin::Node;
use serde_json::{Value, json};

/// List the nodes, or show one in detail.
///
/// REPLICAS counts the replicas assigned to a node, including its primaries. INCARNATION rises with each restart.
#[derive(Debug, Args)]
pub(crate) struct NodesArgs {
    /// The node's name or ID [default: list all nodes].
    node: Option<String>,
}

/// Fetches and formats the nodes.
pub(crate) async fn run(session: &Session, args: &NodesArgs) -> Result<Answer, Failure> {
    match &args.node {
        None => {
            let nodes = session.status(false).await?.nodes;
            Ok(Answer::new(table(&nodes), json!({ "nodes": nodes.iter().map(json).collect::<Vec<_>>() })))
        }
        Some(wanted) => {
            let (node, _) = session.node(wanted).await?;
            Ok(Answer::new(details(&node), json(&node)))
        }
    }
}

/// Formats nodes as a table.
pub(crate) fn table(nodes: &[Node]) -> String {
    let head = [
        "ID",
        "NAME",
        "STATUS",
        "MODE",
        "ROLE",
        "RESP",
        "GRPC",
        "ZONE",
        "INCARNATION",
        "PRIMARIES",
        "REPLICAS",
        "GROUP",
    ];
    let row = |node: &Node| {
        vec![
            node.id.to_string(),
            node.name.clone(),
            status(node),
            mode(node),
            node.role.clone(),
            node.resp_addr.clone(),
            node.grpc_addr.clone(),
            or_dash(&node.zone),
            node.incarnation.to_string(),
            node.primaries.to_string(),
            node.seats.to_string(),
            or_dash(&node.group),
        ]
    };
    table::render(&head, &nodes.iter().map(row).collect::<Vec<_>>())
}

fn details(node: &Node) -> String {
    format!(
        "node        {} {}\nstatus      {}, {}, {}\nresp        {}\ngrpc        {}\nmetrics     {}\n\
         zone        {}\nregion      {}\nweight      {}\nincarnation {}\nmetadata    supports up to version {}\n\
         clock       {}\npartitions  {} as primary, {} assigned replicas",
        node.id,
        node.name,
        status(node),
        mode(node),
        node.role,
        node.resp_addr,
        node.grpc_addr,
        node.metrics_addr,
        or_dash(&node.zone),
        or_dash(&node.region),
        node.weight,
        node.incarnation,
        node.metadata_version,
        node.clock_offset_ms.map_or("-".to_owned(), |ms| format!("{ms} ms ahead of the cluster median")),
        node.primaries,
        node.seats,
    )
}

fn status(node: &Node) -> String {
    if node.disk_failing { format!("{} (disk failing)", node.status) } else { node.status.clone() }
}

/// Returns the node's mode, or the remaining time of its quarantine.
fn mode(node: &Node) -> String {
    let left_s = |until_ms: u64| until_ms.saturating_sub(now_ms()).div_ceil(1000);
    node.left_out_until_ms
        .map_or_else(|| node.mode.clone(), |until_ms| format!("quarantined for {}s", left_s(until_ms)))
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-".to_owned() } else { text.to_owned() }
}

/// Returns a node as JSON.
pub(crate) fn json(node: &Node) -> Value {
    json!({
        "id": node.id, "name": node.name, "status": node.status, "mode": node.mode, "role": node.role,
        "resp_addr": node.resp_addr, "grpc_addr": node.grpc_addr, "metrics_addr": node.metrics_addr,
        "zone": node.zone, "region": node.region, "weight": node.weight,
        "incarnation": node.incarnation, "primaries": node.primaries, "seats": node.seats,
        "metadata_version": node.metadata_version, "clock_offset_ms": node.clock_offset_ms,
        "judges_by_ms": node.judges_by_ms, "furthest": known(node.furthest), "furthest_us": known(node.furthest_us),
        "left_out_until_ms": node.left_out_until_ms, "group": node.group, "disk_failing": node.disk_failing,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_disk_shows_in_every_format() {
        for disk_failing in [false, true] {
            let node = Node { status: "up".into(), disk_failing, ..Node::default() };
            assert_eq!(json(&node)["disk_failing"], disk_failing);
            assert_eq!(details(&node).contains("up (disk failing)"), disk_failing);
            assert_eq!(table(&[node]).contains("up (disk failing)"), disk_failing);
        }
    }
}
