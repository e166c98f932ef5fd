//! One node with a full log disk does not stop the writes of a replicated cluster, and takes part again once it has space.

use super::definition::Invariant;
use crate::{
    oracle::Entry,
    world::{Host, World},
};
use predis_types::{PartitionCount, PartitionId, key_slot};
use std::{collections::BTreeMap, time::Duration};

/// How long a partition may go without an acknowledged write.
const LIMIT: Duration = Duration::from_secs(5);

/// Checks that partitions move away from a full disk, and back.
#[derive(Default)]
pub struct BadDiskStepsAside {
    partitions: Option<PartitionCount>,
    /// Since when exactly one disk has been full, while all nodes have had leases.
    full_since: Option<Duration>,
    last_writes: BTreeMap<PartitionId, Duration>,
}

impl Invariant for BadDiskStepsAside {
    fn name(&self) -> &'static str {
        "bad-disk-steps-aside"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let hosts = || world.hosts().values();
        let full: Vec<&Host> = hosts().filter(|host| host.log_disk().is_full()).collect();
        if full.len() != 1 || world.layout().copies == Some(1) || !hosts().all(Host::has_lease) {
            self.full_since = None;
            return Ok(());
        }
        let since = *self.full_since.get_or_insert(world.elapsed());
        self.partitions = full[0].engine().map(|engine| engine.partitions.count());
        for id in self.partitions.iter().flat_map(|count| count.iter()) {
            let last = self.last_writes.get(&id).map_or(since, |last| since.max(*last));
            if world.elapsed() > last + LIMIT {
                let partition =
                    world.latest_metadata().and_then(|latest| latest.state.partition(id).cloned());
                return Err(format!(
                    "partition {id} has acknowledged no write since {last:?}, although only node {} has a full \
                     disk: {partition:?}",
                    full[0].node()
                ));
            }
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        if let Some(((key, _), partitions)) = entry.what.acknowledged_write().zip(self.partitions) {
            self.last_writes.insert(partitions.partition_of(key_slot(key.as_bytes())), entry.at);
        }
        Ok(())
    }

    fn settled(&self, world: &World) -> Result<(), String> {
        let is_idle = |host: &&Host| host.engine().is_none_or(|engine| engine.partitions.served().is_empty());
        match world.hosts().values().filter(|_| world.has_fired(&["log-full"])).find(is_idle) {
            Some(host) => {
                Err(format!("node {} has free space, but is the primary of no partition", host.node()))
            }
            None => Ok(()),
        }
    }
}
