//! Opens the directories, the GPU and the Unix socket of a standalone node.

use super::{join, settings::Settings};
use crate::server::{self, device, has_identity, log_directory};
use anyhow::{Context, anyhow};
use predis_cli_common::failure::Failure;
use predis_io::FileDirectory;
use predis_node::{
    IDENTITY_FILE, Io,
    system::{self, DataDirError, Orphaned},
};
use std::{io::ErrorKind, os::unix::fs::PermissionsExt, sync::Arc};

/// The permissions of the RDB file before the umask. They are Redis's, because a backup job may run as another user.
const RDB_FILE_MODE: u32 = 0o666;

/// Where a node keeps its identity and metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    Disk,
    /// It has no writable directory, so each start is a new node.
    Memory,
}

/// Locks the data directory, or does without one if it cannot be written and no keys are to be saved.
pub(super) async fn open(settings: &Settings) -> Result<(Io, Storage), Failure> {
    let file = &settings.node.file;
    let cuda = device::open(file)?;
    let (mut io, storage) = match open_data_dir(settings).await? {
        Ok(io) => (io, Storage::Disk),
        Err(error) => (open_in_memory(settings, error)?, Storage::Memory),
    };
    io.rdb_directory = Arc::new(FileDirectory::with_file_mode(settings.dir.clone(), RDB_FILE_MODE));
    log_directory::attach(&mut io, file).await.map_err(Failure::failed)?;
    device::attach(&mut io, file, cuda).map_err(Failure::failed)?;
    if let (Some(path), Some(mode)) = (&file.unixsocket, settings.conf.unixsocketperm) {
        std::fs::set_permissions(path, PermissionsExt::from_mode(mode))
            .with_context(|| format!("cannot set unixsocketperm on {}", path.display()))
            .map_err(Failure::failed)?;
    }
    Ok((io, storage))
}

async fn open_data_dir(settings: &Settings) -> Result<Result<Io, DataDirError>, Failure> {
    let file = &settings.node.file;
    match Orphaned::find(&file.data_dir, file.append_log_dir.as_deref()) {
        Ok(Some(orphaned)) => replace_orphaned(orphaned, settings).await?,
        Ok(None) => {}
        Err(error) => return Ok(Err(error)),
    }
    Ok(system::open(&file.data_dir))
}

/// Continues in memory after `error`, if that only says that the data directory cannot be written.
fn open_in_memory(settings: &Settings, error: DataDirError) -> Result<Io, Failure> {
    use ErrorKind::{PermissionDenied, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    let data_dir = &settings.node.file.data_dir;
    let source = match &error {
        DataDirError::InUse { .. } => {
            return Err(Failure::failed(anyhow!("{error}: give each instance its own --dir")));
        }
        DataDirError::Unusable { source, .. }
            if matches!(
                source.kind(),
                PermissionDenied | ReadOnlyFilesystem | StorageFull | QuotaExceeded
            ) =>
        {
            source
        }
        _ => return Err(server::data_dir_failure(error)),
    };
    let with_advice = |advice: &str| Failure::failed(anyhow!("{error}: {source}. {advice}"));
    if !settings.is_without_persistence() {
        return Err(with_advice(
            "Choose a writable --dir, or run without one with --save \"\" --appendonly no",
        ));
    }
    // An earlier node may have newer keys than the RDB file, or replicas from which this one would silently diverge.
    let is_closed = data_dir.exists() && data_dir.read_dir().is_err();
    if (has_identity(data_dir) || is_closed) && settings.node.file.join.is_none() {
        return Err(with_advice("It belongs to an earlier node: make it writable, or choose another --dir"));
    }
    tracing::warn!(
        reason = %source,
        "the data directory cannot be written, so this node keeps nothing on disk, and each start is a new node"
    );
    system::open_in_memory(data_dir).map_err(server::data_dir_failure)
}

/// Makes way for a new node in a data directory that has lost its identity, unless the keys there may be the only copy.
async fn replace_orphaned(orphaned: Orphaned, settings: &Settings) -> Result<(), Failure> {
    let file = &settings.node.file;
    if file.join.is_some() {
        // The files stay in place unless another node is there to provide the keys.
        join::admin_addresses(settings, false).await?;
    } else if orphaned.has_keys() {
        let alternative = match orphaned.rebuild_identity().await {
            Some(path) => format!("rename {path} to take its place"),
            None => "use --join to take the keys from a replica".to_owned(),
        };
        return Err(Failure::failed(anyhow!(
            "{} is missing, and the keys beside it cannot be loaded without it. Put the file back, or {alternative}. \
             To start as a new node with only the keys in {}, if there is one, move {} away",
            file.data_dir.join(IDENTITY_FILE).display(),
            settings.rdb_path().display(),
            file.data_dir.display()
        )));
    }
    orphaned.set_aside().map_err(server::data_dir_failure)
}
