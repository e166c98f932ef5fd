//! How far copies are, from the primaries that are making them.

use super::Shared;
use futures_util::future::join_all;
use predis_proto::{
    admin::{Copying, StatusReply},
    replica::{CopiesReply, CopiesRequest, replica_client::ReplicaClient},
};
use predis_types::NodeId;
use std::time::Duration;

/// How long a primary is waited for, besides round trips: one that does not say says nothing.
const LIMIT: Duration = Duration::from_millis(500);

/// Adds to an answer which copies are being made, as far as primaries say.
pub(super) async fn add(shared: &Shared, reply: &mut StatusReply) {
    let limit = LIMIT + 4 * Duration::from_millis(shared.round_trip_ms.into());
    let primaries = reply.nodes.iter().filter(|node| node.primaries > 0);
    let asked = primaries.map(|node| {
        let request = CopiesRequest { cluster: reply.cluster.clone() };
        async move {
            let addr = shared.meta.address(NodeId(node.id))?;
            let ask = |channel| async move { ReplicaClient::new(channel).copies(request).await };
            shared.meta.channels().call(&addr, limit, ask).await.ok()
        }
    });
    let answers: Vec<Option<CopiesReply>> = join_all(asked).await;
    for copying in answers.into_iter().flatten().flat_map(|answer| answer.copies) {
        if let Some(partition) = reply.partitions.get_mut(copying.partition as usize) {
            partition.copying.push(Copying {
                node_id: copying.node_id,
                share: copying.share,
                no_room: copying.no_room,
            });
        }
    }
}
