//! A deployment's folder, which only its owner can enter. A file is replaced atomically, and only if it differs.

use crate::{
    error::Error,
    render::{File, Reader},
    spec::{CustomerId, Spec},
};
use std::{
    fs::{self, DirBuilder, Permissions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, chown, lchown},
    path::{Path, PathBuf},
};

/// The image's default user.
const NONROOT: u32 = 65_532;

/// Exists once the cluster has passed its checks. From then on it may hold keys, so it is only changed by rollouts.
const STARTED: &str = "started";

/// Returns the user that containers run as: the one who deploys, so that they can read its files, but never root.
pub(crate) fn container_user() -> u32 {
    Some(rustix::process::geteuid().as_raw()).filter(|user| *user != 0).unwrap_or(NONROOT)
}

/// The folder of one customer's deployment.
pub struct Folder {
    root: PathBuf,
    customer: CustomerId,
}

impl Folder {
    /// Returns the customer's folder within `deployments`, without creating it.
    pub fn of(deployments: &Path, customer: &CustomerId) -> Folder {
        Folder { root: deployments.join(customer.to_string()), customer: customer.clone() }
    }

    /// Returns the full path of a file in the folder.
    pub fn path(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }

    /// Returns the spec of the last run, or `None` for a new deployment.
    ///
    /// # Errors
    /// Fails if `deployment.json` is unreadable or belongs to another customer.
    pub fn spec(&self) -> Result<Option<Spec>, Error> {
        if !self.has("deployment.json")? {
            return Ok(None);
        }
        let path = self.path("deployment.json");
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

    /// Returns true if the cluster has passed its checks at least once.
    pub fn is_started(&self) -> bool {
        self.path(STARTED).exists()
    }

    pub(crate) fn mark_started(&self) -> Result<(), Error> {
        self.create_container_dir(STARTED)
    }

    pub(crate) fn has(&self, path: &str) -> Result<bool, Error> {
        let path = self.path(path);
        path.try_exists().map_err(|error| Error::at(&path, error))
    }

    pub(crate) fn read(&self, path: &str) -> Result<String, Error> {
        let text = fs::read_to_string(self.path(path)).map_err(|error| Error::at(&self.path(path), error))?;
        Ok(text.trim_start_matches('\u{feff}').to_owned())
    }

    /// Creates the folder, and keeps other runs out until the result is dropped.
    pub(crate) fn lock(&self) -> Result<fs::File, Error> {
        let open = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.root)?;
            fs::set_permissions(&self.root, Permissions::from_mode(0o700))?;
            fs::File::open(&self.root)
        };
        let folder = open().map_err(|error| Error::at(&self.root, error))?;
        folder.try_lock().map_err(|_| Error::at(&self.root, "locked by another predis deploy process"))?;
        Ok(folder)
    }

    /// Writes a file unless it is up to date. Returns true if it was written.
    pub(crate) fn write(&self, file: &File) -> Result<bool, Error> {
        if file.is_editable && self.has(&file.path)? {
            return Ok(false);
        }
        let path = self.path(&file.path);
        let mode = Permissions::from_mode(file.mode());
        let write = || -> io::Result<bool> {
            if fs::read(&path).is_ok_and(|existing| existing == file.text.as_bytes()) {
                return fs::set_permissions(&path, mode).map(|()| false);
            }
            let parent = path.parent().unwrap_or(&self.root);
            fs::create_dir_all(parent)?;
            // Containers that run as other users must be able to enter the folders that they mount, whatever the umask.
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

    /// Writes a file that holds no secret, like [`Folder::write`].
    pub(crate) fn write_text(&self, path: &str, text: &str) -> Result<bool, Error> {
        self.write(&File {
            path: path.to_owned(),
            text: text.to_owned(),
            reader: Reader::Any,
            is_editable: false,
        })
    }

    /// Creates a folder that a container can write to.
    pub(crate) fn create_container_dir(&self, path: &str) -> Result<(), Error> {
        let path = self.path(path);
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&path);
        created
            .and_then(|()| chown(&path, Some(container_user()), None))
            .map_err(|error| Error::at(&path, error))
    }

    /// Makes the containers' user the owner of the regular files in a subfolder, so that it can read those that the customer
    /// has added with mode 600. Returns their paths within the deployment's folder, sorted.
    pub(crate) fn share_with_containers(&self, subfolder: &str) -> Result<Vec<PathBuf>, Error> {
        let folder = self.path(subfolder);
        let mut paths = Vec::new();
        for entry in fs::read_dir(&folder).map_err(|error| Error::at(&folder, error))? {
            let entry = entry.map_err(|error| Error::at(&folder, error))?;
            let metadata = entry.metadata().map_err(|error| Error::at(&entry.path(), error))?;
            if !metadata.is_file() {
                continue;
            }
            let is_world_readable = metadata.mode() & 0o004 != 0;
            if !is_world_readable && metadata.uid() != container_user() {
                lchown(entry.path(), Some(container_user()), None)
                    .map_err(|error| Error::at(&entry.path(), error))?;
            }
            paths.push(Path::new(subfolder).join(entry.file_name()));
        }
        paths.sort();
        Ok(paths)
    }

    /// Removes the folder if nothing has been written to it.
    pub(crate) fn remove_if_empty(&self) {
        // This fails for a folder that has files, which is the intent.
        let _ = fs::remove_dir(&self.root);
    }

    /// Removes a subfolder, or the whole folder if `path` is empty.
    pub(crate) fn remove(&self, path: &str) -> Result<(), Error> {
        match fs::remove_dir_all(self.path(path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::at(&self.path(path), error)),
            _ => Ok(()),
        }
    }
}
