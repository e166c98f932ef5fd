//! `predis ctl partitions`: lists the partitions and the nodes that hold them.

use super::{
    answer::Answer,
    session::{Session, find},
    table,
};
use clap::Args;
use predis_cli_common::failure::Failure;
use predis_proto::admin::{Copying, Partition, StatusRequest};
use serde_json::{Value, json};

/// List the partitions with their hash slots, primary and replicas.
///
/// REPLICAS and IN SYNC are node IDs and include the primary. LOST counts how often a partition restarted empty or
/// from data that may lack writes.
#[derive(Debug, Args)]
pub(crate) struct PartitionsArgs {
    /// Show only partitions with a replica assigned to this node, given by name or ID.
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
}

/// Fetches and formats the partitions.
pub(crate) async fn run(session: &Session, args: &PartitionsArgs) -> Result<Answer, Failure> {
    let status = session.ask_status(StatusRequest { stale: false, copying: true }).await?;
    let only =
        args.node.as_deref().map(|wanted| find(&status.nodes, wanted)).transpose()?.map(|node| node.id);
    let has_seat = |partition: &&Partition| only.is_none_or(|node| partition.replicas.contains(&node));
    let partitions: Vec<Partition> = status.partitions.iter().filter(has_seat).cloned().collect();
    let json = json!({ "partitions": partitions.iter().map(json).collect::<Vec<_>>() });
    Ok(Answer::new(table(&partitions), json))
}

/// Formats partitions as a table.
pub(crate) fn table(partitions: &[Partition]) -> String {
    let head = ["PARTITION", "SLOTS", "EPOCH", "PRIMARY", "REPLICAS", "IN SYNC", "SYNCING", "LOST"];
    let row = |partition: &Partition| {
        vec![
            partition.id.to_string(),
            format!("{}-{}", partition.first_slot, partition.last_slot),
            partition.epoch.to_string(),
            id(partition.primary),
            ids(&partition.replicas),
            ids(&partition.in_sync),
            copying(&partition.copying),
            partition.lost.to_string(),
        ]
    };
    table::render(&head, &partitions.iter().map(row).collect::<Vec<_>>())
}

/// Formats a node ID, with a dash for 0, which means none.
pub(crate) fn id(node: u64) -> String {
    if node == 0 { "-".to_owned() } else { node.to_string() }
}

fn ids(nodes: &[u64]) -> String {
    nodes.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

/// Formats the destination and progress of each full sync.
fn copying(copies: &[Copying]) -> String {
    let copy = |copy: &Copying| match copy.no_room {
        true => format!("{}: not enough memory", copy.node_id),
        false => format!("{}: {:.0}%", copy.node_id, 100.0 * copy.share),
    };
    if copies.is_empty() { "-".to_owned() } else { copies.iter().map(copy).collect::<Vec<_>>().join(", ") }
}

/// Converts the API's 0, which means none, into `None`, so that JSON shows null.
pub(crate) fn known(node: u64) -> Option<u64> {
    (node != 0).then_some(node)
}

/// Returns a partition as JSON.
pub(crate) fn json(partition: &Partition) -> Value {
    json!({
        "id": partition.id, "first_slot": partition.first_slot, "last_slot": partition.last_slot,
        "epoch": partition.epoch, "primary": known(partition.primary),
        "replicas": partition.replicas, "in_sync": partition.in_sync, "lost": partition.lost,
        "copying": partition.copying.iter().map(|copy| json!({ "node": copy.node_id, "share": copy.share, "no_room": copy.no_room }))
            .collect::<Vec<_>>(),
    })
}
