//! Records which incarnations ended with exactly the replicas that a cleanly closed log has.
//!
//! The next start opens a new segment, so after a crash the log alone cannot tell whether writes are missing. None are if the
//! partition has not had a primary since, which the leader sees from these incarnations. The record is only an aid: without it,
//! the partition restarts from the same data, but counts as lost.

use crate::NodeStorage;
use predis_io::Directory;
use predis_log::{Manifest, Stamp};
use predis_types::{Epoch, Incarnation, PartitionId, Sequence};
use serde::{Deserialize, Serialize};
use std::io;

/// The name of the file in the data directory.
pub(super) const FILE: &str = "append-log-closed";

#[derive(Serialize, Deserialize)]
struct Closing {
    stamp: Stamp,
    replicas: Vec<ClosedReplica>,
}

#[derive(Serialize, Deserialize)]
struct ClosedReplica {
    partition: PartitionId,
    rank: (u64, Epoch, Sequence),
    incarnations: Vec<Incarnation>,
}

/// Records the retained replicas that are in the log with the given stamp, which has just been closed.
pub(super) async fn record(
    data_directory: &dyn Directory,
    serving: &NodeStorage,
    stamp: Stamp,
) -> io::Result<()> {
    let replicas = &serving.engine.replicas;
    let in_log = replicas.retained().into_iter().filter(|(id, _)| replicas.is_retained_in_log(*id));
    let replicas = in_log
        .map(|(partition, saved)| ClosedReplica {
            partition,
            rank: saved.rank(),
            incarnations: saved.incarnations,
        })
        .collect();
    data_directory.replace(FILE, serde_json::to_vec(&Closing { stamp, replicas })?).await
}

/// Applies the record to the replicas that have just been loaded from the log that `manifest` describes.
pub(super) async fn restore(data_directory: &dyn Directory, serving: &NodeStorage, manifest: &Manifest) {
    let content = data_directory.read_all(FILE).await.ok().flatten();
    let closing = content.and_then(|content| serde_json::from_slice::<Closing>(&content).ok());
    let Some(closing) = closing.filter(|closing| manifest.has_reached(closing.stamp)) else { return };
    for ClosedReplica { partition, rank, incarnations } in closing.replicas {
        serving.engine.replicas.set_log_incarnations(partition, rank, incarnations);
    }
}
