//! Tracks the declared data losses of each partition, which excuse missing keys.

use crate::world::World;
use predis_meta::{ClusterState, PartitionState};
use predis_types::{PartitionCount, PartitionId, key_slot};
use std::{collections::BTreeMap, time::Duration};

/// A loss that was declared between two polls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Loss {
    /// The time of the last poll before it.
    pub(super) after: Duration,
    /// The time of the poll that found it.
    pub(super) by: Duration,
    /// The region in which an operator recovered the partition, if one did.
    pub(super) recovered_in: Option<String>,
    /// Whether the partition restarted from an append-only log, with the keys of all tenants. `log-durable` limits what
    /// such a loss may take.
    pub(super) is_from_log: bool,
    /// Whether the keys of async tenants were restored from an out-of-date replica, without an operator.
    is_restored: bool,
}

impl Loss {
    /// Whether the partition went on from a replica that may have lacked something.
    fn resumed_from_replica(&self) -> bool {
        self.recovered_in.is_some() || self.is_from_log || self.is_restored
    }
}

/// The metadata entry that lists the times of recoveries.
const RECOVERIES: &str = "recoveries";

/// The region of a partition's primary, if what was lost last was recovered.
fn recovered_in(state: &ClusterState, partition: &PartitionState) -> Option<String> {
    let lost_at_ms = partition.lost_at_ms?.to_string();
    state.config().get(RECOVERIES)?.split(',').find(|time| *time == lost_at_ms)?;
    Some(state.node(partition.primary?.node)?.region.clone())
}

/// The declared losses of all partitions.
#[derive(Default)]
pub(super) struct Losses {
    partitions: Option<PartitionCount>,
    // One entry for each loss, according to the newest metadata on any node.
    of: BTreeMap<PartitionId, Vec<Loss>>,
    polled_at: Duration,
    has_log: bool,
    // The last polled log index of each node, to skip unchanged metadata.
    seen: BTreeMap<u64, u64>,
}

impl Losses {
    /// Polls the metadata of every node.
    pub(super) fn poll(&mut self, world: &World) {
        let now = world.elapsed();
        self.has_log = world.layout().log.is_on();
        for host in world.hosts().values() {
            let Some(published) = host.with(|node| node.meta().published()) else { continue };
            if self.seen.insert(host.node(), published.index) == Some(published.index) {
                continue;
            }
            self.partitions = self.partitions.or(published.state.cluster().map(|cluster| cluster.partitions));
            for (id, partition) in (0..).map(PartitionId).zip(published.state.partitions()) {
                if self.of.get(&id).map_or(0, Vec::len) as u64 >= partition.lost {
                    continue;
                }
                self.lost(id, partition.lost, now);
                if let Some(loss) = self.of.get_mut(&id).and_then(|losses| losses.last_mut()) {
                    loss.recovered_in = recovered_in(&published.state, partition);
                }
            }
        }
        self.polled_at = now;
    }

    /// Records that a partition has had `count` losses in total.
    pub(super) fn lost(&mut self, id: PartitionId, count: u64, now: Duration) {
        let losses = self.of.entry(id).or_default();
        while (losses.len() as u64) < count {
            losses.push(Loss {
                after: self.polled_at,
                by: now,
                recovered_in: None,
                is_from_log: self.has_log,
                is_restored: false,
            });
        }
    }

    /// Notes that a partition restarted from an out-of-date replica when it was last lost.
    pub(super) fn restored(&mut self, id: PartitionId) {
        if let Some(loss) = self.of.get_mut(&id).and_then(|losses| losses.last_mut()) {
            loss.is_restored = true;
        }
    }

    /// The partition of a key, once it is known how many there are.
    pub(super) fn partition(&self, key: &str) -> Option<PartitionId> {
        Some(self.partitions?.partition_of(key_slot(key.as_bytes())))
    }

    /// The losses of a key's partition.
    pub(super) fn of(&self, key: &str) -> &[Loss] {
        self.partition(key).and_then(|partition| self.of.get(&partition)).map_or(&[], Vec::as_slice)
    }

    /// How often the partition of a key had been lost at a time.
    pub(super) fn count(&self, key: &str, at: Duration) -> usize {
        self.of(key).iter().take_while(|loss| loss.by <= at).count()
    }

    /// Whether a loss explains that a key, a write of which began at `started`, is absent at a time.
    pub(super) fn explain(&self, key: &str, started: Duration, at: Duration) -> bool {
        // The margins include a loss in the same tick as the write or the read.
        self.count(key, at + TICK) > self.count(key, started.saturating_sub(2 * TICK))
    }

    /// Whether the key's partition resumed from a possibly stale replica between `started` and `at`.
    pub(super) fn resumed_from_replica(&self, key: &str, started: Duration, at: Duration) -> bool {
        let mut since = self.of(key).iter().filter(|loss| loss.by + 2 * TICK >= started && loss.after <= at);
        since.any(Loss::resumed_from_replica)
    }

    /// Returns the time just before the key's partition last resumed from a possibly stale replica, or zero.
    pub(super) fn last_resumed_after(&self, key: &str) -> Duration {
        self.of(key)
            .iter()
            .rfind(|loss| loss.resumed_from_replica())
            .map_or(Duration::ZERO, |loss| loss.after)
    }
}

/// The interval between polls.
const TICK: Duration = Duration::from_millis(1);

#[cfg(test)]
impl Losses {
    /// Of a cluster with one partition, lost at these times in milliseconds.
    pub(super) fn at(times_ms: &[u64]) -> Losses {
        let mut losses = Losses { partitions: PartitionCount::new(1), ..Losses::default() };
        for (count, at) in (1..).zip(times_ms) {
            losses.polled_at = Duration::from_millis(at - 1);
            losses.lost(PartitionId(0), count, Duration::from_millis(*at));
        }
        losses
    }

    /// Of a cluster with one partition, lost once and then gone on from a copy in a region, if there is one.
    pub(super) fn recovered(at_ms: u64, region: Option<&str>) -> Losses {
        let mut losses = Losses::at(&[at_ms]);
        let last = losses.of.get_mut(&PartitionId(0)).and_then(|losses| losses.last_mut());
        last.expect("there is one").recovered_in = region.map(str::to_owned);
        losses
    }
}
