//! Replaces the keys with the snapshot of a Redis, so that no node serves or saves a part of it.
//!
//! ```text
//! record the load in the metadata -> delete the keys -> load -> wait for the log and the in-sync replicas -> remove the record
//! ```
//! Replicas receive the keys piece by piece, and one of them may take over at any moment. The record outlasts that, and a crash of
//! all nodes.

use super::follower::ACTOR;
use predis_cluster::NodeState;
use predis_persistence::following;
use predis_persistence::saving::{
    Import,
    rdb::{self, RdbPath},
};
use predis_server::{Server, standalone::Standalone};
use predis_shard::{ExpiredKeys, RdbContents};
use predis_types::{Epoch, PartitionId};
use std::time::Duration;
use tokio::time::sleep;

/// How often the replicas' progress is checked after a load.
const REPLICATION_POLL: Duration = Duration::from_millis(5);

/// The pause before a failed change of the metadata is proposed again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

const NOT_PRIMARY: &str = "this node is no longer the primary";

/// Replaces the keys with those of `file`, or deletes them. This node must be the partition's primary in that epoch. If the file
/// cannot be loaded, the server is left empty, as a Redis would be.
pub(super) async fn replace_keys(
    node: &NodeState,
    server: &Server,
    standalone: &Standalone,
    (partition, epoch): (PartitionId, Epoch),
    file: Option<&RdbPath>,
) -> Result<RdbContents, String> {
    rdb::begin_import(&node.storage).await?;
    standalone.saving.set_importing(Import::Resync, true);
    let result = async {
        if let Some(action) = following::action_to_begin_load(&node.meta.published().state, epoch) {
            let committed = node.propose(ACTOR, action).await.map_err(|error| error.to_string())?;
            server.wait_until_applied(committed.index).await;
        }
        let loaded = server.import_rdb(file, ExpiredKeys::Keep).await;
        if let Err(reason) = &loaded {
            server.import_rdb(None, ExpiredKeys::Keep).await.map_err(|_| reason.clone())?;
        }
        rdb::end_import(&node.storage).await?;
        finish(node, server, partition, epoch).await?;
        loaded
    };
    let result = result.await;
    standalone.saving.set_importing(Import::Resync, false);
    result
}

/// Removes the record of the load, once every replica that could take over has all keys.
async fn finish(
    node: &NodeState,
    server: &Server,
    partition: PartitionId,
    epoch: Epoch,
) -> Result<(), String> {
    let replication = &node.engine.replication;
    let last = replication.last_change(partition).ok_or(NOT_PRIMARY)?.sequence;
    loop {
        // The metadata is read first, so that the change cannot remove the record of a later primary.
        let Some(action) = following::action_to_end_load(&node.meta.published().state) else { return Ok(()) };
        if !replication.is_committed(partition, epoch, last).ok_or(NOT_PRIMARY)? {
            replication.request_flush();
            sleep(REPLICATION_POLL).await;
        } else if let Ok(committed) = node.propose(ACTOR, action).await {
            server.wait_until_applied(committed.index).await;
            return Ok(());
        } else {
            sleep(RETRY_DELAY).await;
        }
    }
}
