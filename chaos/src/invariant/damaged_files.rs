//! Damaged saved keys stay on the disk, under any name, unless the cluster has recovered all of their partitions from other
//! nodes. An operator may still be able to repair them.

use super::definition::Invariant;
use crate::world::World;
use std::time::Duration;

/// How often the disks are inspected.
const INTERVAL: Duration = Duration::from_millis(100);

/// Checks that the only copy of a partition is never deleted or overwritten.
#[derive(Default)]
pub struct DamagedFilesKept {
    next_check: Duration,
}

impl Invariant for DamagedFilesKept {
    fn name(&self) -> &'static str {
        "damaged-files-kept"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        if world.elapsed() < self.next_check {
            return Ok(());
        }
        self.next_check = world.elapsed() + INTERVAL;
        for host in world.hosts().values() {
            let Some(save) = host.damaged_save() else { continue };
            let Some(latest) = world.latest_metadata() else { continue };
            let lost = save
                .partitions
                .iter()
                .find(|id| latest.state.partition(**id).is_some_and(|partition| partition.lost > 0));
            let on_disk = host.disk().files();
            let erased =
                save.files.iter().find(|(_, content)| !on_disk.values().any(|other| other == *content));
            if let (Some(id), Some((name, _))) = (lost, erased) {
                return Err(format!(
                    "partition {id} was lost, and node {} has erased {name} of its damaged save",
                    host.node()
                ));
            }
        }
        Ok(())
    }
}
