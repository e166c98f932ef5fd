//! The admin API's `Backup` service: streams partitions for a backup, and writes keys for a restore.
//!
//! - `Begin` takes a cluster-wide lock, and returns the fencing token that `Read` and `Write` require on any member.
//! - `Read` streams a partition's keys, the writes that happened during the scan, and the position at which they end.
//! - `Write` passes keys to the executor, like any other write.
//! - `Capacity`, `Count` and `Find` let a restore check beforehand that it can work, and afterwards that it has.
//!
//! The caller reads and writes the backup files.

use super::{
    change::{Admin, is_renewable},
    guard::Permit,
};
use futures_util::stream::{self, BoxStream};
use predis_access::TenantState;
use predis_cluster::{NodeState, agent::min_in_sync};
use predis_engine::{
    BackupChunk, Caller, KeyspaceCommand, KeyspaceReply, PartitionReader, ReadError, Rejection,
};
use predis_meta::{Action, ClusterState, Outcome};
use predis_persistence::following;
use predis_policy::PolicyKind;
use predis_proto::admin::{
    BackupKey, BackupPart, BeginBackupReply, BeginBackupRequest, CapacityReply, CapacityRequest,
    CountBackupReply, CountBackupRequest, Cut, EndBackupReply, EndBackupRequest, FindBackupReply,
    FindBackupRequest, KeyCount, ReadBackupRequest, ReadIndexesReply, ReadIndexesRequest, ReadLibrariesReply,
    ReadLibrariesRequest, SearchIndex, TenantCapacity, WriteBackupReply, WriteBackupRequest, WriteIndexReply,
    WriteIndexRequest, WriteLibraryReply, WriteLibraryRequest, backup_server,
};
use predis_resp::Protocol;
use predis_script::Library;
use predis_shard::{PageEntry, PieceError, Value};
use predis_types::{PartitionId, TenantId, key_slot, limits::MAX_BULK_BYTES};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tonic::{Request, Response, Status};

/// How long the lease for a backup or restore lasts unless it is renewed.
const LEASE_MS: u64 = 30_000;

/// The maximum number of partitions that a node streams at once. It bounds memory, since each reader buffers concurrent writes.
const MAX_READERS: usize = 4;

/// The maximum number of keys in one `Write` call.
const MAX_KEYS: usize = 1024;

/// The `Backup` service. Clones share the limit on readers.
#[derive(Clone)]
pub(super) struct Backup {
    admin: Admin,
    stop: watch::Receiver<bool>,
    readers: Arc<Semaphore>,
}

impl Backup {
    /// Creates the service. Its streams end when `stop` becomes true.
    pub(super) fn new(admin: Admin, stop: watch::Receiver<bool>) -> Backup {
        Backup { admin, stop, readers: Arc::new(Semaphore::new(MAX_READERS)) }
    }

    fn serving(&self) -> Result<Arc<NodeState>, Status> {
        Ok(self.admin.running()?.serving.clone())
    }

    /// Returns true if the metadata satisfies `is_valid`. This node's own may lag, so only a linearizable read can reject a call
    /// for good.
    async fn holds(&self, permit: &Permit, is_valid: impl Fn(&ClusterState) -> bool) -> Result<bool, Status> {
        Ok(is_valid(&self.admin.shared.meta.published().state)
            || is_valid(&self.admin.read_for(permit).await?.state))
    }

    /// Checks the fencing token. A node whose metadata lags may accept a token that has just been replaced.
    async fn check_token(&self, permit: &Permit, restore: bool, token: u64) -> Result<(), Status> {
        let is_held = self.holds(permit, |state| holds_lease(state, restore, token)).await?;
        is_held.then_some(()).ok_or_else(|| token_mismatch(restore, token))
    }

    /// Returns a tenant, which the caller may have created a moment ago through another node.
    async fn tenant(&self, permit: &Permit, id: u32) -> Result<Arc<TenantState>, Status> {
        if !self.holds(permit, |state| state.tenants().contains_key(&TenantId(id))).await? {
            return Err(Status::not_found(format!("there is no tenant {id}")));
        }
        self.admin.shared.access.tenant(TenantId(id)).ok_or_else(|| tenant_not_applied(id))
    }

    /// Makes the checks that all calls of a restore on keys have in common, and returns the partition's id.
    async fn check_keys(
        &self,
        permit: &Permit,
        token: u64,
        partition: u32,
        key_count: usize,
    ) -> Result<PartitionId, Status> {
        self.check_token(permit, true, token).await?;
        if key_count > MAX_KEYS {
            return Err(Status::invalid_argument(format!(
                "keys: must be at most {MAX_KEYS}, got {key_count}"
            )));
        }
        let count = self.serving()?.engine.partitions.count();
        Some(partition_id(partition)?).filter(|id| id.0 < count.get()).ok_or_else(|| no_partition(partition))
    }

    /// Converts a read error to a gRPC status. If the partition has moved, the message names its primary.
    fn read_error(&self, id: u32, error: ReadError) -> Status {
        let message = match error {
            ReadError::Moved(node) => {
                let addr = self.admin.shared.meta.address(node).unwrap_or_default();
                let me = self.admin.shared.node;
                format!("partition {id}: node {node} at {addr} is its primary, not node {me}")
            }
            error => format!("partition {id}: {error}"),
        };
        match error {
            ReadError::NoPartition(_) => Status::invalid_argument(message),
            ReadError::BufferOverflow => Status::resource_exhausted(message),
            ReadError::Unavailable | ReadError::Uncommitted => Status::unavailable(message),
            ReadError::Moved(_)
            | ReadError::Moving
            | ReadError::AlreadyReading
            | ReadError::PrimaryChanged => Status::aborted(message),
        }
    }
}

fn role(restore: bool) -> &'static str {
    if restore { "restore" } else { "backup" }
}

fn token_mismatch(restore: bool, token: u64) -> Status {
    Status::failed_precondition(format!("token {token} does not match a {} in progress", role(restore)))
}

/// Returns true if `token` is that of the backup lease (or the restore lease, with `restore`), and the other lease is not newer.
/// Both draw tokens from one counter, so starting a backup invalidates an expired restore's token, and vice versa.
fn holds_lease(state: &ClusterState, restore: bool, token: u64) -> bool {
    let token_of = |restore| state.roles().get(role(restore)).map(|lease| lease.token);
    token_of(restore) == Some(token) && token_of(!restore).is_none_or(|other| other < token)
}

/// Fails if an unexpired backup or restore lease has a token other than `token`.
fn ensure_no_other_lease(state: &ClusterState, at_ms: u64, token: u64) -> Result<(), Status> {
    let leases = ["backup", "restore"].into_iter().filter_map(|role| Some((role, state.roles().get(role)?)));
    match leases.into_iter().find(|(_, lease)| lease.until_ms > at_ms && lease.token != token) {
        Some((role, lease)) => {
            let holder = lease.holder;
            let remaining_s = (lease.until_ms - at_ms).div_ceil(1000);
            Err(Status::failed_precondition(format!(
                "a {role} is in progress through node {}, and only one backup or restore can run at a time; \
                 if it has died, its lease expires in {remaining_s} s",
                holder.node
            )))
        }
        None => Ok(()),
    }
}

#[tonic::async_trait]
impl backup_server::Backup for Backup {
    type ReadStream = BoxStream<'static, Result<BackupPart, Status>>;

    async fn begin(
        &self,
        request: Request<BeginBackupRequest>,
    ) -> Result<Response<BeginBackupReply>, Status> {
        let permit = Permit::of(&request)?;
        let BeginBackupRequest { restore, token } = request.into_inner();
        let acquired = self.admin.change(&permit, |state, at_ms| {
            let role = role(restore).to_owned();
            let this_node = self.admin.holder(state)?;
            ensure_no_other_lease(state, at_ms, token)?;
            let (holder, token) = match state.roles().get(&role) {
                _ if token == 0 => (this_node, state.next_fencing_token()),
                // A renewal keeps the holder, so that it can come through any node.
                Some(lease) if holds_lease(state, restore, token) && is_renewable(state, lease) => {
                    (lease.holder, token)
                }
                _ => return Err(token_mismatch(restore, token)),
            };
            let until_ms = at_ms.saturating_add(LEASE_MS);
            Ok(Some(Action::AcquireRole { role, holder, token, until_ms }))
        });
        match acquired.await? {
            Outcome::RoleHeld { token } => Ok(Response::new(BeginBackupReply { token })),
            other => Err(Status::internal(format!("unexpected outcome {other:?}"))),
        }
    }

    async fn end(&self, request: Request<EndBackupRequest>) -> Result<Response<EndBackupReply>, Status> {
        let permit = Permit::of(&request)?;
        let EndBackupRequest { restore, token } = request.into_inner();
        let released = self.admin.change(&permit, |state, _| {
            let role = role(restore).to_owned();
            let lease = state.roles().get(&role).filter(|lease| lease.token == token);
            let holder = lease.ok_or_else(|| token_mismatch(restore, token))?.holder;
            Ok(Some(Action::ReleaseRole { role, holder, token }))
        });
        released.await?;
        Ok(Response::new(EndBackupReply {}))
    }

    async fn read(&self, request: Request<ReadBackupRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let permit = Permit::of(&request)?;
        let ReadBackupRequest { partition, token, interleave_changes } = request.into_inner();
        self.check_token(&permit, false, token).await?;
        let _stream_permit = self.readers.clone().try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "this node is already streaming {MAX_READERS} partitions, which is the limit"
            ))
        })?;
        let serving = self.serving()?;
        let id = partition_id(partition)?;
        let backup = &serving.engine.backup;
        let chunks = if interleave_changes { backup.stream_partition(id) } else { backup.read_partition(id) };
        let chunks = chunks.map_err(|error| self.read_error(partition, error))?;
        let reader = PartitionStream { backup: self.clone(), permit, partition, chunks, _stream_permit };
        Ok(Response::new(Box::pin(stream::unfold(Some(reader), |reader| async {
            let mut reader = reader?;
            match reader.next().await? {
                Ok(part) => Some((Ok(part), Some(reader))),
                Err(status) => Some((Err(status), None)),
            }
        }))))
    }

    async fn write(
        &self,
        request: Request<WriteBackupRequest>,
    ) -> Result<Response<WriteBackupReply>, Status> {
        let permit = Permit::of(&request)?;
        let WriteBackupRequest { partition, token, tenant, keys, fields_before } = request.into_inner();
        let id = self.check_keys(&permit, token, partition, keys.len()).await?;
        let tenant_state = self.tenant(&permit, tenant).await?;
        let serving = self.serving()?;
        let count = serving.engine.partitions.count();
        let partition_of =
            |key: &[u8]| tenant_state.colocated.unwrap_or_else(|| count.partition_of(key_slot(key)));
        if let Some(misplaced) = keys.iter().find(|key| partition_of(&key.key) != id) {
            let rule = format!(
                "must belong to partition {partition}, but one belongs to partition {}",
                partition_of(&misplaced.key)
            );
            return Err(Status::invalid_argument(format!("keys: {rule}")));
        }
        let state = serving.meta.published().state;
        let entries =
            keys.into_iter().map(|key| entry(key, state.metadata_version())).collect::<Result<_, _>>()?;
        let command = write_command(entries, fields_before)?;
        // A restore is rehearsed on a single node, where a quorum tenant could otherwise never get its keys.
        let needs_min_in_sync = state.nodes().len() >= min_in_sync(&state);
        let caller = Caller { needs_min_in_sync, ..Caller::new(TenantId(tenant), Protocol::Resp2) };
        match serving.engine.executor.execute_on_keyspace(caller, id, command).await {
            Ok(KeyspaceReply::Count(set)) => Ok(Response::new(WriteBackupReply { set })),
            Ok(KeyspaceReply::Appended(Ok(()))) => Ok(Response::new(WriteBackupReply { set: 1 })),
            Ok(KeyspaceReply::Appended(Err(PieceError::NoKey))) => {
                Ok(Response::new(WriteBackupReply { set: 0 }))
            }
            Ok(KeyspaceReply::Appended(Err(error))) => Err(Status::failed_precondition(format!(
                "partition {partition}: cannot restore a large collection of tenant {}: {error}",
                tenant_state.name
            ))),
            other => Err(self.rejection_error(partition, &tenant_state, other.err())),
        }
    }

    async fn find(&self, request: Request<FindBackupRequest>) -> Result<Response<FindBackupReply>, Status> {
        let permit = Permit::of(&request)?;
        let FindBackupRequest { partition, token, tenant, keys } = request.into_inner();
        let id = self.check_keys(&permit, token, partition, keys.len()).await?;
        let tenant = self.tenant(&permit, tenant).await?;
        let caller = Caller::new(tenant.id, Protocol::Resp2);
        match self
            .serving()?
            .engine
            .executor
            .execute_on_keyspace(caller, id, KeyspaceCommand::Measure(keys))
            .await
        {
            Ok(KeyspaceReply::Sizes(size_bytes)) => Ok(Response::new(FindBackupReply { size_bytes })),
            other => Err(self.rejection_error(partition, &tenant, other.err())),
        }
    }

    async fn capacity(&self, request: Request<CapacityRequest>) -> Result<Response<CapacityReply>, Status> {
        let permit = Permit::of(&request)?;
        let serving = self.serving()?;
        let memory = &serving.engine.memory;
        let mut tenants = Vec::new();
        for id in request.into_inner().tenants {
            let tenant = self.tenant(&permit, id).await?.id;
            let budget = memory.budget(tenant).ok_or_else(|| tenant_not_applied(id))?;
            tenants.push(TenantCapacity {
                tenant: id,
                budget_bytes: budget.total_bytes,
                used_bytes: budget.used_bytes + budget.replica_bytes,
                policy: budget.policy.name().to_owned(),
                can_evict: budget.policy != PolicyKind::Noeviction,
                is_full: memory.is_full(tenant),
            });
        }
        let read_only = serving.engine.partitions.write_gate().reason();
        Ok(Response::new(CapacityReply {
            node_bytes: memory.limit_bytes(),
            tenants,
            min_in_sync: min_in_sync(&serving.meta.published().state) as u32,
            read_only: read_only.map(|reason| reason.error_text().to_string()).unwrap_or_default(),
        }))
    }

    async fn read_libraries(
        &self,
        request: Request<ReadLibrariesRequest>,
    ) -> Result<Response<ReadLibrariesReply>, Status> {
        let permit = Permit::of(&request)?;
        let ReadLibrariesRequest { token, tenant } = request.into_inner();
        self.check_token(&permit, false, token).await?;
        let state = self.admin.shared.meta.published().state;
        let texts =
            state.libraries(TenantId(tenant)).into_iter().flat_map(|libraries| libraries.texts.values());
        Ok(Response::new(ReadLibrariesReply { texts: texts.cloned().collect() }))
    }

    async fn write_library(
        &self,
        request: Request<WriteLibraryRequest>,
    ) -> Result<Response<WriteLibraryReply>, Status> {
        let permit = Permit::of(&request)?;
        let WriteLibraryRequest { token, tenant, text, replace } = request.into_inner();
        self.check_token(&permit, true, token).await?;
        let server = &self.admin.running()?.server;
        let tenant = TenantId(tenant);
        let new = server.parse_libraries(tenant, &[text]).map_err(Status::invalid_argument)?;
        let is_replaced =
            |old: &Library| old.script.sha == new[0].script.sha || replace && old.name == new[0].name;
        let change = |state: &ClusterState, _| {
            server.plan_library_change(tenant, state, &new, is_replaced).map_err(Status::already_exists)
        };
        self.admin.change(&permit, change).await.map(|_| Response::new(WriteLibraryReply {}))
    }

    async fn read_indexes(
        &self,
        request: Request<ReadIndexesRequest>,
    ) -> Result<Response<ReadIndexesReply>, Status> {
        let permit = Permit::of(&request)?;
        let ReadIndexesRequest { token, tenant } = request.into_inner();
        self.check_token(&permit, false, token).await?;
        let state = self.admin.shared.meta.published().state;
        let own = state.indexes_of(TenantId(tenant));
        let indexes =
            own.map(|(name, definition)| SearchIndex { name: name.into(), definition: definition.into() });
        Ok(Response::new(ReadIndexesReply { indexes: indexes.collect() }))
    }

    async fn write_index(
        &self,
        request: Request<WriteIndexRequest>,
    ) -> Result<Response<WriteIndexReply>, Status> {
        let permit = Permit::of(&request)?;
        let WriteIndexRequest { token, tenant, index, replace } = request.into_inner();
        self.check_token(&permit, true, token).await?;
        let tenant = TenantId(tenant);
        let SearchIndex { name, definition } = index.unwrap_or_default();
        predis_search::validate_definition(&definition)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let change = |state: &ClusterState, _| {
            if !replace && state.index(tenant, &name).is_some_and(|current| current != definition) {
                return Err(Status::already_exists("it already exists with another definition"));
            }
            state
                .ensure_search(predis_search::is_extended(&definition))
                .map_err(Status::failed_precondition)?;
            Ok(state.plan_index_change(tenant, &name, Some(definition.clone())))
        };
        self.admin.change(&permit, change).await.map(|_| Response::new(WriteIndexReply {}))
    }

    async fn count(
        &self,
        request: Request<CountBackupRequest>,
    ) -> Result<Response<CountBackupReply>, Status> {
        let serving = self.serving()?;
        let (partitions, counts) = serving.engine.backup.key_counts();
        if request.get_ref().wait_for_replicas {
            let replicated = serving.engine.backup.wait_until_replicated(&partitions).await;
            replicated.map_err(|error| Status::unavailable(error.to_string()))?;
        }
        let count = |count: predis_engine::KeyCount| KeyCount {
            partition: u32::from(count.partition.0),
            tenant: count.tenant.0,
            keys: count.keys,
        };
        Ok(Response::new(CountBackupReply {
            partitions: partitions.iter().map(|id| u32::from(id.0)).collect(),
            counts: counts.into_iter().map(count).collect(),
        }))
    }
}

impl Backup {
    /// Converts the rejection of a restore's call to a gRPC status. After `Suppressed`, the keys may still have been written.
    fn rejection_error(&self, partition: u32, tenant: &TenantState, rejection: Option<Rejection>) -> Status {
        let node = self.admin.shared.node;
        let with_partition = |message: &str| format!("partition {partition}: {message}");
        match rejection {
            Some(Rejection::Moved(node)) => self.read_error(partition, ReadError::Moved(node)),
            Some(Rejection::OutOfMemory) => {
                let place = format!("tenant {} on node {node}", tenant.name);
                let is_full = self.serving().is_ok_and(|serving| serving.engine.memory.is_full(tenant.id));
                Status::failed_precondition(with_partition(&if is_full {
                    format!("{place} has used up its memory budget, and its eviction policy evicts nothing")
                } else {
                    format!("a key is larger than the memory budget of {place}")
                }))
            }
            Some(Rejection::ReadOnly(reason)) => Status::failed_precondition(with_partition(&format!(
                "node {node} rejects writes: {}",
                reason.error_text()
            ))),
            Some(Rejection::NoReplicas) => {
                Status::unavailable(with_partition("too few replicas are in sync to accept writes"))
            }
            Some(Rejection::ClusterDown) => {
                Status::unavailable(with_partition("the partition is currently unavailable"))
            }
            Some(Rejection::Suppressed) => Status::aborted(with_partition(
                "its primary changed, or too few replicas are in sync: the keys may or may not have been \
                 written",
            )),
            _ => Status::aborted(with_partition("the partition is moving to another primary")),
        }
    }
}

fn partition_id(partition: u32) -> Result<PartitionId, Status> {
    u16::try_from(partition).map(PartitionId).map_err(|_| no_partition(partition))
}

fn no_partition(partition: u32) -> Status {
    Status::invalid_argument(format!("partition: there is no partition {partition}"))
}

fn tenant_not_applied(id: u32) -> Status {
    Status::aborted(format!("this node has not applied the creation of tenant {id} yet"))
}

/// Returns the command that sets whole keys or, if `fields_before` is not 0, appends fields to a partly restored collection.
fn write_command(entries: Vec<PageEntry>, fields_before: u64) -> Result<KeyspaceCommand, Status> {
    if fields_before == 0 {
        return Ok(KeyspaceCommand::Put(entries));
    }
    match <[PageEntry; 1]>::try_from(entries) {
        Ok([piece @ PageEntry { value: Value::Collection(..), .. }]) => {
            Ok(KeyspaceCommand::Append { piece, fields_before })
        }
        _ => Err(Status::invalid_argument("keys: must be exactly one collection if fields_before is not 0")),
    }
}

fn entry(
    BackupKey { key, value, expire_at_ms, kind }: BackupKey,
    metadata_version: u32,
) -> Result<PageEntry, Status> {
    let size = key.len().max(value.len());
    if size > MAX_BULK_BYTES {
        return Err(Status::invalid_argument(format!(
            "keys: must be at most {MAX_BULK_BYTES} bytes, but one has {size}"
        )));
    }
    let value = Value::new(kind.into(), value).filter(Value::is_sound);
    let value = value.ok_or_else(|| {
        Status::invalid_argument(format!("keys: a value is not a valid value of kind {kind} for this node"))
    })?;
    if let Value::Collection(kind, _) = value {
        kind.ensure_known(metadata_version).map_err(Status::failed_precondition)?;
    }
    Ok(PageEntry { key, value, expire_at_ms })
}

/// The state of one `Read` stream.
struct PartitionStream {
    backup: Backup,
    permit: Permit,
    partition: u32,
    chunks: PartitionReader,
    /// Counts this stream toward `MAX_READERS` until it is dropped.
    _stream_permit: OwnedSemaphorePermit,
}

impl PartitionStream {
    async fn next(&mut self) -> Option<Result<BackupPart, Status>> {
        let chunk = tokio::select! {
            biased;
            _ = self.backup.stop.wait_for(|stop| *stop) => return Some(Err(Status::unavailable(
                "this node is stopping"
            ))),
            chunk = self.chunks.next() => chunk?,
        };
        // The caller may have lost its permission since the stream began.
        if let Err(status) = self.permit.revalidate(&self.backup.admin.shared.access) {
            return Some(Err(status));
        }
        if following::is_snapshot_partial(&self.backup.admin.shared.meta.published().state) {
            return Some(Err(Status::unavailable("the keys are being replaced by the snapshot of a Redis")));
        }
        Some(chunk.map(part).map_err(|error| self.backup.read_error(self.partition, error)))
    }
}

fn part(chunk: BackupChunk) -> BackupPart {
    match chunk {
        BackupChunk::Page(page) => BackupPart { page, ..BackupPart::default() },
        BackupChunk::Changes(changes) => BackupPart { changes, ..BackupPart::default() },
        BackupChunk::Cut(cut) => {
            let cut = Cut { epoch: cut.epoch.0, sequence: cut.sequence.0 };
            BackupPart { cut: Some(cut), ..BackupPart::default() }
        }
    }
}
