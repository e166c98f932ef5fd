//! A stall below `node-timeout` costs a delay and nothing else.

use super::definition::Invariant;
use crate::{
    oracle::{Entry, Observed},
    world::{Host, World},
};
use predis_meta::ClusterState;
use predis_types::NodeId;
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

/// How long after a pause a replica may still be out of its in-sync sets.
const CATCH_UP: Duration = Duration::from_secs(3);

/// Returns the metadata once the first stall has begun. Before that, partitions are still moving to their places.
fn state_in_stall(world: &World) -> Option<Arc<ClusterState>> {
    let has_begun = world.layout().is_only_stalled && world.has_fired(&["pause", "bandwidth"]);
    has_begun.then(|| world.latest_metadata()).flatten().map(|published| published.state)
}

/// No node is declared dead, and no partition changes its primary.
#[derive(Default)]
pub struct NoFailoverInStall {
    first: Option<Arc<ClusterState>>,
}

impl Invariant for NoFailoverInStall {
    fn name(&self) -> &'static str {
        "no-failover-in-stall"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let Some(state) = state_in_stall(world) else { return Ok(()) };
        if let Some(member) = state.nodes().values().find(|member| !member.is_up()) {
            return Err(format!("{} was declared dead", member.name));
        }
        let first = self.first.get_or_insert_with(|| state.clone());
        let moved = first
            .partitions()
            .iter()
            .zip(state.partitions())
            .position(|(first, now)| first.epoch != now.epoch);
        moved.map_or(Ok(()), |id| Err(format!("partition {id} has changed its primary")))
    }
}

/// No client gets an error or loses its connection.
#[derive(Default)]
pub struct NoErrorInStall {
    has_begun: bool,
}

impl Invariant for NoErrorInStall {
    fn name(&self) -> &'static str {
        "no-error-in-stall"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.has_begun = self.has_begun || state_in_stall(world).is_some();
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match &entry.what {
            Observed::ClientError(error) if self.has_begun => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

/// Only a replica that is paused leaves an in-sync set, and it returns without a full sync.
#[derive(Default)]
pub struct ReplicasStayInSync {
    last_paused: BTreeMap<NodeId, Duration>,
    first_full_syncs: Option<u64>,
}

impl Invariant for ReplicasStayInSync {
    fn name(&self) -> &'static str {
        "replicas-stay-in-sync"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let Some(state) = state_in_stall(world) else { return Ok(()) };
        let now = world.elapsed();
        let hosts = || world.hosts().values();
        self.last_paused
            .extend(hosts().filter(|host| host.is_paused()).filter_map(Host::id).map(|node| (node, now)));
        for (id, partition) in state.partitions().iter().enumerate() {
            let is_dropped = |node: &&NodeId| {
                partition.in_sync.iter().all(|replica| replica.node != **node)
                    && self.last_paused.get(node).is_none_or(|paused| now > *paused + CATCH_UP)
            };
            if let Some(node) = partition.replicas.iter().find(is_dropped) {
                return Err(format!("node {node} is healthy, but is not in sync for partition {id}"));
            }
        }
        let engines = hosts().filter_map(Host::engine);
        let full_syncs =
            engines.map(|engine| engine.replication.counts().received_full_syncs.load(Relaxed)).sum();
        if full_syncs > *self.first_full_syncs.get_or_insert(full_syncs) {
            return Err("a replica has needed a full sync".to_owned());
        }
        Ok(())
    }
}
