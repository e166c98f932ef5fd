//! Replaces the default tenant's keys with those of an RDB file. The keys are written like a client's, so they are
//! replicated and logged.
//!
//! A marker file exists until the import is complete. The append-only log may have a part of the keys after a crash, so a node
//! that finds the marker begins again.

use super::{Fingerprint, RdbPath, RdbReader, Record, default_partition, write::is_from_valkey};
use crate::saving::{files::INDEX, snapshot};
use crate::{NodeStorage, append_log};
use predis_engine::{Caller, KeyspaceCommand, Rejection, SavedReplica};
use predis_io::{Disk, Pending};
use predis_shard::{Effect, ExpiredKeys, RdbContents};
use predis_types::TenantId;
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

/// The file in the data directory that marks an unfinished import.
pub const IMPORT_MARKER: &str = "import-pending";

/// How often an import checks whether it can begin.
const PRIMARY_POLL: Duration = Duration::from_millis(2);

/// How often progress is logged, in microseconds.
const PROGRESS_PERIOD_US: u64 = 5_000_000;

/// A file that has been found valid.
pub struct Verified {
    /// What it has besides its keys.
    pub contents: RdbContents,
    /// The memory that its keys need at least, in bytes.
    pub memory_bytes: u64,
}

/// Parses a whole file without loading it.
///
/// # Errors
/// What is damaged, or what Predis cannot store.
pub fn verify(file: &RdbPath) -> Pending<'_, Result<Verified, String>> {
    Box::pin(async move {
        let mut reader = RdbReader::open(file, ExpiredKeys::Keep);
        let mut memory_bytes = 0;
        while let Some(keys) = reader.next().await? {
            let cost = |effect: &Effect| match effect {
                Effect::Set { key, value, expire_at_ms } => {
                    value.memory_cost(key.len(), expire_at_ms.is_some())
                }
                piece => piece.size_bytes() as u64,
            };
            memory_bytes += keys.iter().map(|key| cost(&key.effect)).sum::<u64>();
        }
        Ok(Verified { contents: reader.contents, memory_bytes })
    })
}

/// Marks an import as unfinished.
///
/// # Errors
/// Fails if the marker cannot be written although the append-only log is on.
pub fn begin_import(serving: &NodeStorage) -> Pending<'_, Result<(), String>> {
    Box::pin(async move {
        match serving.saves.directory.replace(IMPORT_MARKER, Vec::new()).await {
            Err(error) if append_log::is_enabled(&serving.meta.published().state) => Err(error.to_string()),
            // Without the log, no part of an import reaches the disk, so a full disk need not stop it.
            _ => Ok(()),
        }
    })
}

/// Marks the import as finished, once the append-only log has its keys.
///
/// # Errors
/// Fails if the log cannot be written, or the marker cannot be removed.
pub fn end_import(serving: &NodeStorage) -> Pending<'_, Result<(), String>> {
    Box::pin(async move {
        let synced = append_log::sync_all(serving).await;
        synced.map_err(|reason| format!("cannot write the keys to the append-only log: {reason}"))?;
        serving.saves.directory.remove(IMPORT_MARKER).await.map_err(|error| error.to_string())
    })
}

/// Waits until this node is the default tenant's primary, as the only member of a cluster soon is.
pub fn wait_until_primary(serving: &NodeStorage) -> Pending<'_, ()> {
    Box::pin(async move {
        while default_partition(serving).is_some() && execute(serving, KeyspaceCommand::Len).await.is_err() {
            tokio::time::sleep(PRIMARY_POLL).await;
        }
    })
}

/// Deletes the default tenant's keys, and loads those of `file` if there is one. This node must be their primary. The file's
/// function libraries are returned, for the caller to load.
///
/// # Errors
/// Fails if the file is damaged or its keys do not fit. Some of them may have been loaded then.
pub fn replace_keys<'a>(
    serving: &'a NodeStorage,
    file: Option<&'a RdbPath>,
    expired_keys: ExpiredKeys,
) -> Pending<'a, Result<RdbContents, String>> {
    Box::pin(async move {
        debug_assert!(
            serving.standalone.as_ref().is_some_and(|standalone| standalone.is_importing()),
            "keys must be replaced only during an import, which keeps them from being served or saved"
        );
        execute(serving, KeyspaceCommand::Flush).await?;
        let mut contents = RdbContents::default();
        let tenant = TenantId::default();
        let evictions = || serving.engine.memory.stats(tenant).counters.evicted;
        let evictions_before = evictions();
        if let Some(file) = file {
            let size_bytes = file.directory.size(&file.name).await.map_err(|error| error.to_string())?;
            let mut reader = RdbReader::open(file, expired_keys);
            let mut logged_us = serving.clock.mono_us();
            while let Some(keys) = reader.next().await? {
                execute(serving, KeyspaceCommand::Load(keys)).await?;
                if serving.clock.mono_us() >= logged_us + PROGRESS_PERIOD_US {
                    logged_us = serving.clock.mono_us();
                    tracing::info!(
                        percent = reader.position * 100 / size_bytes.max(1),
                        "loading the RDB file"
                    );
                }
            }
            contents = reader.contents;
        }
        if let Some(standalone) = &serving.standalone {
            standalone.set_origin_dialect(contents.origin);
        }
        contents.omissions.iter().for_each(|what| tracing::warn!("not loaded: {what}"));
        if let keys @ 1.. = evictions().saturating_sub(evictions_before) {
            tracing::warn!(keys, "keys were evicted to stay within maxmemory");
        }
        Ok(contents)
    })
}

async fn execute(serving: &NodeStorage, command: KeyspaceCommand) -> Result<(), String> {
    let partition = default_partition(serving).ok_or("the default tenant is sharded")?;
    match serving.engine.executor.execute_on_keyspace(Caller::loader(), partition, command).await {
        Ok(_) => Ok(()),
        Err(Rejection::OutOfMemory) => Err("the keys do not fit into maxmemory".to_owned()),
        Err(Rejection::ReadOnly(reason)) => Err(reason.error_text().to_owned()),
        Err(_) => Err("this node is no longer the primary".to_owned()),
    }
}

/// Records that the RDB file on disk is this node's snapshot, after [`replace_keys`] has loaded it. As in Redis, the file is not
/// written again, so this works on a full disk.
///
/// # Errors
/// Fails if the record cannot be written.
pub fn adopt(serving: &NodeStorage) -> Pending<'_, Result<(), String>> {
    Box::pin(async move {
        let saves = &serving.saves;
        let Some((file, id)) = saves.rdb.as_ref().zip(default_partition(serving)) else { return Ok(()) };
        let fingerprint = Fingerprint::of(file).await.map_err(|error| error.to_string())?;
        let mut index = saves.files.lock().await;
        // Segments have the keys from before the import, and perhaps those of other tenants, so only a snapshot can replace them.
        if index.segments() > 0 {
            drop(index);
            return snapshot(serving).await.map_err(|error| format!("cannot save the keys: {error}"));
        }
        let position =
            serving.engine.replication.last_change(id).ok_or("this node is no longer the primary")?;
        let replica = SavedReplica {
            epoch: position.epoch,
            last: position.sequence,
            lost: serving.meta.published().state.partition(id).map_or(0, |partition| partition.lost),
            may_be_outdated: true,
            tenants: Some(vec![TenantId::default()]),
            ..SavedReplica::default()
        };
        index.copies = fingerprint.map(|_| (id, replica)).into_iter().collect();
        let is_from_valkey = is_from_valkey(serving);
        index.rdb =
            fingerprint.map(|file| Record { file, replaces: None, partition: Some(id), is_from_valkey });
        saves.publish_index(&index);
        saves.effects_at_last_save.store(serving.engine.replication.total_effects(), Relaxed);
        let encoded = index.encode().map_err(|error| error.to_string())?;
        serving.meta.disk().put_file(INDEX, encoded).await.map_err(|error| error.to_string())
    })
}
