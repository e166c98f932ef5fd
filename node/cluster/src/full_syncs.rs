//! Collects the progress of full syncs from the primaries that send them.

use futures_util::future::join_all;
use predis_io::Pending;
use predis_proto::replica::{CopiesRequest, Copying, replica_client::ReplicaClient};
use predis_raft::MetaRaft;
use predis_types::NodeId;
use std::{collections::BTreeSet, time::Duration};

/// How long to wait for a primary's reply, in addition to the network round trips.
const BASE_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the full syncs that are running or lack memory. Primaries that do not reply in time are skipped.
pub fn query(meta: &MetaRaft, round_trip: Duration) -> Pending<'_, Vec<Copying>> {
    Box::pin(async move {
        let state = meta.published().state;
        let cluster = state.cluster().map(|cluster| cluster.id.to_string()).unwrap_or_default();
        let primaries: BTreeSet<NodeId> =
            state.partitions().iter().filter_map(|partition| Some(partition.primary?.node)).collect();
        let calls = primaries.into_iter().map(|node| {
            let request = CopiesRequest { cluster: cluster.clone() };
            async move {
                let call = |channel| async move { ReplicaClient::new(channel).copies(request).await };
                meta.channels().call(&meta.address(node)?, BASE_TIMEOUT + 4 * round_trip, call).await.ok()
            }
        });
        join_all(calls).await.into_iter().flatten().flat_map(|reply| reply.copies).collect()
    })
}
