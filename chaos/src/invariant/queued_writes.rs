//! No write is acknowledged that only sits in the queue of an unwritable log.
//!
//! Under `everysec`, a reply normally precedes the write to the file, so a node cannot know at once that its disk is full.
//! The invariant therefore covers the writes that begin while a node has no free space, and either knows that or makes
//! writers wait for its log.

use super::definition::Invariant;
use crate::{oracle::Entry, world::World};
use predis_types::{PartitionCount, PartitionId, key_slot};
use std::{collections::BTreeMap, time::Duration};

/// Checks the writes that are acknowledged while a log cannot be written.
#[derive(Default)]
pub struct NoQueuedAck {
    partitions: Option<PartitionCount>,
    /// Since when each partition has been served by a node whose log is stuck.
    stuck_since: BTreeMap<PartitionId, Duration>,
}

impl Invariant for NoQueuedAck {
    fn name(&self) -> &'static str {
        "no-queued-ack"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let before = std::mem::take(&mut self.stuck_since);
        for host in world.hosts().values().filter(|host| host.log_disk().is_unwritable()) {
            let Some(engine) =
                host.engine().filter(|engine| engine.log.is_congested() || engine.log.is_failing())
            else {
                continue;
            };
            self.partitions = Some(engine.partitions.count());
            for (id, _) in engine.partitions.served() {
                self.stuck_since.insert(id, before.get(&id).copied().unwrap_or(world.elapsed()));
            }
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        let Some(((key, started), partitions)) = entry.what.acknowledged_write().zip(self.partitions) else {
            return Ok(());
        };
        match self.stuck_since.get(&partitions.partition_of(key_slot(key.as_bytes()))) {
            Some(since) if started > *since => Err(format!(
                "a write of {key} that began at {started:?} was acknowledged, although its primary's log has been \
                 unwritable since {since:?}"
            )),
            _ => Ok(()),
        }
    }
}
