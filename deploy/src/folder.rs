//! A deployment's folder, closed to everybody but its owner. A file is written whole, and only if it differs.

use crate::{
    error::Error,
    render::{File, Reader},
    spec::{CustomerId, Spec},
};
use std::{
    fs::{self, DirBuilder, Permissions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, PermissionsExt, chown},
    path::{Path, PathBuf},
};

/// The image's own user.
const NONROOT: u32 = 65_532;

/// Containers run as whoever deploys, so that they can read its files; never as root.
pub(crate) fn container_user() -> u32 {
    Some(rustix::process::geteuid().as_raw()).filter(|user| *user != 0).unwrap_or(NONROOT)
}

/// One customer's.
pub struct Folder {
    root: PathBuf,
    customer: CustomerId,
}

impl Folder {
    /// Among the deployments in a folder; nothing is made yet.
    pub fn of(deployments: &Path, customer: &CustomerId) -> Folder {
        Folder { root: deployments.join(customer.to_string()), customer: customer.clone() }
    }

    /// Of something in it.
    pub fn path(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }

    /// What was deployed last, if anything was.
    ///
    /// # Errors
    /// When that cannot be read.
    pub fn spec(&self) -> Result<Option<Spec>, Error> {
        let path = self.path("deployment.json");
        if !path.try_exists().map_err(|error| Error::at(&path, error))? {
            return Ok(None);
        }
        let spec: Spec =
            serde_json::from_str(&self.read("deployment.json")?).map_err(|error| Error::at(&path, error))?;
        if spec.customer != self.customer {
            return Err(Error::at(
                &path,
                format_args!(
                    "belongs to customer {}: a deployment folder cannot be copied for another customer",
                    spec.customer
                ),
            ));
        }
        Ok(Some(spec))
    }

    pub(crate) fn read(&self, path: &str) -> Result<String, Error> {
        let text = fs::read_to_string(self.path(path)).map_err(|error| Error::at(&self.path(path), error))?;
        Ok(text.trim_start_matches('\u{feff}').to_owned())
    }

    /// Makes it, and keeps other runs out until the result is dropped.
    pub(crate) fn lock(&self) -> Result<fs::File, Error> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&self.root);
        let closed = made.and_then(|()| fs::set_permissions(&self.root, Permissions::from_mode(0o700)));
        let folder =
            closed.and_then(|()| fs::File::open(&self.root)).map_err(|error| Error::at(&self.root, error))?;
        folder.try_lock().map_err(|_| Error::at(&self.root, "locked by another predis deploy process"))?;
        Ok(folder)
    }

    /// Whether the file had to be written.
    pub(crate) fn write(&self, file: &File) -> Result<bool, Error> {
        let (path, mode) = (self.path(&file.path), Permissions::from_mode(file.mode()));
        let write = || -> io::Result<bool> {
            if fs::read(&path).is_ok_and(|there| there == file.text.as_bytes()) {
                return fs::set_permissions(&path, mode).map(|()| false);
            }
            let parent = path.parent().unwrap_or(&self.root);
            fs::create_dir_all(parent)?;
            // Containers of other users enter the folders that they are given, whatever the umask.
            for folder in parent.ancestors().take_while(|folder| *folder != self.root) {
                fs::set_permissions(folder, Permissions::from_mode(0o755))?;
            }
            let mut new = tempfile::NamedTempFile::new_in(parent)?;
            new.write_all(file.text.as_bytes())?;
            new.as_file().set_permissions(mode)?;
            chown(new.path(), (file.reader == Reader::Container).then(container_user), None)?;
            new.as_file().sync_all()?;
            new.persist(&path)?;
            Ok(true)
        };
        write().map_err(|error| Error::at(&path, error))
    }

    /// Makes a folder that a container writes to.
    pub(crate) fn lend(&self, path: &str) -> Result<(), Error> {
        let path = self.path(path);
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        made.and_then(|()| chown(&path, Some(container_user()), None))
            .map_err(|error| Error::at(&path, error))
    }

    /// Removes a folder in it, or by the empty path all of it.
    pub(crate) fn remove(&self, path: &str) -> Result<(), Error> {
        match fs::remove_dir_all(self.path(path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::at(&self.path(path), error)),
            _ => Ok(()),
        }
    }
}
