//! Only an operator moves a primary out of the home region, or gives up the data of a remote replica.
//!
//! The check begins once the partitions have settled at home. An operator's decision suspends it until they have settled again.

use super::definition::Invariant;
use crate::{
    oracle::{Entry, Observed},
    world::{Host, World, region_of},
};
use predis_meta::ClusterState;
use predis_raft::Published;
use predis_types::{Epoch, PartitionId, probe::Event};
use std::collections::BTreeMap;

/// The settings that change when an operator moves the home, recovers a region or accepts a loss.
const DECISIONS: [&str; 3] = ["home-region", "recovery-decisions", "recoveries"];

/// Checks each new version of the cluster metadata against the previous one.
#[derive(Default)]
pub struct PrimariesStayHome {
    /// The log index of the most advanced metadata so far.
    index: u64,
    /// That metadata, unless the check is suspended.
    previous: Option<Published>,
    /// The restarts that must not be empty, each with a remote node that has data.
    not_empty: BTreeMap<(PartitionId, Epoch), u64>,
}

impl PrimariesStayHome {
    fn check(&mut self, world: &World, previous: &ClusterState, state: &ClusterState) -> Result<(), String> {
        let Some(home) = world.home(state) else { return Ok(()) };
        let versions = previous.partitions().iter().zip(state.partitions());
        for (id, (before, partition)) in (0..).map(PartitionId).zip(versions) {
            let region = partition.primary.and_then(|primary| region_of(state, primary.node));
            if let Some(region) = region.filter(|region| *region != home) {
                return Err(format!(
                    "partition {id} got a primary in {region} without an operator; the home is {home}"
                ));
            }
            if partition.lost > before.lost {
                let mut remote = world.hosts().values().filter(|host| world.region(host.node()) != home);
                if let Some(holder) = remote.find(|host| has_data(host, id, before.lost)) {
                    self.not_empty.insert((id, partition.epoch), holder.node());
                }
            }
        }
        Ok(())
    }
}

/// Returns true if a node has a complete replica with changes that were made after the partition's loss number `lost`.
fn has_data(host: &Host, id: PartitionId, lost: u64) -> bool {
    let Some(engine) = host.engine() else { return false };
    let retained = engine.replicas.retained().into_iter().filter(|(partition, _)| *partition == id);
    let mut replicas = retained.map(|(_, replica)| replica).chain(engine.replicas.describe_lagging(id));
    replicas.any(|replica| replica.lost == lost && replica.last.0 > 0)
}

impl Invariant for PrimariesStayHome {
    fn name(&self) -> &'static str {
        "primaries-stay-home"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        if world.layout().regions.is_empty() {
            return Ok(());
        }
        let Some(latest) = world.latest_metadata().filter(|latest| latest.index > self.index) else {
            return Ok(());
        };
        self.index = latest.index;
        let has_same_decisions = |previous: &Published| {
            DECISIONS
                .iter()
                .all(|name| previous.state.config().get(*name) == latest.state.config().get(*name))
        };
        match self.previous.take().filter(has_same_decisions) {
            Some(previous) => self.check(world, &previous.state, &latest.state)?,
            None if world.is_settled_at_home(&latest.state) => {}
            None => return Ok(()),
        }
        self.previous = Some(latest);
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        if let Observed::Probe(Event::Started { partition, epoch }) = entry.what
            && let Some(node) = self.not_empty.get(&(partition, epoch))
        {
            return Err(format!(
                "partition {partition} restarted empty without an operator, while node {node} had a replica"
            ));
        }
        Ok(())
    }
}
