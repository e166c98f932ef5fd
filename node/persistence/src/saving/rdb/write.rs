//! Writes the default tenant's keys to a temporary RDB file, which [`Writer::finish`] puts in place.

use super::{Fingerprint, RdbFile, RdbPath, Record};
use crate::NodeStorage;
use crate::saving::{SnapshotError, files::Writer};
use predis_engine::{ExportReader, ReadError, SavedReplica};
use predis_rdb::Dialect;
use predis_shard::SnapshotError as ExportError;
use predis_types::{PartitionId, TenantId};
use std::io;

/// The file is synced whenever it has grown by this much, so that the kernel never has much to write back at once. That would
/// delay the syncs of Raft and of the append-only log.
const SYNC_BYTES: u64 = 32 << 20;

/// How many times a snapshot begins before it fails, if flushes or bursts of deletions keep ending it.
const MAX_ATTEMPTS: usize = 10;

/// Writes the file, and returns the replica that it holds. With `awaits_commit`, a primary also waits for its in-sync replicas.
pub(in crate::saving) async fn write(
    serving: &NodeStorage,
    writer: &mut Writer<'_>,
    path: &RdbPath,
    id: PartitionId,
    awaits_commit: bool,
) -> Result<SavedReplica, SnapshotError> {
    let unreadable =
        |error: &dyn std::fmt::Display| SnapshotError::Unreadable(format!("partition {id}: {error}"));
    let temporary = path.temporary();
    writer.stage_rdb(path.clone());
    let mut attempts = 1..MAX_ATTEMPTS;
    let file = loop {
        let mut file = begin(serving, id).await.map_err(|error| unreadable(&error))?;
        match fill(&temporary, &mut file).await? {
            Ok(()) => break file,
            Err(ExportError::Flushed | ExportError::TooSlow) if attempts.next().is_some() => {}
            Err(error) => return Err(unreadable(&error)),
        }
    };
    let export = file.export();
    if awaits_commit {
        export.wait_until_committed().await.map_err(|error| unreadable(&error))?;
    }
    let fingerprint = Fingerprint::of(&temporary).await?;
    let fingerprint = fingerprint.ok_or_else(|| io::Error::other(format!("{temporary} has disappeared")))?;
    let replaces = Fingerprint::of(path).await.ok().flatten();
    writer.commit_rdb(Record {
        file: fingerprint,
        replaces,
        partition: None,
        is_from_valkey: is_from_valkey(serving),
    });
    Ok(SavedReplica {
        epoch: export.cut.epoch,
        last: export.cut.sequence,
        lost: export.lost,
        may_be_outdated: true,
        tenants: Some(vec![TenantId::default()]),
        ..SavedReplica::default()
    })
}

pub(super) fn is_from_valkey(serving: &NodeStorage) -> bool {
    serving.standalone.as_ref().is_some_and(|standalone| standalone.origin_dialect() == Dialect::Valkey)
}

async fn begin(serving: &NodeStorage, id: PartitionId) -> Result<RdbFile, ReadError> {
    let tenant = TenantId::default();
    let dialect = serving.standalone.as_ref().map(|standalone| standalone.rdb_dialect()).unwrap_or_default();
    let libraries = || serving.meta.published().state.libraries(tenant).map(|all| all.texts.clone());
    let (export, libraries) =
        serving.engine.exports.begin(id, tenant, dialect, ExportReader::Disk, libraries).await?;
    Ok(RdbFile::new(serving, tenant, export, ExportReader::Disk, &libraries.unwrap_or_default()))
}

/// Writes and syncs the file. Each part is written while the next one is read.
async fn fill(
    RdbPath { directory, name }: &RdbPath,
    file: &mut RdbFile,
) -> io::Result<Result<(), ExportError>> {
    directory.replace(name, Vec::new()).await?;
    let mut offset = 0;
    let mut next = file.next_chunks().await;
    while let Ok(Some(chunks)) = next {
        let end = offset + chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
        let write = directory.write(name, offset, chunks, end / SYNC_BYTES != offset / SYNC_BYTES);
        let written;
        (written, next) = tokio::join!(biased; write, file.next_chunks());
        written.map_err(io::Error::other)?;
        offset = end;
    }
    if next.is_ok() {
        directory.write(name, offset, Vec::new(), true).await.map_err(io::Error::other)?;
    }
    Ok(next.map(drop))
}
