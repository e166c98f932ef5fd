//! The storage engine of a node: its partitions, each behind one lock, and the subsystems that work on them.
//!
//! ```text
//! executor      clients' commands, transactions and scripts                   backup   reads whole partitions
//! replicas      which replicas this node holds, switchovers, and changes      export   writes Redis's formats
//! indexes       the search indexes, which follow the keys of local primaries
//! memory        tenants' budgets, eviction, expiry, and the choice between host and GPU memory
//! replication   changes sent to replicas, and who is in sync
//! partitions    the locks, and the clock and lease on which decisions depend
//! append_log    the records that wait for the disk, and whether writes may begin
//! ```
//! Each module uses only those below it. The decisions themselves are made in pure crates: ownership and switchovers in
//! `predis_replica`, eviction in `predis_policy`, and commands in `predis_shard`. The engine adds the locks and the clock. It has
//! no sockets, and does not read the cluster metadata.

mod append_log;
mod backup;
pub mod cadence;
mod executor;
mod export;
mod indexes;
mod lease;
mod memory;
mod partitions;
mod replicas;
mod replication;
pub mod steady;
mod threads;

#[cfg(test)]
mod tests;

pub use append_log::{
    AppendLog, LoadProgress, LogBatch, LogFault, LogSettings, LogSignals, LogStatus, ReadOnlyReason,
    SyncPolicy, WriteGate, WritePause, WriterCount, WrittenPositions,
};
pub use backup::{Backup, BackupChunk, Cut, KeyCount, PartitionReader, ReadError};
pub use executor::{
    Atomicity, Batch, CallError, CallMode, CoordinatedScript, DevicePut, Escalation, Executor,
    FIRST_SCRIPT_KEY, HeldLocks, IdLookup, IdResult, IndexRequest, KeyCommand, KeyspaceCommand,
    KeyspaceReply, KillCounts, LockError, LockRequest, LookupRequest, LookupResult, OUT_OF_MEMORY,
    OwnedCommand, PREFETCH_GROUP, PanicSite, Rejection, Release, ReplicaReadiness, ReplyBarrier, ReplyBuffer,
    SCRIPT_LIMIT_US, ScriptCall, ScriptCoordinator, ScriptStep, SearchError, Suppressed, SuspendedScript,
    Transaction, TransactionCommand, TransactionEvent, TransactionHost, TransactionReplies, WatchVersion,
    publishes, time_reply,
};
pub use export::{Export, ExportReader, Exports};
pub use indexes::{Indexes, LocalIndex, Overdraft};
pub use lease::Lease;
pub use memory::{
    ActiveModels, Budget, ExpiryOutcome, ForwardedCommands, Memory, ModelExperiment, Models, MoveEviction,
    NamedModel, ProfileBatch, ProfileSync, ShadowReport, Tiers,
};
pub use partitions::{
    Batcher, BlockingKeys, Caller, Flush, Flushes, KeptLock, LockBan, LockSet, LockTarget, Locking,
    LongScript, Marks, Partitions, ReplicationQueue,
};
pub use replicas::{
    Assignment, LogLoader, LogSurvey, ReplicaPosition, Replicas, SavedReplica, SnapshotStep, SwitchoverAction,
};
pub use replication::{
    AckCount, ChangePosition, EffectCounts, EffectSink, FullSyncProgress, HeartbeatRound, Heartbeats,
    InSyncAction, Message, Outbox, Page, PartitionUpdate, ReplicaReply, Replication, ReplicationCounts,
    ReplicationProgress, SyncCount,
};

pub use predis_shard::Request;

use partitions::NodeEnvironment;
use predis_device::DeviceQueue;
use predis_replica::{StreamConfig, SwitchoverConfig};
use predis_shard::KeyHasher;
use predis_types::{Clock, PartitionCount, Replica, Rng, probe::Probe};
use std::sync::Arc;
use steady::SteadyTime;

/// The parameters of an [`Engine`].
pub struct EngineConfig {
    /// The node's id and incarnation.
    pub identity: Replica,
    /// The number of partitions in the cluster.
    pub partitions: PartitionCount,
    /// The secret key of the hash function. It is the same on all nodes, so that replicas order their keys alike.
    pub hash_key: [u64; 2],
    /// The memory budget for all keys on the node, or `None` for no limit.
    pub memory_bytes: Option<u64>,
    /// The clock by which keys expire.
    pub time: Arc<SteadyTime>,
    /// Receives the events that the simulator's invariants check.
    pub probe: Arc<dyn Probe>,
    /// The timeouts of switchovers.
    pub switchover: SwitchoverConfig,
    /// The timeouts and buffer limits of replication streams.
    pub stream: StreamConfig,
    /// Receives all changes to keys, for client tracking and keyspace notifications.
    pub sink: Option<Box<dyn EffectSink>>,
    /// The GPU that stores strings while it has free memory, or `None` to store everything in host memory.
    pub device: Option<Arc<DeviceQueue>>,
}

/// The storage engine of one incarnation of a node.
pub struct Engine {
    /// The partitions and their locks.
    pub partitions: Arc<Partitions>,
    /// Sends the changes of local primaries to their replicas.
    pub replication: Arc<Replication>,
    /// Enforces the tenants' memory budgets, and expires keys.
    pub memory: Arc<Memory>,
    /// Moves strings between host and GPU memory.
    pub tiers: Tiers,
    /// Creates, promotes and drops the replicas on this node.
    pub replicas: Replicas,
    /// The search indexes.
    pub indexes: Arc<Indexes>,
    /// Executes clients' commands.
    pub executor: Executor,
    /// Reads whole partitions for backups and snapshots.
    pub backup: Backup,
    /// Exports a tenant's keys as an RDB file and as commands.
    pub exports: Exports,
    /// Queues changes for the append-only log.
    pub log: Arc<AppendLog>,
    /// Lets background tasks sleep while the node is idle.
    pub activity: Arc<cadence::Activity>,
}

impl Engine {
    /// Creates an empty engine. It holds no partition until [`Replicas::update`] is called, and has no tenant until
    /// [`Memory::configure_tenant`] is.
    pub fn new(config: EngineConfig, clock: Arc<dyn Clock>, lease: Arc<Lease>, rng: Box<dyn Rng>) -> Engine {
        Engine::after(None, config, clock, lease, rng)
    }

    /// Creates an engine that inherits the tenants, the counters and the [retained replicas](Replicas::retain_all) of the node's `previous`
    /// incarnation, if there was one.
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
            switchover,
            stream,
            sink,
            device,
        } = config;
        let circumstances = NodeEnvironment { identity, clock, time, lease, probe, device };
        let partitions = Arc::new(Partitions::new(
            partitions,
            KeyHasher::new(hash_key),
            circumstances,
            rng,
            previous.map(|previous| &*previous.partitions),
        ));
        partitions.size_buffers(memory_bytes);
        let replication = Arc::new(Replication::new(
            partitions.clone(),
            stream,
            sink,
            previous.map(|previous| &*previous.replication),
        ));
        let memory = Arc::new(Memory::new(
            partitions.clone(),
            replication.clone(),
            memory_bytes,
            previous.map(|previous| &*previous.memory),
        ));
        let replicas = Replicas::new(
            partitions.clone(),
            replication.clone(),
            memory.clone(),
            switchover,
            previous.map(|previous| &previous.replicas),
        );
        let indexes = Arc::new(Indexes::new(partitions.clone(), memory.clone()));
        Engine {
            executor: Executor::new(
                partitions.clone(),
                replication.clone(),
                memory.clone(),
                replicas.retained_reads.clone(),
                indexes.clone(),
                switchover.hold_us,
            ),
            replicas,
            indexes,
            tiers: Tiers::new(memory.clone(), previous.map(|previous| &previous.tiers)),
            backup: Backup::new(partitions.clone(), &replication),
            exports: Exports { partitions: partitions.clone(), memory: memory.clone() },
            log: partitions.log.clone(),
            activity: partitions.activity.clone(),
            partitions,
            replication,
            memory,
        }
    }
}
