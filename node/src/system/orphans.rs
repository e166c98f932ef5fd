//! Handles a data directory that has a node's state, but has lost the identity file.
//!
//! Such a directory would pass for empty, and the new node would overwrite the keys.

use super::{DataDirError, SystemClock, open_disk};
use crate::identity::{self, Identity};
use predis_io::{Disk, Pending};
use predis_log::{DEFAULT_DIRECTORY, LOCATION_FILE};
use predis_persistence::{append_log::PROFILES_FILE, saving};
use predis_raft::{SNAPSHOT_FILE, last_known_state};
use predis_types::Clock;
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// A data directory that has a node's state but no `node.json`. It stays locked while this value lives.
pub struct Orphaned {
    data_dir: PathBuf,
    disk: Arc<dyn Disk>,
    has_saved_keys: bool,
    /// The directory of the append-only log, if the node had one.
    log_dir: Option<PathBuf>,
}

impl Orphaned {
    /// Checks whether `data_dir` has a node's state but no identity file, and returns `None` otherwise. `log_dir` is the
    /// configured directory of the append-only log.
    ///
    /// # Errors
    /// See [`DataDirError`].
    pub fn find(data_dir: &Path, log_dir: Option<&Path>) -> Result<Option<Orphaned>, DataDirError> {
        // An error is ignored here, because `system::open` reports a directory that cannot be listed.
        let names = names_in(data_dir).unwrap_or_default();
        let has_content = |name| fs::metadata(data_dir.join(name)).map_or(true, |file| file.len() > 0);
        let has_saved_keys = names.iter().any(|name| saving::is_segment(name) && has_content(name))
            || fs::read(data_dir.join(saving::INDEX)).is_ok_and(|index| saving::has_replica_in_rdb(&index));
        let default_log_dir = data_dir.join(DEFAULT_DIRECTORY);
        let has_default_log =
            names_in(&default_log_dir).unwrap_or_default().iter().any(|name| predis_log::is_log_file(name));
        let has = |wanted| names.iter().any(|name| name == wanted);
        if has(identity::FILE) || !(has("raft") || has_saved_keys || has_default_log) {
            return Ok(None);
        }
        let disk: Arc<dyn Disk> = Arc::new(open_disk(data_dir)?);
        let was_logging = disk
            .get_file(LOCATION_FILE)
            .map_or(true, |location| location.is_some_and(|path| !path.is_empty()));
        let log_dir = log_dir
            .filter(|_| was_logging)
            .map(Path::to_owned)
            .or(has_default_log.then_some(default_log_dir));
        let was_member = last_known_state(&disk).map_or(true, |state| state.cluster().is_some());
        let orphaned = Orphaned { data_dir: data_dir.to_owned(), disk, has_saved_keys, log_dir };
        Ok((was_member || orphaned.has_keys()).then_some(orphaned))
    }

    /// Returns true if the directory has saved keys or an append-only log.
    pub fn has_keys(&self) -> bool {
        self.has_saved_keys || self.log_dir.is_some()
    }

    /// Rebuilds the identity of a node that was its cluster's only member, and returns the file that it was written to. The
    /// operator has to put it in place, because whatever removed the original may have removed more.
    pub fn rebuild_identity(&self) -> Pending<'_, Option<String>> {
        Box::pin(async move {
            let state = last_known_state(&self.disk).ok().filter(|state| state.nodes().len() == 1)?;
            let member = state.nodes().values().next()?;
            let mut identity = Identity::joined(state.cluster()?.id, member.id, BTreeMap::new(), 0);
            identity.boots = member.incarnation.0;
            let name = format!("{}.rebuilt", identity::FILE);
            self.disk.put_file(&name, serde_json::to_vec_pretty(&identity).ok()?).await.ok()?;
            Some(self.data_dir.join(name).display().to_string())
        })
    }

    /// Moves the earlier node's files into a new folder, so that a new node can use the directory.
    ///
    /// # Errors
    /// Fails if a file cannot be moved.
    pub fn set_aside(self) -> Result<(), DataDirError> {
        let folder = format!("{}{}", saving::SET_ASIDE_PREFIX, SystemClock.wall_ms() / 1000);
        // The append-only log may be on another file system, so its files move to a folder inside the log directory.
        if let Some(log_dir) = self.log_dir.as_ref().filter(|log_dir| log_dir.exists()) {
            move_into(log_dir, &folder, |name| predis_log::is_log_file(name) || name == PROFILES_FILE)?;
        }
        // The operator's own files, such as certificates, stay where they are.
        move_into(&self.data_dir, &folder, |name| {
            saving::is_segment(name) || ["raft", SNAPSHOT_FILE, saving::INDEX, LOCATION_FILE].contains(&name)
        })?;
        // Recreate `raft/`. Without it, the node would take the remaining files for another program's and reject the directory.
        open_disk(&self.data_dir)?;
        tracing::warn!(
            folder = self.data_dir.join(&folder).display().to_string(),
            "{} is missing: set the other files aside, and starting as a new node",
            identity::FILE
        );
        Ok(())
    }
}

fn names_in(directory: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn move_into(directory: &Path, folder: &str, is_moved: impl Fn(&str) -> bool) -> Result<(), DataDirError> {
    let folder = directory.join(folder);
    let move_all = || {
        fs::create_dir_all(&folder)?;
        let mut names = names_in(directory)?;
        // Raft's state goes last, so that the next start notices an interrupted move.
        names.sort_by_key(|name| name == "raft");
        for name in names.iter().filter(|name| is_moved(name)) {
            fs::rename(directory.join(name), folder.join(name))?;
        }
        File::open(&folder)?.sync_all()?;
        File::open(directory)?.sync_all()
    };
    move_all().map_err(|source| DataDirError::Unusable { path: directory.to_owned(), source })
}
