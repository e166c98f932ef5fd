//! Nothing is lost while a complete replica exists in memory or on disk.
//!
//! The invariant does not ask the nodes what they have, because a node that throws a replica away would say that it has none.
//! It follows who was in sync when a partition last had a primary, and what became of their processes. One that still runs must
//! have the replica in memory, and one that stopped cleanly must have saved it. A partition that has resumed from such a save
//! must never restart empty while that node is up.

use super::definition::Invariant;
use crate::{
    oracle::{Entry, Observed},
    world::{Fate, Host, World},
};
use predis_meta::{ClusterState, PartitionState};
use predis_types::{Epoch, Incarnation, PartitionId, Replica, probe::Event};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct NoNeedlessLoss {
    /// The log index of the most advanced state so far.
    index: u64,
    /// The current boot of each node.
    boots: BTreeMap<u64, u64>,
    /// The boot in which each incarnation of a node ran.
    incarnations: BTreeMap<(u64, Incarnation), u64>,
    partitions: BTreeMap<PartitionId, Tracked>,
    /// The restarts that must not be empty, each with a node that has a save.
    not_empty: BTreeMap<(PartitionId, Epoch), u64>,
}

/// What is known of one partition.
#[derive(Default)]
struct Tracked {
    version: u64,
    lost: u64,
    is_vacant: bool,
    /// Those that have had every committed write.
    holders: BTreeSet<Replica>,
    /// The nodes that have saved it since it was last lost.
    savers: BTreeSet<u64>,
}

impl NoNeedlessLoss {
    /// A holder's machine and the fate of its process, unless an operator has given it up.
    fn fate<'w>(&self, world: &'w World, state: &ClusterState, holder: &Replica) -> Option<(&'w Host, Fate)> {
        let member = state.node(holder.node).filter(|member| member.is_up() || !world.has_recovered())?;
        let host = world.hosts().get(&world.host_of(member.id)?).filter(|host| !host.is_given_up())?;
        Some((host, host.fate(*self.incarnations.get(&(host.node(), holder.incarnation))?)))
    }

    fn follow(
        &mut self,
        world: &World,
        state: &ClusterState,
        id: PartitionId,
        partition: &PartitionState,
    ) -> Result<(), String> {
        let mut tracked = self.partitions.remove(&id).unwrap_or_default();
        let fates = || tracked.holders.iter().filter_map(|holder| self.fate(world, state, holder));
        if partition.lost > tracked.lost {
            if let Some((host, fate)) = fates().find(|(_, fate)| *fate != Fate::Died) {
                let place = if fate == Fate::Running { "in memory" } else { "on disk" };
                return Err(format!(
                    "partition {id} was declared lost, while node {} must have it complete {place}",
                    host.node()
                ));
            }
            let saver =
                std::mem::take(&mut tracked.savers).into_iter().find(|node| world.hosts()[node].has_lease());
            self.not_empty
                .extend(saver.filter(|_| !world.has_recovered()).map(|node| ((id, partition.epoch), node)));
        } else if tracked.is_vacant && !partition.is_vacant() {
            let savers: Vec<u64> =
                fates().filter(|(_, fate)| *fate == Fate::Stopped).map(|(host, _)| host.node()).collect();
            tracked.savers.extend(savers);
        }
        if partition.primary.is_some() {
            tracked.holders.clone_from(&partition.in_sync);
        } else if partition.version > tracked.version + 1 {
            // States were skipped, in which a replica may have dropped out while there still was a primary.
            tracked.holders.retain(|holder| {
                partition.in_sync.contains(holder) || partition.last_holders.contains(holder)
            });
        }
        let (version, lost, is_vacant) = (partition.version, partition.lost, partition.is_vacant());
        self.partitions.insert(id, Tracked { version, lost, is_vacant, ..tracked });
        Ok(())
    }
}

impl Invariant for NoNeedlessLoss {
    fn name(&self) -> &'static str {
        "no-needless-loss"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let Some(latest) = world.latest_metadata().filter(|latest| latest.index > self.index) else {
            return Ok(());
        };
        self.index = latest.index;
        let mut partitions = (0..).map(PartitionId).zip(latest.state.partitions());
        partitions.try_for_each(|(id, partition)| self.follow(world, &latest.state, id, partition))
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match entry.what {
            Observed::Booted(boot) => drop(self.boots.insert(entry.who, boot)),
            Observed::Probe(Event::Leased { incarnation, .. }) => {
                self.incarnations
                    .extend(self.boots.get(&entry.who).map(|boot| ((entry.who, incarnation), *boot)));
            }
            Observed::Probe(Event::Started { partition, epoch }) => {
                if let Some(node) = self.not_empty.get(&(partition, epoch)) {
                    return Err(format!(
                        "partition {partition} restarted empty, while node {node} must have a save of it"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
