//! Applies `append_log_dir`, and keeps a node from starting without its append-only log because that setting has changed.

use crate::config::File;
use anyhow::{Context, Result, ensure};
use predis_log::FileDirectory;
use predis_node::Io;
use std::{
    ffi::OsString,
    fs,
    io::{self, ErrorKind},
    os::unix::ffi::{OsStrExt, OsStringExt},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The log's directory within the data directory, unless `append_log_dir` is set.
const DEFAULT_DIRECTORY: &str = "append-log";

/// The file that every log has.
const MANIFEST_FILE: &str = "manifest";

/// The file in the data directory that has the last start's `append_log_dir`, if it was set.
const LOCATION_FILE: &str = "append-log-location";

/// Gives a node the configured directory for its log. The data directory must be locked.
pub(crate) fn attach(io: &mut Io, file: &File) -> Result<()> {
    let configured = file.append_log_dir.as_deref().map(std::path::absolute).transpose()?;
    update_location(&file.data_dir, configured.as_deref())?;
    if let Some(path) = configured {
        // A wrong path should stop the start, rather than the writes on the day when the log is turned on.
        fs::create_dir_all(&path)
            .and_then(|()| sync(path.parent().unwrap_or(&path)))
            .with_context(|| format!("cannot create --append-log-dir {}", path.display()))?;
        io.log_directory = Arc::new(FileDirectory::new(path));
    }
    Ok(())
}

/// Records where the log is from now on. Fails if that would leave a log behind.
fn update_location(data_dir: &Path, configured: Option<&Path>) -> Result<()> {
    let record = data_dir.join(LOCATION_FILE);
    let recorded = match fs::read(&record) {
        Ok(bytes) => Some(PathBuf::from(OsString::from_vec(bytes))),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => return Err(error).with_context(|| format!("cannot read {}", record.display())),
    };
    if recorded.as_deref() == configured {
        return Ok(());
    }
    let default = data_dir.join(DEFAULT_DIRECTORY);
    let previous = recorded.as_deref().unwrap_or(&default);
    let current = configured.unwrap_or(&default);
    ensure!(
        current.join(MANIFEST_FILE).exists() || !previous.join(MANIFEST_FILE).exists(),
        "the append-only log is in {}: move its files to {}, or name its directory with --append-log-dir",
        previous.display(),
        current.display()
    );
    let updated = match configured {
        Some(path) => fs::write(&record, path.as_os_str().as_bytes()).and_then(|()| sync(&record)),
        None => fs::remove_file(&record),
    };
    updated.and_then(|()| sync(data_dir)).with_context(|| format!("cannot update {}", record.display()))
}

fn sync(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_changes_only_together_with_the_files() {
        let directory = tempfile::tempdir().unwrap();
        let data_dir = directory.path();
        let default = data_dir.join(DEFAULT_DIRECTORY);
        let other = data_dir.join("other");
        fs::create_dir(&default).unwrap();
        fs::write(default.join(MANIFEST_FILE), "").unwrap();
        for (from, to, configured) in [(&default, &other, Some(other.as_path())), (&other, &default, None)] {
            let error = update_location(data_dir, configured).unwrap_err().to_string();
            assert!(error.contains(&format!("is in {}:", from.display())), "{error}");
            fs::rename(from, to).unwrap();
            update_location(data_dir, configured).unwrap();
        }
    }
}
