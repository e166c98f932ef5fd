//! A replica's log keeps its old data until a full sync is complete.
//!
//! If every node replicates every partition, each log must therefore have all partitions at all times. The invariant
//! recovers copies of the logs while the nodes run, so it does not depend on a crash at the right moment.

use super::definition::Invariant;
use crate::world::{Host, World};
use predis_io::Directory;
use predis_log::{Manifest, ReadError, Validator, recover};
use predis_replica::StreamConfig;
use predis_types::PartitionId;
use std::{sync::Arc, time::Duration};

/// How often the logs of nodes that are out of sync are recovered.
const INTERVAL: Duration = Duration::from_millis(50);

/// Checks what a node would recover if it crashed now.
#[derive(Default)]
pub struct LogKeepsReplicas {
    next_check: Duration,
}

fn recoverable_partitions(host: &Host) -> Result<Vec<PartitionId>, ReadError> {
    let directory: Arc<dyn Directory> = Arc::new(host.log_disk().copy());
    tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
        let manifest = Manifest::read(&*directory).await?.unwrap_or_default();
        let recovery =
            recover(&directory, manifest, StreamConfig::default(), 0, &mut Validator, |_, _| {}).await?;
        Ok(recovery.replicas.into_keys().collect())
    })
}

impl Invariant for LogKeepsReplicas {
    fn name(&self) -> &'static str {
        "log-keeps-replicas"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let layout = world.layout();
        let is_fully_replicated = layout.copies.map(usize::from) == Some(world.hosts().len());
        if !layout.log.is_on() || !is_fully_replicated || world.elapsed() < self.next_check {
            return Ok(());
        }
        self.next_check = world.elapsed() + INTERVAL;
        // The logs are complete before the first fault, and a drained node may drop its replicas.
        if !world.has_fired(&["restart"]) || world.has_fired(&["drain"]) {
            return Ok(());
        }
        let Some(latest) = world.latest_metadata() else { return Ok(()) };
        let partitions = latest.state.partitions();
        for host in world.hosts().values().filter(|host| host.has_lease()) {
            let id = host.id();
            if partitions
                .iter()
                .all(|partition| partition.in_sync.iter().any(|replica| Some(replica.node) == id))
            {
                continue;
            }
            let node = host.node();
            let found = recoverable_partitions(host).map_err(|error| format!("node {node}: {error}"))?;
            if found.len() < partitions.len() {
                return Err(format!("the log of node {node} had all partitions, and now has only {found:?}"));
            }
        }
        Ok(())
    }
}
