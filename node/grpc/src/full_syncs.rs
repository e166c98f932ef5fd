//! Collects the progress of full syncs from the primaries that send them.

use super::Shared;
use futures_util::future::join_all;
use predis_proto::{
    admin::{Copying, StatusReply},
    replica::{CopiesReply, CopiesRequest, replica_client::ReplicaClient},
};
use predis_types::NodeId;
use std::time::Duration;

/// How long to wait for a primary's reply, in addition to the network round trips.
const BASE_TIMEOUT: Duration = Duration::from_millis(500);

/// Adds the running full syncs to a status reply. Primaries that do not reply in time are skipped.
pub(super) async fn add_progress(shared: &Shared, reply: &mut StatusReply) {
    let timeout = BASE_TIMEOUT + 4 * Duration::from_millis(shared.round_trip_ms.into());
    let primaries = reply.nodes.iter().filter(|node| node.primaries > 0);
    let calls = primaries.map(|node| {
        let request = CopiesRequest { cluster: reply.cluster.clone() };
        async move {
            let addr = shared.meta.address(NodeId(node.id))?;
            let call = |channel| async move { ReplicaClient::new(channel).copies(request).await };
            shared.meta.channels().call(&addr, timeout, call).await.ok()
        }
    });
    let reports: Vec<Option<CopiesReply>> = join_all(calls).await;
    for sync in reports.into_iter().flatten().flat_map(|report| report.copies) {
        if let Some(partition) = reply.partitions.get_mut(sync.partition as usize) {
            partition.copying.push(Copying {
                node_id: sync.node_id,
                share: sync.share,
                no_room: sync.no_room,
            });
        }
    }
}
