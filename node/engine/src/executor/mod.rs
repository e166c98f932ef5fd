//! Executes clients' commands on the partitions whose primary this node is.
//!
//! ```text
//! Batch         for each command: lock the partition -> check ownership -> execute -> replicate -> unlock      batch.rs
//! Operation     what runs under one lock: the command, its notifications, and waking blocked clients           operation.rs
//! ReplyBarrier  after the batch: replies may leave if the lease holds and, under quorum, writes are committed  barrier.rs
//! ```
//! A connection drives a [`Batch`] itself, so that a pipeline costs one barrier. Other callers use the async methods of
//! [`Executor`], which run the batch and wait at the barrier for them.

mod barrier;
mod batch;
mod blocking;
mod bulk;
mod injected_panic;
mod keyless;
mod keyspace;
mod locked_calls;
mod locking;
mod operation;
mod replica_reads;
mod reply_buffer;
mod request;
mod scratch;
mod script;
mod search;
mod transaction;

pub use barrier::{Release, ReplyBarrier, Suppressed};
pub use batch::{Batch, PREFETCH_GROUP, SuspendedScript};
pub use bulk::{Atomicity, DevicePut, IdLookup, IdResult, LookupRequest, LookupResult};
pub use injected_panic::PanicSite;
pub use keyless::{publishes, time_reply};
pub use keyspace::{KeyspaceCommand, KeyspaceReply};
pub use locked_calls::{CallError, CallMode};
pub use locking::{HeldLocks, LockError, LockRequest};
pub use replica_reads::ReplicaReadiness;
pub use reply_buffer::ReplyBuffer;
pub use request::{KeyCommand, OUT_OF_MEMORY, OwnedCommand, Rejection, WatchVersion};
pub use script::{
    CoordinatedScript, Escalation, FIRST_SCRIPT_KEY, KillCounts, SCRIPT_LIMIT_US, ScriptCall,
    ScriptCoordinator, ScriptStep, TransactionEvent, TransactionHost,
};
pub use search::{IndexRequest, SearchError};
pub use transaction::{Transaction, TransactionCommand, TransactionReplies};

use crate::{
    indexes::Indexes,
    memory::Memory,
    partitions::{Caller, LongScript, Partitions},
    replicas::RetainedReads,
    replication::Replication,
};
use predis_script::Machine;
use predis_shard::{Kind, Request};
use predis_types::{Database, PartitionId, TenantId};
use std::sync::{
    Arc, Mutex, OnceLock, Weak,
    atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed},
};

/// The default for [`Executor::busy_ms`]. It is shorter than a proxy waits for a silent node, so the BUSY reply arrives first.
const DEFAULT_BUSY_MS: u64 = 1_000;

/// Executes commands on the partitions whose primary this node is.
pub struct Executor {
    partitions: Arc<Partitions>,
    replication: Arc<Replication>,
    memory: Arc<Memory>,
    retained_reads: Arc<RetainedReads>,
    indexes: Arc<Indexes>,
    /// How long a request may wait for a switchover of its partition, in microseconds.
    hold_us: u64,
    /// How far a replica may lag and still serve READONLY reads, in microseconds.
    max_stale_us: AtomicU64,
    /// The metadata version of the oldest cluster member. Commands that this member could not replicate are rejected.
    metadata_version: AtomicU32,
    busy_ms: AtomicU64,
    /// Idle Lua VMs, each with the tenant that it belongs to. The most recently used is last.
    idle_vms: Mutex<Vec<(TenantId, Machine)>>,
    /// The long-running scripts across slots that this node coordinates. They occupy no partition.
    coordinated_scripts: Mutex<Vec<Weak<LongScript>>>,
    /// Whether transactions that hold no locks here have to wait, because the node is stopping.
    is_closed_to_locks: AtomicBool,
    /// Limits how many long searches run at once.
    search_threads: OnceLock<tokio::sync::Semaphore>,
}

impl Executor {
    pub(crate) fn new(
        partitions: Arc<Partitions>,
        replication: Arc<Replication>,
        memory: Arc<Memory>,
        retained_reads: Arc<RetainedReads>,
        indexes: Arc<Indexes>,
        hold_us: u64,
    ) -> Executor {
        Executor {
            partitions,
            replication,
            memory,
            retained_reads,
            indexes,
            hold_us,
            max_stale_us: AtomicU64::new(u64::MAX),
            metadata_version: AtomicU32::new(Kind::METADATA_VERSION),
            busy_ms: AtomicU64::new(DEFAULT_BUSY_MS),
            idle_vms: Mutex::default(),
            coordinated_scripts: Mutex::default(),
            is_closed_to_locks: AtomicBool::new(false),
            search_threads: OnceLock::new(),
        }
    }

    /// Returns how long a script may run before other clients of its partition get BUSY, in milliseconds.
    pub fn busy_ms(&self) -> u64 {
        self.busy_ms.load(Relaxed)
    }

    /// Sets how long a script may run before other clients of its partition get BUSY, in milliseconds.
    pub fn set_busy_ms(&self, ms: u64) {
        self.busy_ms.store(ms, Relaxed);
    }

    /// Records the metadata version of the oldest cluster member, which decides what may be written during a rolling upgrade.
    pub fn set_metadata_version(&self, version: u32) {
        self.metadata_version.store(version, Relaxed);
        self.partitions.tuning.set_metadata_version(version);
    }

    /// Returns the metadata version of the oldest cluster member.
    pub fn metadata_version(&self) -> u32 {
        self.metadata_version.load(Relaxed)
    }

    /// Parses the database number that SELECT or SWAPDB was given.
    ///
    /// # Errors
    /// The error text for the client, without the `ERR` prefix.
    pub fn database(&self, number: &[u8]) -> Result<Database, &'static str> {
        let number = predis_resp::parse_integer(number).ok_or("value is not an integer or out of range")?;
        let database = self.partitions.tuning.database(number).ok_or("DB index is out of range")?;
        let is_supported = number == 0 || self.metadata_version.load(Relaxed) >= Kind::METADATA_VERSION;
        is_supported.then_some(database).ok_or("only database 0 can be selected until all nodes are upgraded")
    }

    /// Executes one command on a partition, and returns its reply.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn execute(
        &self,
        caller: Caller,
        partition: PartitionId,
        command: &OwnedCommand,
    ) -> Result<ReplyBuffer, Rejection> {
        let execute = |batch: &mut Batch<'_>| {
            let OwnedCommand { spec, args: owned } = command;
            let args = command.borrowed_args();
            let request = Request { command: spec, args: &args, owned, hash: batch.hash_of(spec, &args) };
            let command = KeyCommand {
                partition,
                request,
                tracked_reader: caller.tracked_reader,
                may_use_replica: false,
            };
            let mut reply = ReplyBuffer::default();
            batch.execute(&command, &mut reply)?;
            Ok(reply)
        };
        let mut reply = self.run_one(caller, partition, execute).await?;
        if self.complete_device_reads(&mut reply).await { Ok(reply) } else { Err(Rejection::Suppressed) }
    }

    /// Executes a command on all of the caller's keys in one partition.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn execute_on_keyspace(
        &self,
        caller: Caller,
        partition: PartitionId,
        command: KeyspaceCommand,
    ) -> Result<KeyspaceReply, Rejection> {
        self.run_one(caller, partition, |batch| batch.execute_on_keyspace(partition, &command)).await
    }

    /// Watches keys of one partition, and returns the version that EXEC will compare against.
    ///
    /// # Errors
    /// See [`Rejection`].
    pub async fn watch(
        &self,
        caller: Caller,
        partition: PartitionId,
        keys: &[&[u8]],
    ) -> Result<WatchVersion, Rejection> {
        self.run_one(caller, partition, |batch| batch.watch(partition, keys)).await
    }

    /// Runs one request in a batch of its own. Waits while its partition is held, and then at the reply barrier.
    async fn run_one<R>(
        &self,
        caller: Caller,
        partition: PartitionId,
        mut request: impl FnMut(&mut Batch<'_>) -> Result<R, Rejection>,
    ) -> Result<R, Rejection> {
        let started_us = self.partitions.clock.mono_us();
        loop {
            let (result, should_yield, barrier) = {
                let mut batch = self.batch(caller, self.partitions.clock.mono_us());
                (request(&mut batch), batch.should_yield(), batch.finish())
            };
            let rejection = barrier.rejection();
            let is_suppressed = self.wait_for(barrier).await.suppressed != Suppressed::Nothing;
            if should_yield {
                tokio::task::yield_now().await;
            }
            match result {
                Ok(_) if is_suppressed => return Err(rejection),
                Err(Rejection::Wait) if is_suppressed => return Err(Rejection::TryAgain),
                Err(Rejection::Wait) => {
                    self.wait_for_partition(partition, started_us, caller.may_block).await?
                }
                result => return result,
            }
        }
    }
}
