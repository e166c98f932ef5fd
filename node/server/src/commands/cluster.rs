//! The CLUSTER subcommands, READONLY, READWRITE and ASKING. The text of CLUSTER NODES is built in [`cluster_nodes`].
//!
//! Replies describe the topology that was last applied on this node, which is also the one that routes requests.

use super::keyspace::AllKeys;
use super::{Request, cluster_nodes, verbatim};
use crate::clients::session::ListenerKind;
use crate::error::Error;
use bytes::Bytes;
use predis_engine::{KeyspaceCommand, KeyspaceReply};
use predis_resp::{CommandId, Reply, parse_integer};
use predis_router::{NodeInfo, ShardRanges, SlotRange, Topology};
use predis_types::{NodeId, SLOTS, Slot, key_slot};
use std::collections::BTreeSet;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// Executes the commands of this module that do not read keys.
pub(super) fn run(request: &Request<'_>) -> Result<Reply, Error> {
    if matches!(request.spec.id, CommandId::Readonly | CommandId::Readwrite) {
        request.session.set_readonly(request.spec.id == CommandId::Readonly);
        return Ok(Reply::ok());
    }
    require_cluster_listener(request)?;
    let topology = tenant_topology(request);
    match request.spec.id {
        CommandId::ClusterInfo => Ok(verbatim(info(request, &topology))),
        CommandId::ClusterMyid => Ok(Reply::bulk(request.server.context.node().to_cluster_hex())),
        CommandId::ClusterSlots => Ok(slots(&topology)),
        CommandId::ClusterShards => Ok(shards(&topology)),
        CommandId::ClusterNodes => Ok(verbatim(cluster_nodes::format_nodes(
            &topology,
            request.server.context.node(),
            config_epoch(request),
        ))),
        CommandId::ClusterKeyslot => Ok(Reply::Integer(key_slot(&request.args[2]).number().into())),
        // Slots are never migrated key by key, so ASKING has nothing to allow.
        CommandId::Asking => Ok(Reply::ok()),
        _ => Err(Error::Unsupported(request.spec.name)),
    }
}

/// Rejects cluster commands on the proxy listener, which presents itself as a standalone Redis.
fn require_cluster_listener(request: &Request<'_>) -> Result<(), Error> {
    if request.session.listener == ListenerKind::Proxy { Err(Error::ClusterDisabled) } else { Ok(()) }
}

/// Returns the topology as the client's tenant sees it. For a colocated tenant, one node serves every slot.
fn tenant_topology(request: &Request<'_>) -> Arc<Topology> {
    let topology = request.server.context.topology.load_full();
    let colocated = request.session.colocated_partition();
    colocated.map_or(topology.clone(), |colocated| Arc::new(topology.seen_from(colocated)))
}

/// Returns true if every slot is served, as far as this node can tell. The node checks its own lease, but of other
/// nodes it only knows whether they have been declared down.
pub(super) fn is_healthy(request: &Request<'_>, topology: &Topology) -> bool {
    let context = &request.server.context;
    let is_primary = topology.owners.iter().any(|owner| owner.primary == Some(context.node()));
    slots_ok(topology) == SLOTS && (!context.lease.is_lost() || !is_primary)
}

/// Returns the number of slots whose primary has not been declared down.
fn slots_ok(topology: &Topology) -> u16 {
    let up = |range: &&SlotRange| topology.node(range.primary).is_some_and(|info| info.up);
    topology.slot_ranges().iter().filter(up).map(|range| range.end - range.start + 1).sum()
}

/// Returns the number of nodes that are the primary of at least one partition.
pub(super) fn primary_count(topology: &Topology) -> usize {
    topology.primary_ranges().values().filter(|ranges| !ranges.is_empty()).count()
}

/// Returns this node's config epoch, which changes whenever the node gains slots. Clients that scan one node after
/// another rely on it to notice that slots have moved.
fn config_epoch(request: &Request<'_>) -> u64 {
    request.server.context.config_epoch.load(Relaxed)
}

/// Returns the text of CLUSTER INFO.
fn info(request: &Request<'_>, topology: &Topology) -> String {
    let assigned = topology.served_slots();
    let ok = slots_ok(topology);
    let fields = [
        ("cluster_state", if is_healthy(request, topology) { "ok" } else { "fail" }.to_owned()),
        ("cluster_slots_assigned", assigned.to_string()),
        ("cluster_slots_ok", ok.to_string()),
        ("cluster_slots_pfail", "0".to_owned()),
        ("cluster_slots_fail", (assigned - ok).to_string()),
        ("cluster_known_nodes", topology.nodes.len().to_string()),
        ("cluster_size", primary_count(topology).to_string()),
        ("cluster_current_epoch", topology.epochs().to_string()),
        ("cluster_my_epoch", config_epoch(request).to_string()),
    ];
    fields.iter().map(|(name, value)| format!("{name}:{value}\r\n")).collect()
}

/// Returns the topology with all replicas removed. Cluster clients expect a node to be either a primary or a replica,
/// whereas a Predis node is the primary of some partitions and a replica of others.
fn without_replicas(topology: &Topology) -> Topology {
    let mut topology = topology.clone();
    topology.owners.iter_mut().for_each(|owner| owner.replicas.clear());
    topology
}

/// Returns the reply to CLUSTER SLOTS.
fn slots(topology: &Topology) -> Reply {
    let topology = without_replicas(topology);
    let node = |id: NodeId| {
        let info = topology.node(id)?;
        Some(Reply::Array(vec![
            Reply::bulk(info.resp.host.clone()),
            Reply::Integer(info.resp.port.into()),
            Reply::bulk(id.to_cluster_hex()),
            Reply::Array(Vec::new()),
        ]))
    };
    let range = |range: SlotRange| {
        let mut parts = vec![Reply::Integer(range.start.into()), Reply::Integer(range.end.into())];
        parts.extend(node(range.primary));
        Reply::Array(parts)
    };
    Reply::Array(topology.slot_ranges().into_iter().map(range).collect())
}

/// Returns the reply to CLUSTER SHARDS. As in Redis, a node that serves no slots is listed as a shard without slots.
fn shards(topology: &Topology) -> Reply {
    let topology = without_replicas(topology);
    let mut shards = topology.shards();
    let primaries: BTreeSet<NodeId> = shards.iter().map(|shard| shard.primary).collect();
    let without_slots = topology.nodes.keys().filter(|node| !primaries.contains(*node));
    shards.extend(without_slots.map(|node| ShardRanges {
        primary: *node,
        replicas: Vec::new(),
        ranges: Vec::new(),
    }));
    let shard = |shard: ShardRanges| {
        let bounds = shard.ranges.iter().flat_map(|(start, end)| [*start, *end]);
        let primary = topology.node(shard.primary).map(|info| shard_node(shard.primary, info));
        Reply::Map(vec![
            (Reply::text("slots"), Reply::Array(bounds.map(|slot| Reply::Integer(slot.into())).collect())),
            (Reply::text("nodes"), Reply::Array(primary.into_iter().collect())),
        ])
    };
    Reply::Array(shards.into_iter().map(shard).collect())
}

/// Describes one node in the reply to CLUSTER SHARDS.
fn shard_node(id: NodeId, info: &NodeInfo) -> Reply {
    Reply::Map(vec![
        (Reply::text("id"), Reply::bulk(id.to_cluster_hex())),
        (Reply::text("port"), Reply::Integer(info.resp.port.into())),
        (Reply::text("ip"), Reply::bulk(info.resp.host.clone())),
        (Reply::text("endpoint"), Reply::bulk(info.resp.host.clone())),
        (Reply::text("role"), Reply::text("master")),
        // Only primaries are listed, so there is no replication lag to show.
        (Reply::text("replication-offset"), Reply::Integer(0)),
        (Reply::text("health"), Reply::text(if info.up { "online" } else { "failed" })),
    ])
}

/// Executes `CLUSTER COUNTKEYSINSLOT slot` or `CLUSTER GETKEYSINSLOT slot count`. A slot that another node serves is
/// reported as empty.
pub(super) async fn run_in_slot(request: &Request<'_>) -> Result<Reply, Error> {
    require_cluster_listener(request)?;
    let is_count = request.spec.id == CommandId::ClusterCountkeysinslot;
    let number = parse_integer(&request.args[2]).ok_or(Error::NotAnInteger)?;
    let slot = u16::try_from(number).ok().and_then(Slot::new);
    let colocated = request.session.colocated_partition();
    let partitions = request.server.context.engine.partitions.count();
    let partition = |slot| colocated.unwrap_or_else(|| partitions.partition_of(slot));
    if is_count {
        let slot = slot.ok_or(Error::InvalidSlot)?;
        let reply =
            AllKeys::new(request).execute(partition(slot), &KeyspaceCommand::CountKeysInSlot(slot)).await?;
        let Some(KeyspaceReply::Count(count)) = reply else { return Ok(Reply::Integer(0)) };
        return Ok(Reply::Integer(count as i64));
    }
    let limit = parse_integer(&request.args[3]).ok_or(Error::NotAnInteger)?;
    let (Some(slot), Ok(limit)) = (slot, usize::try_from(limit)) else {
        return Err(Error::InvalidSlotOrCount);
    };
    let reply =
        AllKeys::new(request).execute(partition(slot), &KeyspaceCommand::KeysInSlot { slot, limit }).await?;
    let keys: Vec<Bytes> = if let Some(KeyspaceReply::Keys(keys)) = reply { keys } else { Vec::new() };
    Ok(Reply::Array(keys.into_iter().map(Reply::Bulk).collect()))
}
