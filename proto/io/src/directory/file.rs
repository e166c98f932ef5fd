//! A directory of the operating system. Every operation runs on a thread for blocking work.

use super::{Capacity, Directory, FileOperation, WriteError, if_found};
use bytes::Bytes;
use predis_types::lock;
use rustix::io::Errno;
use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File, TryLockError},
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
};

/// The largest unit in which Linux caches a file. It drops only whole units.
const CACHE_UNIT_BYTES: u64 = 2 << 20;

/// A directory on a real disk.
pub struct FileDirectory(Arc<Shared>);

struct Shared {
    path: PathBuf,
    /// The permissions of new files, before the umask.
    file_mode: u32,
    /// The directory itself, once it is locked.
    lock: Mutex<Option<File>>,
    /// The file that was written last. It stays open, so that a sync reports the errors of earlier writes.
    open: Mutex<Option<(PathBuf, Arc<File>)>>,
}

impl FileDirectory {
    /// Refers to a directory, which need not exist yet. Only their owner can read its new files.
    pub fn new(path: PathBuf) -> FileDirectory {
        FileDirectory::with_file_mode(path, 0o600)
    }

    /// Like [`FileDirectory::new`], but new files get the permissions in `file_mode` that the umask allows.
    pub fn with_file_mode(path: PathBuf, file_mode: u32) -> FileDirectory {
        FileDirectory(Arc::new(Shared { path, file_mode, lock: Mutex::default(), open: Mutex::default() }))
    }

    /// Runs `work` with the path of a file, and adds that path to its error.
    fn run<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&Shared, &Path) -> io::Result<T> + Send + 'static,
    ) -> FileOperation<T> {
        let shared = self.0.clone();
        let path = shared.path_of(name);
        let work = move || work(&shared, &path).map_err(|error| with_path(&path, &error));
        Box::pin(async { tokio::task::spawn_blocking(work).await? })
    }
}

impl Shared {
    fn path_of(&self, name: &str) -> PathBuf {
        if name.is_empty() { self.path.clone() } else { self.path.join(name) }
    }

    fn open_for_writing(&self, path: &Path) -> io::Result<Arc<File>> {
        let mut open = lock(&self.open);
        if let Some((_, file)) = open.as_ref().filter(|(open_path, _)| open_path == path) {
            return Ok(file.clone());
        }
        let file = Arc::new(File::options().write(true).open(path)?);
        *open = Some((path.to_owned(), file.clone()));
        Ok(file)
    }

    fn close(&self, path: &Path) {
        lock(&self.open).take_if(|(open_path, _)| open_path == path);
    }
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    // The standard library has no kind for EIO, with which a disk reports a bad sector.
    let is_bad_sector = Errno::from_io_error(error) == Some(Errno::IO);
    let kind = if is_bad_sector { io::ErrorKind::InvalidData } else { error.kind() };
    io::Error::new(kind, format!("{}: {error}", path.display()))
}

/// Makes the creation, renaming and removal of the files in a directory durable.
///
/// # Errors
/// Fails if the directory cannot be opened or synced.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

impl Directory for FileDirectory {
    fn path_of(&self, name: &str) -> String {
        self.0.path_of(name).display().to_string()
    }

    fn lock(&self) -> FileOperation<()> {
        self.run("", |shared, path| {
            let mut held = lock(&shared.lock);
            if !path.exists() {
                DirBuilder::new().recursive(true).mode(0o700).create(path)?;
                sync_directory(&path.join(".."))?;
                *held = None;
            }
            if held.is_none() {
                let directory = File::open(path)?;
                directory.try_lock().map_err(|error| match error {
                    TryLockError::WouldBlock => {
                        io::Error::other("the directory is in use by another process")
                    }
                    TryLockError::Error(error) => error,
                })?;
                *held = Some(directory);
            }
            Ok(())
        })
    }

    fn list(&self) -> FileOperation<BTreeMap<String, u64>> {
        self.run("", |_, path| {
            let mut sizes = BTreeMap::new();
            for entry in if_found(fs::read_dir(path))?.into_iter().flatten() {
                let entry = entry?;
                // A temporary file may have been renamed since it was listed.
                if let Some(metadata) = if_found(fs::metadata(entry.path()))? {
                    sizes.insert(entry.file_name().to_string_lossy().into_owned(), metadata.len());
                }
            }
            Ok(sizes)
        })
    }

    fn names(&self) -> FileOperation<Vec<String>> {
        self.run("", |_, path| {
            let mut names = Vec::new();
            for entry in if_found(fs::read_dir(path))?.into_iter().flatten() {
                names.push(entry?.file_name().to_string_lossy().into_owned());
            }
            names.sort();
            Ok(names)
        })
    }

    fn size(&self, name: &str) -> FileOperation<u64> {
        self.run(name, |_, path| Ok(fs::metadata(path)?.len()))
    }

    fn read(&self, name: &str, offset: u64, len: u64) -> FileOperation<Bytes> {
        self.run(name, move |_, path| {
            let mut file = File::open(path)?;
            let len = len.min(file.metadata()?.len().saturating_sub(offset));
            let mut content = Vec::with_capacity(len as usize);
            file.seek(SeekFrom::Start(offset))?;
            file.take(len).read_to_end(&mut content)?;
            Ok(content.into())
        })
    }

    fn uncache(&self, name: &str, offset: u64) -> FileOperation<()> {
        self.run(name, move |_, path| {
            let file = File::open(path)?;
            // Only clean pages can be dropped. A failed sync also leaves them clean.
            let _ = file.sync_data();
            Ok(rustix::fs::fadvise(
                &file,
                offset - offset % CACHE_UNIT_BYTES,
                None,
                rustix::fs::Advice::DontNeed,
            )?)
        })
    }

    fn write(
        &self,
        name: &str,
        mut offset: u64,
        pieces: Vec<Bytes>,
        should_sync: bool,
    ) -> FileOperation<(), WriteError> {
        let written = self.run(name, move |shared, path| {
            let file = shared.open_for_writing(path)?;
            for piece in pieces {
                file.write_all_at(&piece, offset)?;
                offset += piece.len() as u64;
            }
            let synced = if should_sync { file.sync_data() } else { Ok(()) };
            Ok(synced.map_err(|error| WriteError::SyncFailed(with_path(path, &error))))
        });
        Box::pin(async { written.await? })
    }

    fn truncate(&self, name: &str, len: u64) -> FileOperation<()> {
        self.run(name, move |shared, path| {
            let file = shared.open_for_writing(path)?;
            file.set_len(len)?;
            file.sync_all()
        })
    }

    fn replace(&self, name: &str, content: Vec<u8>) -> FileOperation<()> {
        self.run(name, move |shared, path| {
            let temporary = path.with_extension("tmp");
            let replace = || {
                let mut options = File::options();
                options.write(true).create(true).truncate(true).mode(shared.file_mode);
                let mut file = options.open(&temporary)?;
                file.write_all(&content)?;
                file.sync_all()?;
                shared.close(path);
                fs::rename(&temporary, path)?;
                sync_directory(&shared.path)
            };
            // A partial file would keep the last of the disk's space.
            replace().inspect_err(|_| drop(fs::remove_file(&temporary)))
        })
    }

    fn rename(&self, name: &str, new_name: &str) -> FileOperation<()> {
        let new_name = new_name.to_owned();
        self.run(name, move |shared, path| {
            let new_path = path.with_file_name(new_name);
            shared.close(path);
            shared.close(&new_path);
            fs::rename(path, new_path)?;
            sync_directory(&shared.path)
        })
    }

    fn remove(&self, name: &str) -> FileOperation<()> {
        self.run(name, |shared, path| {
            shared.close(path);
            if_found(fs::remove_file(path))?.map_or(Ok(()), |()| sync_directory(&shared.path))
        })
    }

    fn preserve(&self, name: &str, folder: &str) -> FileOperation<()> {
        let source = self.0.path_of(name);
        let parent = self.0.path_of(folder);
        self.run(&format!("{folder}/{name}"), move |shared, target| {
            fs::create_dir_all(&parent)?;
            // A link needs no space, and replacing or removing the source does not affect it.
            match fs::hard_link(&source, target) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Err(error),
                // A file that cannot be read is of no use where it is.
                Err(_) if fs::read(&source).is_err() => fs::rename(&source, target)?,
                Err(_) => fs::copy(&source, target).and_then(|_| File::open(target)?.sync_all())?,
            }
            sync_directory(&parent)?;
            sync_directory(&shared.path)
        })
    }

    fn space(&self) -> FileOperation<Capacity> {
        self.run("", |_, path| {
            let stats = rustix::fs::statvfs(path)?;
            Ok(Capacity {
                free_bytes: stats.f_bavail.saturating_mul(stats.f_frsize),
                total_bytes: stats.f_blocks.saturating_mul(stats.f_frsize),
            })
        })
    }
}
