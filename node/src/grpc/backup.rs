//! The admin API's `Backup` service: who may make or restore one, what partitions hold, and keys put back.
//!
//! ```text
//! Begin -> the role `backup` or `restore`, agreed on and in the audit -> a token -> Read and Write on any member
//! Read -> shards::Reading -> pages, changes, cut          Write -> Serving::ask, as any work on a partition
//! ```
//! Knows no files: those are the caller's.

use super::{change::Admin, guard::Permit};
use crate::state::NodeState;
use futures_util::stream::{self, BoxStream};
use predis_engine::{BackupChunk, KeyspaceCommand, KeyspaceReply, PartitionReader, ReadError, Rejection};
use predis_meta::{Action, ClusterState, Outcome};
use predis_proto::admin::{
    BackupKey, BackupPart, BeginBackupReply, BeginBackupRequest, CountBackupReply, CountBackupRequest, Cut,
    EndBackupReply, EndBackupRequest, KeyCount, ReadBackupRequest, ReadLibrariesReply, ReadLibrariesRequest,
    WriteBackupReply, WriteBackupRequest, WriteLibraryReply, WriteLibraryRequest, backup_server,
};
use predis_script::Library;
use predis_shard::{PageEntry, PieceError, Value};
use predis_types::{PartitionId, TenantId, key_slot, limits::MAX_BULK_BYTES};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tonic::{Request, Response, Status};

/// How long the right to make or restore a backup lasts, unless it is renewed.
const LEASE_MS: u64 = 30_000;

/// How many partitions of a node may be read at a time: each may keep as much as a tap holds.
const READERS: usize = 4;

/// How many keys one call may set.
const MAX_KEYS: usize = 1024;

/// The service; clones share it.
#[derive(Clone)]
pub(super) struct Backup {
    admin: Admin,
    stop: watch::Receiver<bool>,
    readers: Arc<Semaphore>,
}

impl Backup {
    /// A service whose streams end when `stop` turns true.
    pub(super) fn new(admin: Admin, stop: watch::Receiver<bool>) -> Backup {
        Backup { admin, stop, readers: Arc::new(Semaphore::new(READERS)) }
    }

    fn running(&self) -> Result<Arc<crate::node::Running>, Status> {
        self.admin.shared.status.running().ok_or_else(|| Status::unavailable("this node is not serving"))
    }

    fn serving(&self) -> Result<Arc<NodeState>, Status> {
        Ok(self.running()?.serving.clone())
    }

    /// Whether the token is of who has the right, by what this node knows.
    fn check(&self, restore: bool, token: u64) -> Result<(), Status> {
        if has_right(&self.admin.shared.meta.published().state, restore, token) {
            return Ok(());
        }
        let (role, node) = (role(restore), self.admin.shared.node);
        Err(Status::aborted(format!(
            "token {token} does not match the {role} in progress, according to node {node}"
        )))
    }

    /// Why a partition cannot be read, and whom to ask.
    fn unread(&self, id: u32, error: ReadError) -> Status {
        let words = match error {
            ReadError::Moved(node) => {
                let addr = self.admin.shared.meta.address(node).unwrap_or_default();
                let me = self.admin.shared.node;
                format!("partition {id}: node {node} at {addr} is its primary, not node {me}")
            }
            error => format!("partition {id}: {error}"),
        };
        match error {
            ReadError::NoPartition(_) => Status::invalid_argument(words),
            ReadError::BufferOverflow => Status::resource_exhausted(words),
            ReadError::Unavailable | ReadError::Uncommitted => Status::unavailable(words),
            ReadError::Moved(_)
            | ReadError::Moving
            | ReadError::AlreadyReading
            | ReadError::PrimaryChanged => Status::aborted(words),
        }
    }
}

fn role(restore: bool) -> &'static str {
    if restore { "restore" } else { "backup" }
}

/// Whether the token is that of the role's lease, and nobody has taken the other role since: tokens of both are counted
/// together, so whoever let its own run out is found out even if nobody else has taken that one.
fn has_right(state: &ClusterState, restore: bool, token: u64) -> bool {
    let token_of = |restore| state.roles().get(role(restore)).map(|lease| lease.token);
    token_of(restore) == Some(token) && token_of(!restore).is_none_or(|other| other < token)
}

/// Refuses whoever comes while somebody else, by the token, has either right.
fn refuse_taken(state: &ClusterState, at_ms: u64, token: u64) -> Result<(), Status> {
    let leases = ["backup", "restore"].into_iter().filter_map(|role| Some((role, state.roles().get(role)?)));
    match leases.into_iter().find(|(_, lease)| lease.until_ms > at_ms && lease.token != token) {
        Some((role, lease)) => {
            let (holder, left_s) = (lease.holder, (lease.until_ms - at_ms).div_ceil(1000));
            Err(Status::failed_precondition(format!(
                "a {role} is in progress through node {}, and only one backup or restore can run at a time; \
                 if it has died, its lease expires in {left_s} s",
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
        let taken = self.admin.change(&permit, |state, at_ms| {
            let (role, holder) = (role(restore).to_owned(), self.admin.holder(state)?);
            refuse_taken(state, at_ms, token)?;
            let token = match token {
                0 => state.next_fencing_token(),
                token if has_right(state, restore, token) => token,
                token => {
                    let words = format!("token {token} does not match a {role} in progress");
                    return Err(Status::failed_precondition(words));
                }
            };
            let until_ms = at_ms.saturating_add(LEASE_MS);
            Ok(Some(Action::AcquireRole { role, holder, token, until_ms }))
        });
        match taken.await? {
            Outcome::RoleHeld { token } => Ok(Response::new(BeginBackupReply { token })),
            other => Err(Status::internal(format!("unexpected outcome {other:?}"))),
        }
    }

    async fn end(&self, request: Request<EndBackupRequest>) -> Result<Response<EndBackupReply>, Status> {
        let permit = Permit::of(&request)?;
        let EndBackupRequest { restore, token } = request.into_inner();
        let ended = self.admin.change(&permit, |state, _| {
            let (role, holder) = (role(restore).to_owned(), self.admin.holder(state)?);
            Ok(Some(Action::ReleaseRole { role, holder, token }))
        });
        ended.await?;
        Ok(Response::new(EndBackupReply {}))
    }

    async fn read(&self, request: Request<ReadBackupRequest>) -> Result<Response<Self::ReadStream>, Status> {
        let permit = Permit::of(&request)?;
        let ReadBackupRequest { partition, token, interleave_changes } = request.into_inner();
        self.check(false, token)?;
        let place = self.readers.clone().try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "this node is already streaming {READERS} partitions, which is the limit"
            ))
        })?;
        let serving = self.serving()?;
        let id = partition_id(partition)?;
        let backup = &serving.engine.backup;
        let reading =
            if interleave_changes { backup.stream_partition(id) } else { backup.read_partition(id) };
        let reading = reading.map_err(|error| self.unread(partition, error))?;
        let reader = Reader { backup: self.clone(), permit, partition, reading, _place: place };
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
        let WriteBackupRequest { partition, token, tenant, keys, fields_before } = request.into_inner();
        self.check(true, token)?;
        if keys.len() > MAX_KEYS {
            let got = keys.len();
            return Err(Status::invalid_argument(format!("keys: must be at most {MAX_KEYS}, got {got}")));
        }
        let (serving, id) = (self.serving()?, partition_id(partition)?);
        let gate = self.admin.shared.access.tenant(TenantId(tenant)).ok_or_else(|| {
            Status::aborted(format!("there is no tenant {tenant} in this node's cluster metadata"))
        })?;
        let count = serving.engine.partitions.count();
        let home = |key: &[u8]| gate.colocated.unwrap_or_else(|| count.partition_of(key_slot(key)));
        if let Some(stray) = keys.iter().find(|key| home(&key.key) != id) {
            let rule = format!(
                "must belong to partition {partition}, but one belongs to partition {}",
                home(&stray.key)
            );
            return Err(Status::invalid_argument(format!("keys: {rule}")));
        }
        let level = serving.meta.published().state.level();
        let entries = keys.into_iter().map(|key| entry(key, level)).collect::<Result<_, _>>()?;
        let command = write_command(entries, fields_before)?;
        match serving
            .engine
            .executor
            .execute_on_keyspace(
                predis_engine::Caller::new(TenantId(tenant), predis_resp::Protocol::Resp2),
                id,
                command,
            )
            .await
        {
            Ok(KeyspaceReply::Count(set)) => Ok(Response::new(WriteBackupReply { set })),
            Ok(KeyspaceReply::Appended(Ok(()))) => Ok(Response::new(WriteBackupReply { set: 1 })),
            Ok(KeyspaceReply::Appended(Err(PieceError::NoKey))) => {
                Ok(Response::new(WriteBackupReply { set: 0 }))
            }
            Ok(KeyspaceReply::Appended(Err(error))) => Err(Status::failed_precondition(format!(
                "partition {partition}: cannot restore a large collection of tenant {}: {error}",
                gate.name
            ))),
            other => Err(self.unwritten(partition, &gate.name, other.err())),
        }
    }

    async fn read_libraries(
        &self,
        request: Request<ReadLibrariesRequest>,
    ) -> Result<Response<ReadLibrariesReply>, Status> {
        let ReadLibrariesRequest { token, tenant } = request.into_inner();
        self.check(false, token)?;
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
        self.check(true, token)?;
        let (server, tenant) = (&self.running()?.server, TenantId(tenant));
        let new = server.parse_libraries(tenant, &[text]).map_err(Status::invalid_argument)?;
        let goes = |old: &Library| old.script.sha == new[0].script.sha || replace && old.name == new[0].name;
        let change = |state: &ClusterState, _| {
            server.plan_library_change(tenant, state, &new, goes).map_err(Status::already_exists)
        };
        self.admin.change(&permit, change).await.map(|_| Response::new(WriteLibraryReply {}))
    }

    async fn count(&self, _: Request<CountBackupRequest>) -> Result<Response<CountBackupReply>, Status> {
        let (partitions, counts) = self.serving()?.engine.backup.key_counts();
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
    /// What a shard's answer means when keys were not set, or may not have been.
    fn unwritten(&self, partition: u32, tenant: &str, refused: Option<Rejection>) -> Status {
        let node = self.admin.shared.node;
        let say = |words: &str| format!("partition {partition}: {words}");
        match refused {
            Some(Rejection::Moved(node)) => self.unread(partition, ReadError::Moved(node)),
            Some(Rejection::OutOfMemory) => Status::failed_precondition(say(&format!(
                "a key is larger than the memory budget of tenant {tenant} on node {node}"
            ))),
            Some(Rejection::ReadOnly(reason)) => Status::failed_precondition(say(&format!(
                "node {node} rejects writes: {}",
                reason.error_text()
            ))),
            Some(Rejection::NoReplicas) => {
                Status::unavailable(say("too few replicas are in sync to accept writes"))
            }
            Some(Rejection::ClusterDown) => {
                Status::unavailable(say("the partition is currently unavailable"))
            }
            Some(Rejection::Suppressed) => Status::aborted(say(
                "its primary changed, or too few replicas are in sync: the keys may or may not have been \
                 written",
            )),
            _ => Status::aborted(say("the partition is moving to another primary")),
        }
    }
}

fn partition_id(partition: u32) -> Result<PartitionId, Status> {
    let id = u16::try_from(partition).map(PartitionId);
    id.map_err(|_| Status::invalid_argument(format!("partition: there is no partition {partition}")))
}

/// Returns the command that sets whole keys, or that adds one piece to a collection if `fields_before` is not 0.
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

fn entry(BackupKey { key, value, expire_at_ms, kind }: BackupKey, level: u32) -> Result<PageEntry, Status> {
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
        kind.ensure_known(level).map_err(Status::failed_precondition)?;
    }
    Ok(PageEntry { key, value, expire_at_ms })
}

/// One partition on its way to a caller.
struct Reader {
    backup: Backup,
    permit: Permit,
    partition: u32,
    reading: PartitionReader,
    /// Its place among those that are read at a time.
    _place: OwnedSemaphorePermit,
}

impl Reader {
    async fn next(&mut self) -> Option<Result<BackupPart, Status>> {
        let piece = tokio::select! {
            biased;
            _ = self.backup.stop.wait_for(|stop| *stop) => return Some(Err(Status::unavailable(
                "this node is stopping"
            ))),
            piece = self.reading.next() => piece?,
        };
        // Who was allowed to read may have been disabled since.
        if let Err(status) = self.permit.renewed(&self.backup.admin.shared.access) {
            return Some(Err(status));
        }
        Some(piece.map(part).map_err(|error| self.backup.unread(self.partition, error)))
    }
}

fn part(piece: BackupChunk) -> BackupPart {
    match piece {
        BackupChunk::Page(page) => BackupPart { page, ..BackupPart::default() },
        BackupChunk::Changes(changes) => BackupPart { changes, ..BackupPart::default() },
        BackupChunk::Cut(cut) => {
            let cut = Cut { epoch: cut.epoch.0, sequence: cut.sequence.0 };
            BackupPart { cut: Some(cut), ..BackupPart::default() }
        }
    }
}
