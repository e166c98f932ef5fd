//! After all nodes have lost power with their replicas in sync, the absence of one node costs no partition.
//!
//! ```text
//! always            every partition resumes at once
//! everysec, async   every partition resumes after `lost-after`
//! everysec, quorum  a partition waits for its absent primary, and the others resume after `lost-after`
//! snapshots, async  every partition resumes after a minute, and none restarts empty
//! ```
//! `log-durable` limits the writes that may be missing afterwards.

use super::definition::Invariant;
use crate::{
    layout::LogMode,
    oracle::{Entry, Observed},
    world::World,
};
use predis_types::{NodeId, probe::Event};
use std::time::Duration;

/// How long a majority may take to elect a leader and to get leases.
const LEASED_WITHIN: Duration = Duration::from_secs(7);

/// How long a majority may then take to declare the absent node down and to load its own data.
const RECOVERY: Duration = Duration::from_secs(4);

/// How much longer either may take with the default `node-timeout`, because a machine without power is silent.
const LONGER_SILENCE: Duration = Duration::from_secs(4);

/// The `lost-after` of the scenarios that wait for it.
const LOST_AFTER: Duration = Duration::from_secs(2);

/// How long nodes that start with snapshots wait for one that may have a newer snapshot.
const SNAPSHOT_WAIT: Duration = Duration::from_secs(60);

/// Checks when and from what partitions resume while a node is absent.
#[derive(Default)]
pub struct ReplicaResumes {
    has_had_outage: bool,
    /// When a process last started.
    last_start: Duration,
    /// The primary of each partition when all nodes last ran.
    primaries: Vec<Option<NodeId>>,
    /// Since when all nodes but one have had leases again.
    majority_since: Option<Duration>,
}

impl Invariant for ReplicaResumes {
    fn name(&self) -> &'static str {
        "replica-resumes"
    }

    fn poll(&mut self, world: &World) -> Result<(), String> {
        self.has_had_outage = world.has_fired(&["outage"]);
        let majority_since = self.majority_since.take();
        let Some(latest) = world.latest_metadata() else { return Ok(()) };
        let partitions = latest.state.partitions();
        let Some(absent) = world.hosts().values().find(|host| !host.is_running()) else {
            self.primaries.clear();
            self.primaries
                .extend(partitions.iter().map(|partition| partition.primary.map(|primary| primary.node)));
            return Ok(());
        };
        if !self.has_had_outage || world.hosts().values().filter(|host| !host.is_running()).count() > 1 {
            return Ok(());
        }
        let silence = if world.layout().has_short_timeout { Duration::ZERO } else { LONGER_SILENCE };
        if world.hosts().values().filter(|host| !host.has_lease()).count() > 1 {
            if world.elapsed() > self.last_start + LEASED_WITHIN + silence {
                return Err(format!(
                    "a majority has been running since {:?}, and has no leases",
                    self.last_start
                ));
            }
            return Ok(());
        }
        let since = *self.majority_since.insert(majority_since.unwrap_or(world.elapsed()));
        let is_always = world.layout().log == LogMode::Always;
        let wait = match world.layout().log {
            LogMode::Always => Duration::ZERO,
            LogMode::EverySecond | LogMode::Changing => LOST_AFTER,
            LogMode::Off => SNAPSHOT_WAIT,
        };
        let is_overdue = world.elapsed() > since + RECOVERY + silence + wait;
        let absent = absent.id();
        for (id, (partition, last_primary)) in partitions.iter().zip(&self.primaries).enumerate() {
            let has_resumed = partition.primary.is_some_and(|primary| Some(primary.node) != absent);
            let must_wait = !is_always && !world.layout().is_async_only && *last_primary == absent;
            if must_wait && has_resumed {
                return Err(format!(
                    "partition {id} has quorum keys, and did not wait for its primary: {partition:?}"
                ));
            }
            if !must_wait && !has_resumed && is_overdue {
                return Err(format!(
                    "partition {id} has not resumed, although a replica has been back since {since:?}: {partition:?}"
                ));
            }
        }
        Ok(())
    }

    fn observe(&mut self, entry: &Entry) -> Result<(), String> {
        match entry.what {
            Observed::Probe(Event::Started { partition, .. }) if self.has_had_outage => {
                Err(format!("partition {partition} restarted empty, although a replica must have it on disk"))
            }
            Observed::Booted(_) => {
                self.last_start = entry.at;
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
