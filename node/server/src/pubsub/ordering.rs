//! Decides which node publishes a client's messages.
//!
//! Each node sends its messages in order, and PUBLISH does not wait for them to arrive. So the messages of two nodes can overtake
//! each other. Standalone mode stands for one Redis, and therefore has the primary publish all of them:
//!
//! ```text
//! PUBLISH on the primary    an operation on the keyspace's partition, which a switchover holds like any other
//! PUBLISH on a replica      forwarded like a command on keys, after this node's own messages and announcements have arrived
//! a switchover              is proposed after the old primary's messages have arrived
//! ```

use crate::{
    clients::session::{ListenerKind, Session},
    cluster::topology::is_same_region,
    context::NodeContext,
};
use predis_engine::publishes;
use predis_resp::CommandSpec;
use predis_types::PartitionId;
use std::sync::atomic::Ordering::Relaxed;

/// The first metadata version whose primaries publish the messages that a replica forwards.
const ORDERED_PUBLISH_VERSION: u32 = 9;

/// Returns the partition whose primary executes a command that publishes. Returns `None` for other commands, and if this node
/// publishes the message itself.
///
/// That includes the cases in which no primary of this region can serve, because Pub/Sub does not depend on the keys.
pub(crate) fn publishing_partition(
    context: &NodeContext,
    session: &Session,
    spec: &CommandSpec,
) -> Option<PartitionId> {
    if !publishes(spec.id) || !context.is_standalone() {
        return None;
    }
    let partition = session.colocated_partition()?;
    let topology = context.topology.load();
    let is_ordered = topology.nodes.len() > 1
        && (session.listener == ListenerKind::Proxy || session.is_from_proxy.load(Relaxed))
        && context.engine.executor.metadata_version() >= ORDERED_PUBLISH_VERSION
        && is_same_region(&topology, context.node(), topology.primary(partition)?)
        && !context.lease.is_lost();
    is_ordered.then_some(partition)
}
