//! Detects another process that runs as this node, which happens if a data directory was copied.
//!
//! Two processes with one node id would vote twice, and take partitions from each other. A file lock keeps them from sharing
//! a directory, and this check covers copies: it looks up the node's last address, and asks which node is listening there.
//! A node that has only moved or changed its addresses no longer replies at the old one. Unreachable addresses do not
//! prevent the start.

use super::BootError;
use crate::identity::Identity;
use futures_util::{StreamExt, stream::FuturesUnordered};
use predis_io::Disk;
use predis_proto::node::IdentifyReply;
use predis_raft::{Channels, last_known_addresses};
use predis_types::{ClusterId, NodeId};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The timeout for each reply, on a local network.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// Fails if the data directory's node is already running at an address other than `grpc_addr`, which is this process's own.
pub(super) async fn ensure_no_duplicate(
    identity: &Identity,
    grpc_addr: &str,
    disk: &Arc<dyn Disk>,
    channels: &Channels,
) -> Result<(), BootError> {
    if identity.boots == 0 {
        return Ok(());
    }
    let round_trip = Duration::from_millis(identity.round_trip_ms.into());
    // Disk errors are ignored here, because Raft reports them when it starts.
    let mut members: BTreeMap<u64, String> = identity.peers.clone();
    members.extend(last_known_addresses(disk).unwrap_or_default());
    let Identity { cluster, node, .. } = *identity;
    // This process does not serve gRPC yet, so it needs no name by which to recognize its own reply.
    let me = LocalProcess { cluster, node, grpc_addr, process: "" };
    match find_duplicate(channels, members, me, round_trip).await {
        Some(addr) => Err(BootError::RunsElsewhere { node, cluster, addr }),
        None => Ok(()),
    }
}

/// The process that checks for a duplicate of itself.
#[derive(Clone, Copy)]
pub(crate) struct LocalProcess<'a> {
    /// The node's cluster.
    pub(crate) cluster: ClusterId,
    /// The node's id.
    pub(crate) node: NodeId,
    /// This process's own gRPC address, which the search for a duplicate skips.
    pub(crate) grpc_addr: &'a str,
    /// This process's unique name. It keeps the process from taking itself for a duplicate if it has a second address.
    pub(crate) process: &'a str,
}

/// Returns the address of another process that runs as this node, if it finds one. It tries the node's address in `members`,
/// and the first address that one of the other members reports for the node.
pub(crate) async fn find_duplicate(
    channels: &Channels,
    mut members: BTreeMap<u64, String>,
    me: LocalProcess<'_>,
    round_trip: Duration,
) -> Option<String> {
    let mut candidates: BTreeSet<String> = members.remove(&me.node.0).into_iter().collect();
    let query = |addr: String| async move { identify(channels, &addr, me.node, round_trip).await };
    let mut queries: FuturesUnordered<_> = members.into_values().map(query).collect();
    while let Some(reply) = queries.next().await {
        let known = reply.filter(|reply| reply.cluster == me.cluster.to_string());
        if let Some(IdentifyReply { grpc_addr, .. }) = known.filter(|reply| !reply.grpc_addr.is_empty()) {
            candidates.insert(grpc_addr);
            break;
        }
    }
    drop(queries);
    for addr in candidates.into_iter().filter(|addr| addr != me.grpc_addr) {
        let is_duplicate = |reply: &IdentifyReply| {
            reply.node_id == me.node.0
                && reply.cluster == me.cluster.to_string()
                && (reply.process.is_empty() || reply.process != me.process)
        };
        if identify(channels, &addr, me.node, round_trip).await.as_ref().is_some_and(is_duplicate) {
            return Some(addr);
        }
    }
    None
}

/// Asks the process at `addr` for its identity, and for the address that it has for `node`. Returns `None` if the call fails.
async fn identify(
    channels: &Channels,
    addr: &str,
    node: NodeId,
    round_trip: Duration,
) -> Option<IdentifyReply> {
    predis_grpc::identify(channels, addr, Some(node), REPLY_TIMEOUT + 4 * round_trip).await.ok()
}
