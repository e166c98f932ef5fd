//! Implements [`Disk`] in a data directory. The Raft log and vote share one database, and everything else is a plain file.
//!
//! ```text
//! raft/log        a redb database, which syncs its file before a durable commit returns
//! snapshot, ...   files: written beside their final name, synced, renamed, and their directory synced
//! ```
//! The stored state depends on no other files. Every error names its file.

use super::{backend::Backend, sled};
use predis_io::{
    Directory, Disk, FileDirectory, Pending,
    directory::{if_found, sync_directory},
    disk::{Change, Pair, Space, check_sizes},
};
use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The size of redb's page cache.
const CACHE_BYTES: usize = 1 << 20;

type Table = TableDefinition<'static, &'static [u8], &'static [u8]>;

/// The [`Disk`] that stores Raft's log, vote and snapshot in a node's data directory.
#[derive(Clone)]
pub struct FileDisk {
    inner: Arc<Inner>,
}

struct Inner {
    directory: PathBuf,
    path: PathBuf,
    log: Database,
    backend: Backend,
}

impl FileDisk {
    /// Opens the directory, creates what is missing, and migrates the previous release's sled database.
    ///
    /// # Errors
    /// Fails if the directory cannot be written, or with [`io::ErrorKind::WouldBlock`] if another process has it open.
    pub fn open(directory: &Path) -> io::Result<FileDisk> {
        let folder = directory.join("raft");
        fs::create_dir_all(&folder)?;
        let path = folder.join("log");
        if !path.exists() {
            let legacy = sled::read(&folder)?;
            let new = folder.join("log.new");
            // An interrupted attempt to create the database may have left `log.new` behind.
            if_found(fs::remove_file(&new))?;
            let disk =
                FileDisk::with_backend(directory, new.clone(), Backend::of_file(File::create_new(&new)?)?)?;
            for (space, pairs) in legacy {
                disk.write(space, pairs.into_iter().map(|(key, value)| Change::Put(key, value)).collect())?;
            }
            disk.inner.sync()?;
            drop(disk);
            fs::rename(&new, &path)?;
            sync_directory(&folder)?;
            sync_directory(directory)?;
        }
        let file =
            File::options().read(true).write(true).open(&path).map_err(|error| in_file(&path, &error))?;
        // Reject a file that was truncated to nothing, because redb would silently create a new database in it.
        if file.metadata()?.len() == 0 {
            return Err(in_file(&path, &io::Error::other("it is empty")));
        }
        let disk = FileDisk::with_backend(directory, path, Backend::of_file(file)?)?;
        sled::remove(&folder)?;
        Ok(disk)
    }

    /// Returns a handle to the data directory. Only the umask restricts its files, so operators can let a backup job read them.
    pub fn directory(&self) -> FileDirectory {
        FileDirectory::with_file_mode(self.inner.directory.clone(), 0o666)
    }

    fn with_backend(directory: &Path, path: PathBuf, backend: Backend) -> io::Result<FileDisk> {
        let mut builder = Database::builder();
        builder.set_cache_size(CACHE_BYTES);
        let log =
            builder.create_with_backend(backend.clone()).map_err(|error| database_error(&path, error))?;
        let inner = Inner { directory: directory.to_owned(), path, log, backend };
        // Create both tables now, because redb fails to read a table that does not exist.
        inner.change(Durability::Immediate, |change| {
            for space in [Space::Log, Space::Vote] {
                change.open_table(table(space))?;
            }
            Ok(())
        })?;
        Ok(FileDisk { inner: Arc::new(inner) })
    }
}

fn table(space: Space) -> Table {
    TableDefinition::new(match space {
        Space::Log => "log",
        Space::Vote => "vote",
    })
}

impl Inner {
    fn read<R>(
        &self,
        space: Space,
        read: impl FnOnce(redb::ReadOnlyTable<&'static [u8], &'static [u8]>) -> Result<R, redb::Error>,
    ) -> io::Result<R> {
        let result = || read(self.log.begin_read()?.open_table(table(space))?);
        result().map_err(|error| database_error(&self.path, error))
    }

    fn change(
        &self,
        durability: Durability,
        change: impl FnOnce(&redb::WriteTransaction) -> Result<(), redb::Error>,
    ) -> io::Result<()> {
        let result = || -> Result<(), redb::Error> {
            let mut transaction = self.log.begin_write()?;
            transaction.set_durability(durability)?;
            change(&transaction)?;
            Ok(transaction.commit()?)
        };
        result().map_err(|error| database_error(&self.path, error))
    }

    /// Makes all earlier redb commits durable, by following them with a commit that syncs the file.
    fn sync(&self) -> io::Result<()> {
        let drain = || self.backend.drain().map_err(|error| in_file(&self.path, &error));
        // First retry the writes that a full disk left queued. Otherwise each failed sync would queue another commit.
        drain()?;
        self.change(Durability::Immediate, |_| Ok(()))?;
        drain()
    }
}

fn in_file(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("file {}: {error}", path.display()))
}

/// Converts a redb error to an I/O error that names the file.
fn database_error(path: &Path, error: impl Into<redb::Error>) -> io::Error {
    let (kind, cause) = match error.into() {
        redb::Error::DatabaseAlreadyOpen => (io::ErrorKind::WouldBlock, "another process has it open".into()),
        redb::Error::Io(error) => (error.kind(), error.to_string()),
        error => (io::ErrorKind::Other, error.to_string()),
    };
    io::Error::new(kind, format!("file {}: {cause}", path.display()))
}

impl Disk for FileDisk {
    fn get(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.inner.read(space, |table| Ok(table.get(key)?.map(|value| value.value().to_vec())))
    }

    fn range(&self, space: Space, from: &[u8], to: &[u8]) -> io::Result<Vec<Pair>> {
        if from >= to {
            return Ok(Vec::new());
        }
        self.inner.read(space, |table| {
            let pairs = table.range(from..to)?;
            pairs
                .map(|pair| pair.map(|(key, value)| (key.value().to_vec(), value.value().to_vec())))
                .collect::<Result<_, _>>()
                .map_err(Into::into)
        })
    }

    fn last(&self, space: Space) -> io::Result<Option<Pair>> {
        self.inner.read(space, |table| {
            Ok(table.last()?.map(|(key, value)| (key.value().to_vec(), value.value().to_vec())))
        })
    }

    fn write(&self, space: Space, changes: Vec<Change>) -> io::Result<()> {
        check_sizes(&changes)?;
        self.inner.change(Durability::None, |transaction| {
            let mut table = transaction.open_table(table(space))?;
            for change in &changes {
                match change {
                    Change::Put(key, value) => drop(table.insert(&key[..], &value[..])?),
                    Change::Remove(key) => drop(table.remove(&key[..])?),
                }
            }
            Ok(())
        })
    }

    fn sync(&self) -> Pending<'_, io::Result<()>> {
        let inner = self.inner.clone();
        Box::pin(async { tokio::task::spawn_blocking(move || inner.sync()).await? })
    }

    fn put_file<'a>(&'a self, name: &'a str, content: Vec<u8>) -> Pending<'a, io::Result<()>> {
        self.directory().replace(name, content)
    }

    fn get_file(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.inner.directory.join(name);
        match fs::read(&path) {
            Ok(content) => Ok(Some(content)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(in_file(&path, &error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redb::{BackendError, StorageBackend};
    use std::sync::Mutex;

    /// A simulated file that keeps only its synced content after a power loss, and whose disk can be full.
    #[derive(Clone, Debug, Default)]
    struct Volatile(Arc<Mutex<Content>>);

    #[derive(Debug, Default)]
    struct Content {
        now: Vec<u8>,
        synced: Vec<u8>,
        full: bool,
    }

    impl Volatile {
        fn after_power_loss(&self) -> Volatile {
            let synced = self.0.lock().unwrap().synced.clone();
            Volatile(Arc::new(Mutex::new(Content { now: synced.clone(), synced, full: false })))
        }

        fn disk(&self) -> io::Result<FileDisk> {
            FileDisk::with_backend(
                Path::new("/nowhere"),
                "/nowhere/raft/log".into(),
                Backend::new(self.clone(), None),
            )
        }
    }

    impl StorageBackend for Volatile {
        fn len(&self) -> Result<u64, BackendError> {
            Ok(self.0.lock().unwrap().now.len() as u64)
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            out.copy_from_slice(&self.0.lock().unwrap().now[offset as usize..][..out.len()]);
            Ok(())
        }

        fn set_len(&self, len: u64) -> Result<(), BackendError> {
            self.0.lock().unwrap().now.resize(len as usize, 0);
            Ok(())
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            let mut content = self.0.lock().unwrap();
            content.synced = content.now.clone();
            Ok(())
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            let mut content = self.0.lock().unwrap();
            if content.full {
                return Err(io::Error::from(io::ErrorKind::StorageFull).into());
            }
            content.now[offset as usize..][..data.len()].copy_from_slice(data);
            Ok(())
        }
    }

    fn put(disk: &FileDisk, key: u8, size_bytes: usize) -> io::Result<()> {
        disk.write(Space::Log, vec![Change::Put(vec![key], vec![key; size_bytes])])
    }

    fn keys(disk: &FileDisk) -> Vec<u8> {
        let pairs = disk.range(Space::Log, &[], &[255]).unwrap();
        pairs.iter().for_each(|(key, value)| assert!(value.iter().all(|byte| *byte == key[0])));
        pairs.iter().map(|(key, _)| key[0]).collect()
    }

    #[tokio::test]
    async fn synced_values_of_any_size_survive_a_power_loss() {
        let file = Volatile::default();
        let disk = file.disk().unwrap();
        for key in 0..20 {
            put(&disk, key, predis_io::disk::MAX_VALUE_BYTES).unwrap();
            disk.sync().await.unwrap();
            put(&disk, 100 + key, 100).unwrap();
            let after = file.after_power_loss().disk().unwrap();
            let synced: Vec<u8> = (0..=key).chain(100..100 + key).collect();
            assert_eq!(keys(&after), synced);
        }
    }

    #[tokio::test]
    async fn a_failed_write_is_an_error_that_names_the_file_and_the_cause() {
        let file = Volatile::default();
        let disk = file.disk().unwrap();
        file.0.lock().unwrap().full = true;
        let failed = match put(&disk, 1, 100_000) {
            Ok(()) => disk.sync().await,
            failed => failed,
        };
        let failed = failed.unwrap_err().to_string();
        assert!(
            failed.starts_with("file /nowhere/raft/log: ") && failed.contains("no storage space"),
            "{failed}"
        );
        assert!(disk.sync().await.is_err(), "nothing after it is safe either");
    }

    #[tokio::test]
    async fn a_full_disk_can_be_opened_and_gets_the_writes_once_it_has_space() {
        let file = Volatile::default();
        let disk = file.disk().unwrap();
        put(&disk, 0, 100).unwrap();
        disk.sync().await.unwrap();

        let file = file.after_power_loss();
        file.0.lock().unwrap().full = true;
        let disk = file.disk().unwrap();
        // This overflows redb's page cache, so reads must find the data among the writes that the full disk left queued.
        (1..40).for_each(|key| put(&disk, key, 100_000).unwrap());
        assert_eq!(disk.sync().await.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(keys(&disk).len(), 40);
        assert_eq!(keys(&file.after_power_loss().disk().unwrap()), [0]);

        file.0.lock().unwrap().full = false;
        disk.sync().await.unwrap();
        assert_eq!(keys(&file.after_power_loss().disk().unwrap()).len(), 40);
    }

    #[tokio::test]
    async fn a_sled_database_is_migrated_completely() {
        let directory = tempfile::tempdir().unwrap();
        let folder = directory.path().join("raft");
        let legacy: Vec<Pair> =
            (0..200u8).map(|key| (vec![key], vec![key; 3 * usize::from(key) * 200])).collect();
        sled::write(&folder, Space::Log, &legacy);
        sled::write(&folder, Space::Vote, &legacy[..3]);
        for _ in 0..2 {
            let disk = FileDisk::open(directory.path()).unwrap();
            assert_eq!(disk.range(Space::Log, &[], &[255]).unwrap(), legacy);
            assert_eq!(disk.range(Space::Vote, &[], &[255]).unwrap(), legacy[..3]);
            let files: Vec<_> =
                fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().file_name()).collect();
            assert_eq!(files, ["log"], "nothing else is there to be lost");
        }
    }
}
