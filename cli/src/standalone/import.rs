//! Loads the files of Redis at a start: an RDB file that this node did not write, or an append-only file.
//!
//! ```text
//! prepare:  decide -> verify or convert the files -> write the marker
//! run:      load the keys -> record the RDB file as the node's own -> set the append-only file aside -> remove the marker
//! ```
//! Clients get LOADING until the marker is removed, so nothing else has been written, and a start that finds the marker can safely
//! begin again. No decision depends on a file's time.

use super::{redis_files, settings::Settings};
use anyhow::{Context, Result, anyhow, bail};
use predis_convert::AppendOnlyFiles;
use predis_io::Directory;
use predis_node::{Io, Status, StoredState, system::SystemClock};
use predis_persistence::saving::rdb::{self, FileState, IMPORT_MARKER, RdbPath};
use predis_shard::ExpiredKeys;
use predis_types::Clock;
use std::{path::Path, time::Instant};

/// The file in the data directory which says that the RDB file beside that directory is the node's snapshot. Without it, the
/// directory is from a release that read the RDB file once and then left it alone.
const LAYOUT_MARKER: &str = "saves-rdb";

/// An import that has to finish before clients are served.
pub(super) struct Import {
    rdb: RdbPath,
    source: Source,
    /// Whether it restores keys that a Predis has taken from its clients, so that the server counts as cut over from any Redis.
    pub(super) restores_cutover: bool,
}

enum Source {
    /// The RDB file has been removed, so the node starts empty.
    Nothing,
    RdbFile,
    /// These files, which have been converted to the RDB file's temporary name.
    AppendOnly(AppendOnlyFiles),
}

/// What a start does with the RDB file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    /// The node recovers from its own files.
    Recover,
    Import,
    /// The file is a restore that would overwrite newer data elsewhere, for this reason.
    Reject(&'static str),
}

/// `keeps_log` is false if the node was told to turn its log off. `is_unfinished` says whether the import marker exists.
fn decide(stored: StoredState, keeps_log: bool, is_unfinished: bool) -> Decision {
    let conflict = if stored.has_other_members {
        Some("other nodes have replicas of the present keys")
    } else if stored.has_log && keeps_log && !is_unfinished {
        Some("the present keys are in the append-only log")
    } else {
        None
    };
    match (stored.rdb, conflict) {
        (FileState::Foreign, Some(reason)) => Decision::Reject(reason),
        (_, Some(_)) => Decision::Recover,
        _ if is_unfinished => Decision::Import,
        (FileState::Foreign, None) => Decision::Import,
        // The log is newer than any file of this node, even if it is about to be turned off.
        _ if stored.has_log => Decision::Recover,
        (
            FileState::Absent
            | FileState::Own { has_replica: true }
            | FileState::Unrecorded { has_replica: true },
            None,
        ) => Decision::Recover,
        (FileState::Removed | FileState::Own { .. } | FileState::Unrecorded { .. }, None) => Decision::Import,
    }
}

impl Import {
    /// Decides whether to import, and if so records that on disk. The data directory must be locked.
    pub(super) async fn prepare(settings: &Settings, io: &Io) -> Result<Option<Import>> {
        let rdb = RdbPath { directory: io.rdb_directory.clone(), name: settings.server.dbfilename.clone() };
        let data_directory = &*io.data_directory;
        let names = data_directory.names().await?;
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        let is_unfinished = has(IMPORT_MARKER);
        let read_state = async || StoredState::read(io, &rdb).await.context("cannot read the RDB file");
        let mut stored = read_state().await?;
        remove_temporary_files(data_directory, &names, &rdb).await;

        let is_joining = stored.is_new && settings.node.file.join.is_some();
        let has_old_layout = !stored.is_new && !has(LAYOUT_MARKER) && !is_unfinished;
        if is_joining || has_old_layout && !rdb::is_recorded(data_directory).await {
            let reason = if is_joining {
                "a node that joins gets the cluster's keys"
            } else {
                "it is from before the first start, and the data directory has the newer keys"
            };
            redis_files::set_all_aside(settings, reason)?;
            stored = read_state().await?;
        }
        if !has(LAYOUT_MARKER)
            && let Err(error) = data_directory.replace(LAYOUT_MARKER, Vec::new()).await
        {
            // A full disk must not stop an upgrade. The first snapshot has the same effect as the marker.
            tracing::warn!(%error, "until keys have been saved, a restored RDB file is set aside instead of loaded");
        }

        let decision = decide(stored, settings.append_only() != Some(false), is_unfinished && !is_joining);
        let may_import = stored.is_new && !is_joining || decision == Decision::Import;
        let source = match redis_files::find_append_only(settings, may_import)? {
            Some(files) => {
                redis_files::convert(&files, &settings.dir.join(&rdb.temporary().name)).await?;
                Source::AppendOnly(files)
            }
            None => match decision {
                Decision::Recover => {
                    data_directory.remove(IMPORT_MARKER).await?;
                    return Ok(None);
                }
                Decision::Reject(reason) => bail!("{}", rejection(settings, reason)),
                Decision::Import if !settings.rdb_path().exists() => Source::Nothing,
                Decision::Import => {
                    // A new node has nothing to lose, and is spared the time for a second reading.
                    if !stored.is_new {
                        rdb::verify(&rdb).await.map_err(|reason| failure(&rdb, &reason))?;
                    }
                    Source::RdbFile
                }
            },
        };
        // Without the log, no part of an import reaches the disk, so a full disk need not stop it.
        if let Err(error) = data_directory.replace(IMPORT_MARKER, Vec::new()).await
            && (stored.has_log || settings.append_only() == Some(true))
        {
            return Err(error).context("cannot write to the data directory");
        }
        let is_restore = stored.rdb == FileState::Foreign && matches!(source, Source::RdbFile);
        let restores_cutover = is_restore && rdb::has_own_keys(&rdb).await;
        Ok(Some(Import { rdb, source, restores_cutover }))
    }

    /// Loads the keys into a node that is ready.
    pub(super) async fn run(self, status: &Status, settings: &Settings) -> Result<()> {
        let Import { rdb, source, .. } = self;
        let running = status.running().context("the node has stopped serving")?;
        let storage = &running.serving.storage;
        rdb::wait_until_primary(storage).await;
        let (file, origin) = match &source {
            Source::Nothing => (None, rdb.to_string()),
            Source::RdbFile => (Some(rdb.clone()), rdb.to_string()),
            Source::AppendOnly(files) => {
                (Some(rdb.temporary()), redis_files::name_of(files).display().to_string())
            }
        };
        if file.is_some() {
            tracing::info!(file = origin, "loading keys; clients get LOADING meanwhile");
        }
        let began = Instant::now();
        let expired_keys = ExpiredKeys::DropAt(SystemClock.wall_ms());
        let loaded = running.server.import_rdb(file.as_ref(), expired_keys).await;
        let contents = loaded.map_err(|reason| failure(&origin, &reason))?;
        if let Source::AppendOnly(_) = &source {
            redis_files::set_aside(&settings.rdb_path(), "the append-only file has the newer keys")?;
            rdb.directory.rename(&rdb.temporary().name, &rdb.name).await?;
        }
        rdb::adopt(storage).await.map_err(|reason| failure(&origin, &reason))?;
        if let Source::AppendOnly(files) = &source {
            redis_files::set_append_only_aside(files, "its keys have been loaded")?;
        }
        rdb::end_import(storage).await.map_err(|reason| failure(&origin, &reason))?;
        if file.is_some() {
            tracing::info!(
                keys = contents.keys,
                expired = contents.expired,
                libraries = contents.libraries.sources().len(),
                elapsed_ms = began.elapsed().as_millis() as u64,
                "loaded the keys"
            );
        }
        Ok(())
    }
}

fn failure(file: &dyn std::fmt::Display, reason: &str) -> anyhow::Error {
    anyhow!("cannot load {file}: {reason}. The next start tries again; to start without it, move it away")
}

fn rejection(settings: &Settings, reason: &str) -> String {
    let file = settings.rdb_path();
    let moved = file.with_extension("restore");
    let [file, moved, dir] = [&file, &moved, &settings.dir].map(|path| Path::display(path));
    format!(
        "{file} is not the file that this node wrote last, so it is a restore, but {reason}. To keep the present keys, \
         run `mv {file} {moved}` and start again. To restore the file, do the same, and then run \
         `predis ctl --dir {dir} import --replace {moved}`"
    )
}

/// Frees the space of files that a crash has left behind. A failure is ignored, because each is replaced when it is needed.
async fn remove_temporary_files(data_directory: &dyn Directory, names: &[String], rdb: &RdbPath) {
    for name in names.iter().filter(|name| name.starts_with("temp-") && name.ends_with(".rdb")) {
        let _ = data_directory.remove(name).await;
    }
    let _ = rdb.directory.remove(&rdb.temporary().name).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALONE: StoredState =
        StoredState { is_new: false, has_other_members: false, has_log: false, rdb: FileState::Foreign };
    const LOGGED: StoredState = StoredState { has_log: true, ..ALONE };
    const REPLICATED: StoredState = StoredState { has_other_members: true, ..ALONE };

    #[test]
    fn a_restore_is_loaded_only_if_no_newer_keys_exist_elsewhere() {
        assert_eq!(decide(ALONE, true, false), Decision::Import);
        assert_eq!(decide(LOGGED, false, false), Decision::Import);
        assert_eq!(decide(LOGGED, true, true), Decision::Import);
        assert!(matches!(decide(LOGGED, true, false), Decision::Reject(_)));
        assert!(matches!(decide(REPLICATED, false, true), Decision::Reject(_)));
    }

    #[test]
    fn the_nodes_own_file_never_replaces_a_log_or_a_replica() {
        let unlisted = [FileState::Own { has_replica: false }, FileState::Unrecorded { has_replica: false }];
        for rdb in unlisted.into_iter().chain([FileState::Removed]) {
            assert_eq!(decide(StoredState { rdb, ..ALONE }, true, false), Decision::Import);
            for keeps_log in [false, true] {
                assert_eq!(decide(StoredState { rdb, ..LOGGED }, keeps_log, false), Decision::Recover);
                assert_eq!(decide(StoredState { rdb, ..REPLICATED }, keeps_log, true), Decision::Recover);
            }
        }
    }
}
