//! The folder of access logs. It is opened once, without following a symbolic link, and every file is named relative to that
//! handle. So nothing is written or removed elsewhere, even if the path changes.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Component, Path, PathBuf};

use chrono::{DateTime, NaiveDateTime};
use predis_model::access_log::{NAME_PREFIX, NAME_SUFFIX};
use rustix::fs::{self, AtFlags, Dir, FileType, Mode, OFlags};
use rustix::io::Errno;

const STAMP: &str = "%Y%m%d_%H%M%S";

/// The name of a file until it is complete.
const PARTIAL: &str = ".partial";

/// Why an export has failed.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The path may lead out of the root.
    #[error("the export path {0} must be inside {1} and must not contain `..` or a symbolic link")]
    Outside(PathBuf, PathBuf),
    /// Another process has locked the folder.
    #[error("another collector is already writing to {0}")]
    InUse(PathBuf),
    /// The disk must keep this many bytes free.
    #[error("writing to {0} would leave less than {1} bytes of free disk space: buffering files in memory")]
    Full(PathBuf, u64),
    /// A system call has failed.
    #[error("cannot write to {0}: {1}")]
    Io(PathBuf, io::Error),
}

/// An access log in the folder.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Log {
    /// The time in its name.
    pub(super) at_ms: u64,
    pub(super) name: String,
    pub(super) size_bytes: u64,
}

/// A folder that this process has locked.
pub struct Folder {
    directory: File,
    pub(super) path: PathBuf,
}

impl Folder {
    /// Opens a folder within `root`. Missing directories are created, with access only for their owner.
    ///
    /// # Errors
    /// See [`ExportError`].
    pub fn open(root: &Path, within: &Path) -> Result<Folder, ExportError> {
        let root = std::path::absolute(root).map_err(|error| ExportError::Io(root.into(), error))?;
        let outside = || ExportError::Outside(within.into(), root.clone());
        let parts = within.strip_prefix(&root).unwrap_or(within).components();
        if !parts.clone().all(|part| matches!(part, Component::Normal(_) | Component::CurDir)) {
            return Err(outside());
        }
        let path = root.join(within);
        let failed = |error: Errno| ExportError::Io(path.clone(), error.into());
        let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
        let mut directory = fs::open(&root, flags, Mode::empty())
            .map_err(|error| ExportError::Io(root.clone(), error.into()))?;
        for name in parts.map(Component::as_os_str) {
            match fs::statat(&directory, name, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(found) if FileType::from_raw_mode(found.st_mode).is_symlink() => return Err(outside()),
                Ok(_) => {}
                Err(_) => fs::mkdirat(&directory, name, Mode::RWXU).map_err(failed)?,
            }
            directory =
                fs::openat(&directory, name, flags | OFlags::NOFOLLOW, Mode::empty()).map_err(failed)?;
        }
        let directory = File::from(directory);
        directory.try_lock().map_err(|_| ExportError::InUse(path.clone()))?;
        Ok(Folder { directory, path })
    }

    pub(super) fn free_bytes(&self) -> io::Result<u64> {
        Ok(fs::fstatvfs(&self.directory).map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize))?)
    }

    /// Writes a log atomically, without replacing another, and returns its name.
    pub(super) fn write(&self, at_ms: u64, bytes: &[u8]) -> io::Result<String> {
        // A failed write may have left this file.
        let _ = self.remove(PARTIAL);
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut file = File::from(fs::openat(&self.directory, PARTIAL, flags, Mode::RUSR | Mode::WUSR)?);
        file.write_all(bytes)?;
        file.sync_all()?;
        let stamp = DateTime::from_timestamp_millis(at_ms as i64).unwrap_or_default().format(STAMP);
        let (mut name, mut number) = (format!("{NAME_PREFIX}{stamp}{NAME_SUFFIX}"), 1);
        while fs::statat(&self.directory, &name, AtFlags::SYMLINK_NOFOLLOW).is_ok() {
            number += 1;
            name = format!("{NAME_PREFIX}{stamp}_{number}{NAME_SUFFIX}");
        }
        fs::renameat(&self.directory, PARTIAL, &self.directory, &name)?;
        Ok(name)
    }

    /// Returns the logs, oldest first. Other files are ignored.
    pub(super) fn logs(&self) -> io::Result<Vec<Log>> {
        let log = |name: &str| {
            let (at, _) = NaiveDateTime::parse_and_remainder(
                name.strip_prefix(NAME_PREFIX)?.strip_suffix(NAME_SUFFIX)?,
                STAMP,
            )
            .ok()?;
            let size_bytes =
                fs::statat(&self.directory, name, AtFlags::SYMLINK_NOFOLLOW).ok()?.st_size as u64;
            Some(Log { at_ms: at.and_utc().timestamp_millis() as u64, name: name.to_owned(), size_bytes })
        };
        let mut logs = Vec::new();
        for entry in Dir::read_from(&self.directory)? {
            logs.extend(entry?.file_name().to_str().ok().and_then(log));
        }
        logs.sort_unstable();
        Ok(logs)
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        Ok(fs::unlinkat(&self.directory, name, AtFlags::empty())?)
    }
}
