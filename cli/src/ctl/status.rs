//! `predis ctl cluster status`.

use super::{
    answer::Answer,
    nodes,
    partitions::{self, id, known},
    session::Session,
    tenants,
};
use crate::failure::Failure;
use clap::Args;
use predis_proto::admin::{Node, StatusReply, StatusRequest};
use serde_json::{Value, json};

/// What to show.
#[derive(Debug, Args)]
pub(super) struct StatusArgs {
    /// Take the node's own copy, even when no majority can be reached.
    #[arg(long)]
    stale: bool,
    /// Show every partition too.
    #[arg(long)]
    partitions: bool,
}

/// Asks.
pub(super) async fn run(session: &Session, args: &StatusArgs) -> Result<Answer, Failure> {
    let request = StatusRequest { stale: args.stale, copying: args.partitions };
    let reply = session.ask_status(request).await?;
    let mut answer = Answer::new(text(&reply, args.partitions), json(&reply));
    // The status does not wait for a node that is slow, or too old to say.
    let metrics = tokio::time::timeout(
        std::time::Duration::from_millis(300),
        predis_client::Metrics::of_cluster(session.channel.clone()),
    );
    let nodes = if args.stale { None } else { metrics.await.ok().and_then(Result::ok) };
    if let Some(nodes) =
        nodes.filter(|nodes| nodes.len() == reply.nodes.iter().filter(|node| node.status == "up").count())
    {
        let sum = |name| nodes.values().filter_map(|node| node.sum(name)).sum::<f64>() as u64;
        let [keys, bytes, copies] =
            ["predis_keys", "predis_memory_used_bytes", "predis_replica_memory_used_bytes"].map(sum);
        let line = format!(
            "\nkeys        {keys} in {}, and {} of copies\nleader ",
            indicatif::HumanBytes(bytes),
            indicatif::HumanBytes(copies)
        );
        answer.text = answer.text.replacen("\nleader ", &line, 1);
        answer.json["memory"] = json!({"keys": keys, "used_bytes": bytes, "copies_bytes": copies});
    }
    Ok(answer)
}

fn text(reply: &StatusReply, partitions: bool) -> String {
    let mut out = format!(
        "cluster     {}\nslots       {} of 16384 served\npartitions  {} of {} served, {} copies, {} lost so far{}\n\
         leader      {} (term {}, applied {}, as of node {})\nmetadata    version {}\n",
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
    out += &round_trips(reply);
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

/// By which round trip members judge, which one was measured, and what to do when they do not fit.
fn round_trips(reply: &StatusReply) -> String {
    let mut out = format!("round trip  judged by {} ms", reply.round_trip_ms);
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
        out += &format!("\n            not yet by {}: restart them one after the other", behind.join(", "));
    }
    out + "\n"
}

/// Whose clock is the furthest from the others', as far as the leader knows.
fn clocks(nodes: &[Node]) -> String {
    let known = nodes.iter().filter_map(|node| Some((node.clock_offset_ms?, node)));
    known.max_by_key(|(offset_ms, _)| offset_ms.abs()).map_or_else(String::new, |(offset_ms, node)| {
        format!("clocks      off by {} ms at most ({} {})\n", offset_ms.abs(), node.id, node.name)
    })
}

/// How many partitions are not where they should be, or lack a copy, if any do and the node can tell.
fn on_their_way(reply: &StatusReply) -> String {
    match reply.partitions_in_place.map(|in_place| reply.partition_count - in_place) {
        None | Some(0) => String::new(),
        Some(count) => format!(", {count} not in place yet"),
    }
}

/// The reply with its own field names; an unknown leader or primary is null.
fn json(reply: &StatusReply) -> Value {
    json!({
        "cluster": reply.cluster, "created_at_ms": reply.created_at_ms, "answered_by": reply.answered_by,
        "leader": known(reply.leader), "term": reply.term, "applied_index": reply.applied_index,
        "copies": reply.copies, "partition_count": reply.partition_count,
        "partitions_served": reply.partitions_served, "slots_served": reply.slots_served,
        "partitions_lost": reply.partitions_lost, "metadata_version": reply.metadata_version,
        "round_trip_ms": reply.round_trip_ms, "advised_round_trip_ms": known(reply.advised_round_trip_ms.into()),
        "partitions_in_place": reply.partitions_in_place, "copies_due": reply.copies_due,
        "nodes": reply.nodes.iter().map(nodes::json).collect::<Vec<_>>(),
        "partitions": reply.partitions.iter().map(partitions::json).collect::<Vec<_>>(),
        "tenants": reply.tenants.iter().map(tenants::json).collect::<Vec<_>>(),
    })
}
