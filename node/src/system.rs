//! The operating system's implementation of [`Io`]: TCP, CLOCK_BOOTTIME and a data directory.
//!
//! Production, `predis up` and tests over real sockets pass it to [`crate::boot`].

mod orphans;

pub use orphans::Orphaned;
pub use predis_io::system::{SystemClock, Tcp, listen_locally};

use crate::{identity, io::Io};
use predis_device::Rings;
use predis_io::{Directory, Disk, FileDirectory, MemoryDirectory, MemoryDisk, NameCache, Worker};
use predis_log::DEFAULT_DIRECTORY;
use predis_raft::FileDisk;
use predis_types::{Clock, Rng, SplitMix64, probe::NoProbe};
use std::{
    fs::DirBuilder,
    io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

/// The file in the data directory that holds the first user's token, if the cluster requires authentication. The program that
/// bootstraps the cluster writes it. The node needs the name only so that it does not take the file for another program's.
pub const ADMIN_TOKEN_FILE: &str = "admin.token";

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// The directory cannot be created, listed or written.
    #[error("data directory {path} cannot be used")]
    Unusable {
        /// The directory's path.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The directory contains files of another program.
    #[error(
        "data directory {path} contains {found:?}, which does not belong to Predis: use a dedicated \
         directory"
    )]
    Foreign {
        /// The directory's path.
        path: PathBuf,
        /// The name of one foreign file.
        found: String,
    },
    /// The control plane's threads cannot be started.
    #[error("cannot start threads")]
    NoThreads(#[source] io::Error),
    /// Another process has locked the directory.
    #[error("data directory {path} is in use by another process")]
    InUse {
        /// The directory's path.
        path: PathBuf,
    },
}

/// Opens the data directory, creating it if necessary, and returns an [`Io`] that uses it.
///
/// # Errors
/// See [`DataDirError`].
pub fn open(data_dir: &Path) -> Result<Io, DataDirError> {
    let unusable = |source| DataDirError::Unusable { path: data_dir.to_owned(), source };
    // Only the owner may read the directory, because it holds token digests and the secret hash key.
    DirBuilder::new().recursive(true).mode(0o700).create(data_dir).map_err(unusable)?;
    ensure_not_foreign(data_dir)?;
    let disk = open_disk(data_dir)?;
    let data_directory = Arc::new(disk.directory());
    with_disk(data_dir, Arc::new(disk), data_directory)
}

/// Returns an [`Io`] that keeps the node's identity and metadata in memory, so that `data_dir` need not exist.
///
/// # Errors
/// Fails if threads cannot be started.
pub fn open_in_memory(data_dir: &Path) -> Result<Io, DataDirError> {
    let disk = Arc::new(MemoryDisk::new());
    Ok(Io {
        scratch_directory: Arc::new(MemoryDirectory::default()),
        ..with_disk(data_dir, disk.clone(), disk)?
    })
}

fn with_disk(
    data_dir: &Path,
    disk: Arc<dyn Disk>,
    data_directory: Arc<dyn Directory>,
) -> Result<Io, DataDirError> {
    Ok(Io {
        binder: Arc::new(Tcp),
        connector: Arc::new(NameCache::new(Tcp)),
        clock: Arc::new(SystemClock),
        rng: Mutex::new(os_rng()),
        rdb_directory: data_directory.clone(),
        scratch_directory: data_directory.clone(),
        data_directory,
        disk,
        log_directory: Arc::new(FileDirectory::new(data_dir.join(DEFAULT_DIRECTORY))),
        machine_memory_bytes: predis_server::stats::process::system_bytes(),
        worker: Arc::new(Threads),
        control: Some(crate::ControlRuntime::start().map_err(DataDirError::NoThreads)?),
        device: None,
        unixsocket: None,
        rings: Rings::new(0),
        probe: Arc::new(NoProbe),
    })
}

fn open_disk(data_dir: &Path) -> Result<FileDisk, DataDirError> {
    FileDisk::open(data_dir).map_err(|source| {
        let path = data_dir.to_owned();
        if source.kind() == io::ErrorKind::WouldBlock || source.to_string().contains("could not acquire lock")
        {
            DataDirError::InUse { path }
        } else {
            DataDirError::Unusable { path, source }
        }
    })
}

/// The file descriptors that a node needs besides those of its clients: for listeners, members, metrics and files.
const RESERVED_DESCRIPTORS: u64 = 128;

/// Extra file descriptors for the connections between proxies and primaries, and for those in their handshake, which do not count
/// as clients. They are reserved only as far as the hard limit allows.
const SPARE_DESCRIPTORS: u64 = 1 << 18;

/// Raises the soft limit on open files as far as necessary and possible, and returns how many of the `wanted` client
/// connections fit within it.
pub fn affordable_clients(wanted: usize) -> usize {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let needed = (wanted as u64).saturating_add(RESERVED_DESCRIPTORS);
    let limit = getrlimit(Resource::Nofile);
    let mut soft = limit.current.unwrap_or(u64::MAX);
    let preferred = needed.saturating_add(SPARE_DESCRIPTORS);
    if soft < preferred {
        let raised = preferred.min(limit.maximum.unwrap_or(u64::MAX));
        if setrlimit(Resource::Nofile, Rlimit { current: Some(raised), maximum: limit.maximum }).is_ok() {
            soft = raised;
        }
    }
    let affordable = soft.saturating_sub(RESERVED_DESCRIPTORS).clamp(1, wanted as u64);
    usize::try_from(affordable).unwrap_or(wanted)
}

/// Disables core dumps, which would contain keys, values and secrets, and prevents other processes of the same user from
/// reading this one's memory.
///
/// # Errors
/// Fails if the operating system denies the change.
pub fn forbid_core_dumps() -> io::Result<()> {
    use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    Ok(())
}

/// Rejects a directory that contains other files, but no state of a node.
fn ensure_not_foreign(path: &Path) -> Result<(), DataDirError> {
    let unusable = |source| DataDirError::Unusable { path: path.to_owned(), source };
    let mut foreign = None;
    for entry in std::fs::read_dir(path).map_err(unusable)? {
        let name = entry.map_err(unusable)?.file_name().to_string_lossy().into_owned();
        match name.as_str() {
            identity::FILE | "raft" => return Ok(()),
            // The token is written before the bootstrap, so it does not prove that the directory belongs to a node.
            ADMIN_TOKEN_FILE | "lost+found" => {}
            // A separate disk for the append-only log may be mounted here before the first start.
            DEFAULT_DIRECTORY => {}
            _ => foreign = foreign.or(Some(name)),
        }
    }
    match foreign {
        Some(found) => Err(DataDirError::Foreign { path: path.to_owned(), found }),
        None => Ok(()),
    }
}

/// Returns a generator that is seeded by the operating system.
fn os_rng() -> Box<dyn Rng> {
    let mut seed = [0; 8];
    // Without flags, `getrandom` blocks until the entropy pool is ready, and then always fills a buffer this small.
    let filled = rustix::rand::getrandom(&mut seed, rustix::rand::GetRandomFlags::empty());
    if filled != Ok(seed.len()) {
        tracing::warn!("cannot get random bytes from the operating system: seeding from the clock");
        seed = SystemClock.mono_us().to_le_bytes();
    }
    Box::new(SplitMix64::new(u64::from_le_bytes(seed)))
}

/// Runs work on Tokio's pool of blocking threads.
#[derive(Clone, Copy, Debug, Default)]
pub struct Threads;

impl Worker for Threads {
    fn run(&self, work: Box<dyn FnOnce() + Send>) {
        tokio::task::spawn_blocking(work);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_file_is_named_in_the_error() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("holiday.jpg"), "x").unwrap();
        let error = open(directory.path()).err().unwrap().to_string();
        assert!(error.contains("holiday.jpg"), "{error}");
    }

    #[test]
    fn proc_self_stays_readable_without_core_dumps() {
        use rustix::process::{DumpableBehavior, Resource, dumpable_behavior, getrlimit};
        forbid_core_dumps().unwrap();
        assert_eq!(dumpable_behavior().unwrap(), DumpableBehavior::NotDumpable);
        assert_eq!(getrlimit(Resource::Core).current, Some(0));
        // The INFO command reads these files, so they must stay readable.
        assert!(std::fs::read_to_string("/proc/self/status").is_ok());
        assert!(std::fs::read_to_string("/proc/self/stat").is_ok());
    }

    #[test]
    fn an_admin_token_before_the_bootstrap_is_not_foreign() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join(ADMIN_TOKEN_FILE), "x").unwrap();
        assert!(ensure_not_foreign(directory.path()).is_ok());
        std::fs::write(directory.path().join("holiday.jpg"), "x").unwrap();
        assert!(ensure_not_foreign(directory.path()).is_err());
    }

    #[test]
    fn a_directory_in_use_is_rejected() {
        let directory = tempfile::tempdir().unwrap();
        let first = open(directory.path()).unwrap();
        let second = open(directory.path()).err().unwrap();
        assert!(matches!(second, DataDirError::InUse { .. }), "{second}");
        drop(first);
    }

    #[test]
    fn a_path_that_cannot_be_a_directory_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = open(&file.path().join("data")).err().unwrap();
        assert!(matches!(error, DataDirError::Unusable { .. }), "{error}");
    }
}
