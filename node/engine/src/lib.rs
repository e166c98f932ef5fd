//! The node's shards: one lock a partition, and the rooms that work behind it. A room knows those below it.
//!
//! ```text
//! serving       clients' commands, transactions, work on all keys          backup   partitions, read whole
//! copies        which copies there are, hand-overs, what primaries tell
//! memory        tenants' budgets, eviction, expiry, which tier holds what
//! streams       what replicas are told, and who is in sync
//! partitions    the locks, and what decisions rest on: the clock, the lease
//! ```
//! Leases, ownership and hand-over are decided by `predis_replica`, victims by `predis_policy`, commands by
//! `predis_shard`; this is where they meet the clock and the locks. Knows no sockets, no metadata, no RESP requests.

mod backup;
mod executor;
mod lease;
mod memory;
mod partitions;
mod replicas;
mod replication;
pub mod steady;
mod threads;

#[cfg(test)]
mod tests;

pub use backup::{Backup, Cut, KeyCount, Piece, ReadError, Reading};
pub use executor::{
    Batch, DeviceReads, Executor, Found, KeyCommand, KeyspaceCommand, KeyspaceReply, OUT_OF_MEMORY,
    OwnedCommand, PREFETCH_GROUP, Program, Rejection, ReplyBarrier, ReplyBuffer, SCRIPT_LIMIT_US, Standby,
    Suppressed, Transaction, TransactionCommand, TransactionEvent, WatchVersion, time_reply,
};
pub use lease::Lease;
pub use memory::{Budget, Expiry, InForce, Judged, Known, Memory, Models, MoveEviction, Tiers, Tried};
pub use partitions::{Caller, LongScript, Partitions, Queue};
pub use replicas::{Extent, HandOverAction, Replicas, Saved};
pub use replication::{
    Copying, Due, EffectCounts, EffectSink, Heard, Holders, Outgoing, Page, Progress, Replication,
    ReplicationCounts,
};

pub use predis_shard::Request;

use partitions::Circumstances;
use predis_device::DeviceQueue;
use predis_replica::{HandOverConfig, StreamConfig};
use predis_shard::KeyHasher;
use predis_types::{Clock, PartitionCount, Replica, Rng, probe::Probe};
use std::sync::Arc;
use steady::SteadyTime;

/// What the shards of a node are made with.
pub struct EngineConfig {
    /// Who the node is, in this life.
    pub identity: Replica,
    /// How many partitions the cluster has.
    pub partitions: PartitionCount,
    /// The cluster's secret words for hashing keys.
    pub hash_key: [u64; 2],
    /// What the shards may take together, in bytes; `None`: no bound.
    pub memory_bytes: Option<u64>,
    /// The time that keys expire by.
    pub time: Arc<SteadyTime>,
    /// Watches.
    pub probe: Arc<dyn Probe>,
    /// How patient hand-overs are.
    pub hand_over: HandOverConfig,
    /// How patient streams are, and what they keep.
    pub stream: StreamConfig,
    /// Hears of all effects, if somebody has to.
    pub sink: Option<Box<dyn EffectSink>>,
    /// Where strings lie as far as there is room; `None`: all lie on the host.
    pub device: Option<Arc<DeviceQueue>>,
}

/// All shards of a node, by what is done with them.
pub struct Engine {
    /// The partitions themselves.
    pub partitions: Arc<Partitions>,
    /// What replicas are told.
    pub replication: Arc<Replication>,
    /// What the keys may take.
    pub memory: Arc<Memory>,
    /// Which strings lie on the device.
    pub tiers: Tiers,
    /// Which copies there are.
    pub replicas: Replicas,
    /// What clients ask.
    pub executor: Executor,
    /// Partitions as a whole.
    pub backup: Backup,
}

impl Engine {
    /// A node's partitions, none of them its own before [`Replicas::update`], and no tenant before
    /// [`Memory::configure_tenant`].
    pub fn new(config: EngineConfig, clock: Arc<dyn Clock>, lease: Arc<Lease>, rng: Box<dyn Rng>) -> Engine {
        Engine::after(None, config, clock, lease, rng)
    }

    /// The same for an incarnation that inherits the tenants of the `previous` one, and what that has
    /// [retained](Copies::retain_all).
    pub fn after(
        previous: Option<&Engine>,
        config: EngineConfig,
        clock: Arc<dyn Clock>,
        lease: Arc<Lease>,
        rng: Box<dyn Rng>,
    ) -> Engine {
        let EngineConfig {
            identity,
            partitions,
            hash_key,
            memory_bytes,
            time,
            probe,
            hand_over,
            stream,
            sink,
            device,
        } = config;
        let circumstances = Circumstances { identity, clock, time, lease, probe, device };
        let partitions = Arc::new(Partitions::new(
            partitions,
            KeyHasher::new(hash_key),
            circumstances,
            rng,
            previous.map(|previous| &*previous.partitions),
        ));
        let replication = Arc::new(Replication::new(partitions.clone(), stream, sink));
        let memory = Arc::new(Memory::new(
            partitions.clone(),
            replication.clone(),
            memory_bytes,
            previous.map(|previous| &*previous.memory),
        ));
        Engine {
            replicas: Replicas::new(
                partitions.clone(),
                replication.clone(),
                memory.clone(),
                hand_over,
                previous.map(|previous| &previous.replicas),
            ),
            executor: Executor::new(
                partitions.clone(),
                replication.clone(),
                memory.clone(),
                hand_over.hold_us,
            ),
            tiers: Tiers::new(memory.clone()),
            backup: Backup::new(partitions.clone(), &replication),
            partitions,
            replication,
            memory,
        }
    }
}
