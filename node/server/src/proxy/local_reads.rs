//! Serves the reads of proxy clients from replicas in this node's region, after READONLY or under `proxy-replica-reads`.
//!
//! ```text
//! a read --> this node's replica --> the other replicas in this region --> the primary
//! ```
//! The node that has a replica decides whether it is complete and within `max-staleness-ms`. No rejection is remembered, so reads
//! return to a replica as soon as it has caught up.

use super::Upstream;
use crate::{
    clients::session::ListenerKind, cluster::topology::is_same_region, connection::Connection,
    context::NodeContext,
};
use bytes::Bytes;
use predis_client::RoutedCommand;
use predis_engine::{Caller, OwnedCommand};
use predis_leader::regions;
use predis_resp::{CommandSpec, Flag, Reply};
use predis_router::Topology;
use predis_settings::PROXY_REPLICA_READS;
use predis_types::{NodeId, PartitionId};
use std::sync::atomic::Ordering::Relaxed;

impl Connection {
    /// Returns true if replicas may serve the connection's reads at present.
    #[inline]
    pub(crate) fn reads_from_replicas(&self) -> bool {
        let is_proxy = self.session.listener == ListenerKind::Proxy;
        let by_default = || is_proxy && self.server.proxy.reads_from_replicas.load(Relaxed);
        // Only primaries send invalidations. And WATCH would miss a change that precedes it, but that the replica still lacks.
        self.session.readonly().unwrap_or_else(by_default)
            && self.session.tracking_id().is_none()
            && !(is_proxy && self.transaction.is_watching())
    }
}

/// Returns true if `proxy-replica-reads` applies to this node.
pub(super) fn is_default(context: &NodeContext) -> bool {
    let state = context.meta.published().state;
    match PROXY_REPLICA_READS.value(&state) {
        "yes" => true,
        "remote" => regions::is_remote_node(&state, context.node()),
        _ => false,
    }
}

/// Returns true if a command is one that a replica may serve.
pub(crate) fn is_replica_read(spec: &CommandSpec) -> bool {
    spec.flags.contains(Flag::Readonly) && !spec.runs_script()
}

/// Returns true if a partition's primary is in this region, and so as near as a replica. Without a lease, the region may be cut off,
/// and then its primaries cannot serve.
pub(crate) fn is_primary_near(context: &NodeContext, topology: &Topology, partition: PartitionId) -> bool {
    context.lease.is_valid()
        && topology
            .primary(partition)
            .is_some_and(|primary| is_same_region(topology, context.node(), primary))
}

/// Returns true if a read should try this node's replica first. While a region rejoins, that replica may not be assigned.
pub(crate) fn reads_own_replica(context: &NodeContext, topology: &Topology, partition: PartitionId) -> bool {
    holds_replica(topology, partition, context.node())
        || !is_primary_near(context, topology, partition)
            && context.engine.executor.has_readable_replica(partition)
}

/// Returns true if `node` is an assigned replica of a partition, other than its primary.
fn holds_replica(topology: &Topology, partition: PartitionId, node: NodeId) -> bool {
    topology
        .owner(partition)
        .is_some_and(|owner| owner.replicas.contains(&node) || owner.others.contains(&node))
}

/// Returns the other nodes in the region of `me` that may have a partition's data, in the order in which to ask them.
///
/// While a region rejoins, the data can be on a node that still counts as down, or whose partition has been assigned to a
/// neighbour. Such nodes come last.
fn candidates(topology: &Topology, partition: PartitionId, me: NodeId) -> Vec<NodeId> {
    let is_assigned =
        |node: NodeId| topology.primary(partition) == Some(node) || holds_replica(topology, partition, node);
    let mut nodes: Vec<NodeId> =
        topology.nodes.keys().copied().filter(|node| is_same_region(topology, me, *node)).collect();
    if !nodes.iter().any(|node| is_assigned(*node)) {
        return Vec::new();
    }
    nodes.retain(|node| *node != me);
    nodes.sort_by_key(|node| (!is_assigned(*node), !topology.nodes[node].up));
    nodes
}

/// Reads from this region's replicas for one client.
pub(super) struct LocalReader<'a> {
    pub(super) context: &'a NodeContext,
    pub(super) upstream: &'a Upstream,
}

impl LocalReader<'_> {
    /// Sends the reads among some commands on one partition to the other replicas in this region. Returns `None` for each command
    /// that is left to the primary.
    pub(super) async fn read_from_peers(&self, commands: &[RoutedCommand<'_>]) -> Vec<Option<Reply>> {
        let context = self.context;
        let topology = context.topology.load_full();
        let partition = commands[0].partition;
        let mut replies = vec![None; commands.len()];
        if is_primary_near(context, &topology, partition) {
            return replies;
        }
        let mut unserved: Vec<usize> =
            (0..commands.len()).filter(|index| is_replica_read(commands[*index].spec)).collect();
        for node in candidates(&topology, partition, context.node()) {
            if unserved.is_empty() {
                break;
            }
            let reads: Vec<Vec<Bytes>> =
                unserved.iter().map(|index| to_owned(commands[*index].args)).collect();
            let served = self.upstream.read_from_replica(node, &reads).await;
            for (index, reply) in unserved.iter().zip(served) {
                replies[*index] = reply;
            }
            unserved.retain(|index| replies[*index].is_none());
        }
        replies
    }

    /// Executes a read on this node's replica, or on another in this region. Returns `None` if it is left to the primary.
    pub(super) async fn read_nearby(
        &self,
        caller: Caller,
        partition: PartitionId,
        command: &OwnedCommand,
    ) -> Option<Reply> {
        let context = self.context;
        if !is_primary_near(context, &context.topology.load(), partition)
            && let Some(reply) = context.engine.executor.read_from_replica(caller, partition, command)
        {
            return Some(reply);
        }
        let args = command.borrowed_args();
        self.read_from_peers(&[RoutedCommand { spec: command.spec, args: &args, partition }])
            .await
            .pop()
            .flatten()
    }
}

fn to_owned(args: &[&[u8]]) -> Vec<Bytes> {
    args.iter().copied().map(Bytes::copy_from_slice).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_router::{NodeInfo, Owner};
    use predis_types::{ClusterId, PartitionCount};

    #[test]
    fn assigned_replicas_that_are_up_are_asked_first_and_other_regions_never() {
        let mut topology = Topology::empty(ClusterId(1), PartitionCount::new(1).unwrap());
        for (id, region) in (1..).zip(["eu", "us", "us", "us", "us", "ap", "ap"]) {
            topology
                .nodes
                .insert(NodeId(id), NodeInfo { region: region.into(), up: id != 4, ..NodeInfo::default() });
        }
        topology.owners.push(Owner {
            primary: Some(NodeId(1)),
            others: vec![NodeId(4), NodeId(5)],
            ..Owner::default()
        });
        assert_eq!(candidates(&topology, PartitionId(0), NodeId(2)), [5, 4, 3].map(NodeId));
        assert!(candidates(&topology, PartitionId(0), NodeId(6)).is_empty(), "the region has no replica");
    }
}
