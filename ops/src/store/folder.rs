//! The store's folder, and the files in it that are not sled's.
//!
//! | name | purpose |
//! |---|---|
//! | `lock` | Locked by the process that uses the store. |
//! | `format` | The version of the format, as text. |
//! | `importing` | Exists until the old state file has been imported completely. |
//! | `reserve` | Space that is released to open the database on a full disk. |
//! | `sled/` | The database. |

use super::{
    error::{Fault, StoreError},
    format::VERSION,
};
use std::{
    fs::{self, File, TryLockError},
    io::{self, ErrorKind, Write},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// A process that is exiting may hold its lock a moment longer.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

const DATABASE: &str = "sled";
const IMPORT_MARKER: &str = "importing";

/// Returns the folder that belongs to a state file: `ops.db` for `ops.json`, and otherwise the name with `.db` appended.
pub(super) fn path_beside(state_file: &Path) -> PathBuf {
    if state_file.extension().is_some_and(|extension| extension == "json") {
        return state_file.with_extension("db");
    }
    let mut path = state_file.as_os_str().to_owned();
    path.push(".db");
    path.into()
}

/// Returns true if a folder has no database, or only part of an import.
pub(super) fn needs_import(path: &Path) -> bool {
    matches!(path.join(DATABASE).try_exists(), Ok(false)) || path.join(IMPORT_MARKER).exists()
}

/// Locks a file until it is closed. Returns false if another handle keeps it locked.
pub(super) fn try_lock(file: &File) -> io::Result<bool> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match file.try_lock() {
            Ok(()) => return Ok(true),
            Err(TryLockError::Error(error)) => return Err(error),
            Err(TryLockError::WouldBlock) if Instant::now() >= deadline => return Ok(false),
            Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(10)),
        }
    }
}

/// A store's folder, which this process has locked.
pub(super) struct Folder {
    path: PathBuf,
    _lock: File,
}

impl Folder {
    /// Creates the folder if necessary, locks it, and checks its format.
    pub(super) fn open(path: &Path) -> Result<Folder, Fault> {
        let lock = create_with_lock_file(path).map_err(|cause| match cause.kind() {
            // These are mistakes in the path, which waiting does not fix.
            ErrorKind::NotFound
            | ErrorKind::NotADirectory
            | ErrorKind::PermissionDenied
            | ErrorKind::InvalidFilename => StoreError::Folder { folder: path.to_owned(), cause }.into(),
            // Under an existing store, a file system becomes read-only because it has failed.
            ErrorKind::ReadOnlyFilesystem if !path.exists() => {
                StoreError::Folder { folder: path.to_owned(), cause }.into()
            }
            _ => Fault::Io(cause),
        })?;
        if !try_lock(&lock)? {
            return Err(StoreError::InUse { folder: path.to_owned() }.into());
        }
        let folder = Folder { path: path.to_owned(), _lock: lock };
        folder.check_format()?;
        Ok(folder)
    }

    fn check_format(&self) -> Result<(), Fault> {
        let path = self.path.join("format");
        let text = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound && !self.database_path().exists() => {
                return Ok(());
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            text => text?,
        };
        match String::from_utf8_lossy(&text).trim().parse() {
            Ok(VERSION) => Ok(()),
            Ok(version) if version > VERSION => {
                Err(StoreError::NewerFormat { folder: self.path.clone(), version }.into())
            }
            _ => Err(StoreError::UnknownFormat { path }.into()),
        }
    }

    pub(super) fn database_path(&self) -> PathBuf {
        self.path.join(DATABASE)
    }

    /// Prepares the folder for an empty database, and discards what an interrupted import has left.
    pub(super) fn initialize(&self) -> io::Result<()> {
        self.write("format", &format!("{VERSION}\n"))?;
        self.write(IMPORT_MARKER, "")?;
        match fs::remove_dir_all(self.database_path()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    /// Records that the database is complete, so that the state file is never read again.
    pub(super) fn finish_import(&self) -> io::Result<()> {
        File::open(self.database_path())?.sync_all()?;
        match fs::remove_file(self.path.join(IMPORT_MARKER)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => File::open(&self.path)?.sync_all(),
        }
    }

    /// Replaces a file atomically and durably.
    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        let temporary = self.path.join(name).with_extension("new");
        let mut file = File::create(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(temporary, self.path.join(name))?;
        File::open(&self.path)?.sync_all()
    }
}

fn create_with_lock_file(path: &Path) -> io::Result<File> {
    // Incidents name keys and tenants, so only the owner may read the folder.
    match fs::DirBuilder::new().mode(0o700).create(path) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ => File::options().create(true).append(true).open(path.join("lock")),
    }
}
