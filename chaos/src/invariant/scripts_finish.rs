//! While no node fails, no script is applied in part, and scripts on different keys do not make each other start again.

use super::definition::Invariant;
use crate::{
    oracle::{Entry, Observed},
    world::World,
};

#[derive(Default)]
pub struct ScriptsFinish {
    /// Whether a node has begun to stop. Scripts that need it then start again after its partitions have moved.
    has_seen_stop: bool,
}

impl Invariant for ScriptsFinish {
    fn name(&self) -> &'static str {
        "scripts-finish"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        if !world.layout().has_counters || self.has_seen_stop {
            return Ok(());
        }
        for host in world.hosts().values() {
            self.has_seen_stop |= host.with(|node| node.status().is_retiring()).unwrap_or(false);
            let Some(running) = host.with(|node| node.status().running()).flatten() else { continue };
            if running.server.cross_slot_usage().iter().any(|row| row.usage.restarts > 0) {
                return Err(format!(
                    "a script on node {} started again, although it shares no key",
                    host.node()
                ));
            }
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::CountersRead { rounds, counts }
                if counts.iter().any(|count| *count != counts[0] || count % rounds != 0) =>
            {
                Err(format!(
                    "scripts that add {rounds} to each counter of client {} left {counts:?}",
                    entry.who
                ))
            }
            _ => Ok(()),
        }
    }
}
