//! Creates the missing parent directories of a new backup, and removes them again if the backup fails.

use anyhow::anyhow;
use predis_cli_common::failure::Failure;
use predis_storage::Directory;
use std::{
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

/// The directories that were created, outermost first.
#[derive(Debug, Default)]
pub(super) struct Parents(Vec<PathBuf>);

impl Parents {
    /// Creates the missing parents of a directory on disk. A bucket needs none.
    pub(super) fn of(directory: &Directory) -> Result<Parents, Failure> {
        directory.as_local().map_or(Ok(Parents::default()), Parents::make).map_err(|error| {
            Failure::failed(anyhow!("--to: cannot create the parent directories of {directory}: {error}"))
        })
    }

    /// Creates the missing parents of `directory` with mode 0700.
    ///
    /// # Errors
    /// Fails if one cannot be created. Those created so far are then removed.
    fn make(directory: &Path) -> io::Result<Parents> {
        let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
        let missing: Vec<&Path> = directory.ancestors().skip(1).take_while(is_missing).collect();
        let mut parents = Parents::default();
        for path in missing.into_iter().rev() {
            if let Err(error) = parents.make_one(path) {
                parents.give_up();
                return Err(error);
            }
        }
        Ok(parents)
    }

    fn make_one(&mut self, path: &Path) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(path) {
            Ok(()) => self.0.push(path.to_owned()),
            // Another process created it first.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
            Err(error) => return Err(error),
        }
        // Sync the parent, so that a crash cannot lose the new directory entry and the backup with it.
        let above = path.parent().filter(|above| !above.as_os_str().is_empty());
        File::open(above.unwrap_or(Path::new(".")))?.sync_all()
    }

    /// Removes the created directories that are still empty.
    pub(super) fn give_up(&self) {
        for path in self.0.iter().rev() {
            // This fails, as intended, if something else was put there in the meantime.
            let _ = fs::remove_dir(path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn what_is_missing_is_made_and_goes_again_unless_it_is_used() {
        let root = tempfile::tempdir().unwrap();
        let backup = root.path().join("a/b/c");
        let parents = Parents::make(&backup).unwrap();
        let mode = backup.parent().unwrap().metadata().unwrap().permissions().mode() & 0o777;
        assert!(mode == 0o700 && !backup.exists());
        assert!(Parents::make(&backup).unwrap().0.is_empty(), "they are there");
        fs::write(root.path().join("a/note"), "").unwrap();
        parents.give_up();
        assert!(root.path().join("a/note").exists() && !root.path().join("a/b").exists());

        let below_a_file = root.path().join("a/note/b/c");
        assert!(Parents::make(&below_a_file).is_err());
        assert!(Parents::make(Path::new("here")).unwrap().0.is_empty());
    }
}
