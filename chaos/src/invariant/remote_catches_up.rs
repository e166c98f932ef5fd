//! The remote replicas of a drawn layout end up with every change.
//!
//! Where a large value on a slow link is the only fault, they also have a bounded lag, need no further full sync, and their
//! nodes keep their leases.

use super::definition::Invariant;
use crate::world::{Host, World, region_of};
use predis_types::{NodeId, PartitionId, Sequence};
use std::{collections::BTreeMap, sync::atomic::Ordering::Relaxed, time::Duration};

/// How long a change may take to arrive. This is over twice the time that the largest value needs on the slowest link.
const MAX_LAG: Duration = Duration::from_secs(15);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Compares the positions of remote replicas with those of their primaries.
#[derive(Default)]
pub struct RemoteCatchesUp {
    next_poll: Duration,
    /// The position that each replica must reach next, and when its primary was there.
    targets: BTreeMap<(PartitionId, NodeId), (Option<Sequence>, Duration)>,
    /// The number of full syncs that were complete or still due when the bandwidth was limited.
    allowed_full_syncs: Option<u64>,
}

/// An assigned replica outside the home region. A position is `None` while there is no complete replica.
#[derive(Debug)]
struct RemoteReplica {
    partition: PartitionId,
    node: NodeId,
    position: Option<Sequence>,
    primary_position: Option<Sequence>,
}

fn remote_replicas(world: &World) -> Vec<RemoteReplica> {
    let Some(latest) = world.latest_metadata() else { return Vec::new() };
    let home = world.home(&latest.state);
    let engines: BTreeMap<_, _> =
        world.hosts().values().filter_map(|host| host.id().zip(host.engine())).collect();
    let mut replicas = Vec::new();
    for (id, partition) in (0..).map(PartitionId).zip(latest.state.partitions()) {
        let position_on = |node: NodeId| Some(engines.get(&node)?.replicas.position(id)?.last);
        let primary_position = partition.primary.and_then(|primary| position_on(primary.node));
        for &node in partition.replicas.iter().filter(|node| region_of(&latest.state, **node) != home) {
            replicas.push(RemoteReplica {
                partition: id,
                node,
                position: position_on(node),
                primary_position,
            });
        }
    }
    replicas
}

impl RemoteCatchesUp {
    fn check_lag(&mut self, replica: &RemoteReplica, now: Duration) -> Result<(), String> {
        let next = (replica.primary_position, now);
        let key = (replica.partition, replica.node);
        let (target, since) = *self.targets.entry(key).or_insert(next);
        if replica.position >= target {
            self.targets.insert(key, next);
        } else if now > since + MAX_LAG {
            return Err(format!("a change from {since:?} has not arrived: {replica:?}"));
        }
        Ok(())
    }

    fn check_full_syncs(&mut self, world: &World, replicas: &[RemoteReplica]) -> Result<(), String> {
        let engines = world.hosts().values().filter_map(Host::engine);
        let received: u64 =
            engines.map(|engine| engine.replication.counts().received_full_syncs.load(Relaxed)).sum();
        // A new replica is at position 0 until its first full sync begins.
        let due = replicas.iter().filter(|replica| replica.position <= Some(Sequence(0))).count() as u64;
        if received > *self.allowed_full_syncs.get_or_insert(received + due) {
            return Err("a replica needed another full sync, although its link is only slow".to_owned());
        }
        Ok(())
    }
}

impl Invariant for RemoteCatchesUp {
    fn name(&self) -> &'static str {
        "remote-catches-up"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        let now = world.elapsed();
        if !world.layout().has_large_value || now < self.next_poll || !world.has_fired(&["bandwidth"]) {
            return Ok(());
        }
        self.next_poll = now + POLL_INTERVAL;
        if let Some(host) = world.hosts().values().find(|host| !host.has_lease()) {
            return Err(format!("node {} lost its lease, although its links are only slow", host.node()));
        }
        let replicas = remote_replicas(world);
        self.check_full_syncs(world, &replicas)?;
        replicas.iter().try_for_each(|replica| self.check_lag(replica, now))
    }

    fn settled(&self, world: &World) -> Result<(), String> {
        if !world.layout().is_drawn() {
            return Ok(());
        }
        if world.layout().has_large_value && !world.has_fired(&["large-value"]) {
            return Err("the large value was never written".to_owned());
        }
        let replicas = remote_replicas(world);
        match replicas.iter().find(|replica| replica.position != replica.primary_position) {
            Some(replica) => Err(format!("a replica has not caught up: {replica:?}")),
            None if replicas.is_empty() => Err("no remote replica is assigned".to_owned()),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_may_trail_its_primary_but_not_stall() {
        let mut invariant = RemoteCatchesUp::default();
        let mut holds = |position, primary_position, now_s| {
            let replica = RemoteReplica {
                partition: PartitionId(0),
                node: NodeId(3),
                position: Some(Sequence(position)),
                primary_position: Some(Sequence(primary_position)),
            };
            invariant.check_lag(&replica, Duration::from_secs(now_s)).is_ok()
        };
        assert!(holds(1, 5, 0));
        assert!(holds(5, 9, 10));
        assert!(holds(8, 12, 25));
        assert!(!holds(8, 12, 26));
    }
}
