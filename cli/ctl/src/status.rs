//! `predis ctl cluster status`: a summary of the cluster, followed by its nodes.

use super::{
    answer::Answer,
    blocked, nodes,
    partitions::{self, id, known},
    session::Session,
    tenants,
};
use clap::Args;
use indicatif::HumanBytes;
use predis_cli_common::failure::Failure;
use predis_client::Metrics;
use predis_proto::admin::{Node, Region, StatusReply, StatusRequest};
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};

/// The arguments of `cluster status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Read the node's local metadata, which may be out of date. Works without a Raft majority.
    #[arg(long)]
    stale: bool,
    /// Also list every partition.
    #[arg(long)]
    partitions: bool,
}

/// Fetches and formats the status.
pub(crate) async fn run(session: &Session, args: &StatusArgs) -> Result<Answer, Failure> {
    let request = StatusRequest { stale: args.stale, copying: args.partitions };
    let mut reply = session.ask_status(request).await?;
    // Only the primaries know whether a pending full sync lacks memory, so ask for their progress.
    if reply.copies_due > 0 && !args.partitions && !args.stale {
        reply = session.ask_status(StatusRequest { copying: true, ..request }).await?;
    }
    let metrics = if args.stale { BTreeMap::new() } else { metrics(session).await };
    let memory = memory(&reply, &metrics);
    let on_grpc = nodes_on_grpc(&metrics);
    let mut answer = Answer::new(text(&reply, memory, &on_grpc, args.partitions), json(&reply));
    if !on_grpc.is_empty() {
        answer.json["replicating_over_grpc"] = json!(on_grpc);
    }
    if let Some(Memory { keys, used_bytes, copies_bytes }) = memory {
        answer.json["memory"] = json!({"keys": keys, "used_bytes": used_bytes, "copies_bytes": copies_bytes});
    }
    Ok(answer)
}

/// The total keys and memory of the nodes that are up.
#[derive(Clone, Copy)]
struct Memory {
    keys: u64,
    used_bytes: u64,
    copies_bytes: u64,
}

/// Returns the metrics of each node, or none if they do not arrive in time. The status must not wait for a slow or older node.
async fn metrics(session: &Session) -> BTreeMap<u64, Metrics> {
    let asked =
        tokio::time::timeout(Duration::from_millis(300), Metrics::of_cluster(session.channel.clone()));
    asked.await.ok().and_then(Result::ok).unwrap_or_default()
}

/// Returns the nodes that reach a replica only through gRPC.
fn nodes_on_grpc(nodes: &BTreeMap<u64, Metrics>) -> Vec<u64> {
    let uses_grpc =
        |metrics: &Metrics| metrics.sum("predis_replication_grpc_links").is_some_and(|links| links > 0.0);
    nodes.iter().filter(|(_, metrics)| uses_grpc(metrics)).map(|(id, _)| *id).collect()
}

/// Returns `None` unless every node that is up has reported.
fn memory(reply: &StatusReply, nodes: &BTreeMap<u64, Metrics>) -> Option<Memory> {
    let up = reply.up_nodes().count();
    let sum = |name| nodes.values().filter_map(|node| node.sum(name)).sum::<f64>() as u64;
    (up > 0 && nodes.len() == up).then(|| Memory {
        keys: sum("predis_keys"),
        used_bytes: sum("predis_memory_used_bytes"),
        copies_bytes: sum("predis_replica_memory_used_bytes"),
    })
}

fn text(reply: &StatusReply, memory: Option<Memory>, on_grpc: &[u64], partitions: bool) -> String {
    let keys = memory.map_or_else(String::new, |Memory { keys, used_bytes, copies_bytes }| {
        format!(
            "keys        {keys} in {}, plus {} in replicas\n",
            HumanBytes(used_bytes),
            HumanBytes(copies_bytes)
        )
    });
    let mut out = format!(
        "cluster     {}\nslots       {} of 16384 served\npartitions  {} of {} served, replication factor {}, {} lost so far{}\n\
         {keys}leader      {} (term {}, applied {}, reported by node {})\nmetadata    version {}\n",
        reply.cluster,
        reply.slots_served,
        reply.partitions_served,
        reply.partition_count,
        reply.copies,
        reply.partitions_lost,
        on_their_way(reply),
        id(reply.leader),
        reply.term,
        reply.applied_index,
        reply.answered_by,
        reply.metadata_version,
    );
    let waits = reply.waits.iter().map(|wait| ("waiting", blocked::wait(reply, wait)));
    for (label, [what, remedy]) in waits.chain(blocked::moves(reply).map(|lines| ("blocked", lines))) {
        out += &format!("{label:12}{what}\n{:12}{remedy}\n", "");
    }
    out += &regions(reply);
    out += &round_trips(reply);
    for node in reply.nodes.iter().filter(|node| on_grpc.contains(&node.id)) {
        let Node { id, name, .. } = node;
        out += &format!(
            "links       node {id} {name} replicates over gRPC: to an older release, or through an HTTP proxy\n"
        );
    }
    out += &clocks(&reply.nodes);
    for tenant in &reply.tenants {
        let (name, placement) = (&tenant.name, &tenant.placement);
        out += &format!("tenant      {name} ({placement}, {}, {})\n", tenant.ack, tenant.policy);
    }
    out += &format!("\n{}", nodes::table(&reply.nodes));
    if partitions {
        out += &format!("\n\n{}", partitions::table(&reply.partitions));
    }
    out
}

/// Shows the regions, and those whose loss would stop the cluster. Empty for a cluster in one region.
fn regions(reply: &StatusReply) -> String {
    let regions = reply.regions();
    if regions.len() < 2 {
        return String::new();
    }
    let voters: usize = regions.iter().map(|region| region.voters).sum();
    let line = |region: &Region<'_>| {
        let loss = match region {
            Region { members_up: 0, .. } => "",
            Region { is_critical: true, .. } => "; its loss would stop the cluster",
            Region { is_home: true, .. } => "; its loss would stop writes until an operator acts",
            _ => "; its loss would leave a majority",
        };
        format!(
            "region      {}{}: {} of {} nodes up, {} of {voters} voters{loss}\n",
            region.name,
            if region.is_home { " (home)" } else { "" },
            region.members_up,
            region.members,
            region.voters,
        )
    };
    regions.iter().map(line).collect()
}

fn region_json(region: &Region<'_>) -> Value {
    json!({
        "name": region.name, "is_home": region.is_home, "members": region.members,
        "members_up": region.members_up, "voters": region.voters, "is_critical": region.is_critical,
    })
}

/// Shows the round-trip time that failure detection assumes, the longest one measured, and a fix if they disagree.
fn round_trips(reply: &StatusReply) -> String {
    let mut out = format!("round trip  {} ms configured", reply.round_trip_ms);
    if let Some(node) =
        reply.nodes.iter().filter(|node| node.furthest != 0).max_by_key(|node| node.furthest_us)
    {
        let ms = node.furthest_us as f64 / 1000.0;
        out += &format!(", {ms:.1} ms measured (node {} to {})", node.id, node.furthest);
    }
    if reply.advised_round_trip_ms > 0 {
        out += &format!(": predis ctl config set round-trip-ms {}", reply.advised_round_trip_ms);
    }
    let behind = |node: &&Node| node.judges_by_ms.is_some_and(|ms| ms < reply.round_trip_ms);
    let behind: Vec<String> = reply.nodes.iter().filter(behind).map(|node| node.name.clone()).collect();
    if !behind.is_empty() {
        out += &format!("\n            not yet applied on {}: restart them one at a time", behind.join(", "));
    }
    out + "\n"
}

/// Shows the largest clock offset that the leader knows of.
fn clocks(nodes: &[Node]) -> String {
    let known = nodes.iter().filter_map(|node| Some((node.clock_offset_ms?, node)));
    known.max_by_key(|(offset_ms, _)| offset_ms.abs()).map_or_else(String::new, |(offset_ms, node)| {
        format!("clocks      off by {} ms at most (node {} {})\n", offset_ms.abs(), node.id, node.name)
    })
}

/// Shows how many partitions still have to move or sync a replica. Empty if there are none or the node does not say.
fn on_their_way(reply: &StatusReply) -> String {
    match reply.partitions_in_place.map(|in_place| reply.partition_count - in_place) {
        None | Some(0) => String::new(),
        Some(count) => format!(", {count} not in place yet"),
    }
}

/// Returns the status as JSON, with the API's field names. An unknown leader or primary is null.
fn json(reply: &StatusReply) -> Value {
    json!({
        "cluster": reply.cluster, "created_at_ms": reply.created_at_ms, "answered_by": reply.answered_by,
        "leader": known(reply.leader), "term": reply.term, "applied_index": reply.applied_index,
        "copies": reply.copies, "partition_count": reply.partition_count,
        "partitions_served": reply.partitions_served, "slots_served": reply.slots_served,
        "partitions_lost": reply.partitions_lost, "metadata_version": reply.metadata_version,
        "round_trip_ms": reply.round_trip_ms, "advised_round_trip_ms": known(reply.advised_round_trip_ms.into()),
        "partitions_in_place": reply.partitions_in_place, "copies_due": reply.copies_due,
        "waits": reply.waits.iter().map(blocked::wait_json).collect::<Vec<_>>(),
        "regions": reply.regions().iter().map(region_json).collect::<Vec<_>>(),
        "nodes": reply.nodes.iter().map(nodes::json).collect::<Vec<_>>(),
        "partitions": reply.partitions.iter().map(partitions::json).collect::<Vec<_>>(),
        "tenants": reply.tenants.iter().map(tenants::json).collect::<Vec<_>>(),
    })
}
