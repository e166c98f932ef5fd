//! Making a backup's directory: files for their owner alone, the index last and at once.
//!
//! ```text
//! begin: an empty directory --> a file a partition, synced --> the index, which appears whole or not at all
//! ```
//! What is given up is taken away again. Every function blocks. Does not know where pages come from.

use crate::{
    Backup, FORMAT, FORMAT_WITH_PIECES, FORMAT_WITHOUT_PIECES, FileEntry, INDEX, Index, OpenError, Tenant,
    contents::{Header, Trailer, changes_of, key_count, page_of},
    file_name,
    frame::{Kind, head, prefix},
};
use bytes::Bytes;
use predis_storage::{Directory, Writer};
use predis_types::{ClusterId, PartitionCount, hex};
use sha2::{Digest, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, DirBuilder, File},
    io::{self, BufWriter, ErrorKind, Read, Seek, Write},
    os::unix::fs::{DirBuilderExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};
use tempfile::{SpooledTempFile, spooled_tempfile_in};

/// The name under which the index is written before it is renamed.
const NEW_INDEX: &str = "index.new";

/// A partition's changes stay in memory up to this size, and then move to a temporary file.
const SPOOL_BYTES: usize = 1 << 20;

/// The size of the buffers through which changes pass into and out of their temporary file.
const COPY_BYTES: usize = 256 << 10;

/// Why a backup is not made.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// There is something in the directory.
    #[error("{path} is not empty{what}: choose an empty or new directory")]
    NotEmpty {
        /// The directory.
        path: String,
        /// What is in it, as far as it is known.
        what: &'static str,
    },
    /// Others could read what is written there.
    #[error("{} is accessible to other users (mode {mode:o}): restrict it with chmod 700", path.display())]
    Open {
        /// The directory.
        path: PathBuf,
        /// Its permissions.
        mode: u32,
    },
    /// What was written does not read back the same.
    #[error("the new backup failed its verification: {0}")]
    Unverified(OpenError),
    /// The disk or the store refuses.
    #[error("cannot write {path}: {error}")]
    Io {
        /// What was to be written.
        path: String,
        /// Why not.
        error: io::Error,
    },
    /// What the cluster sent is nothing that can be kept.
    #[error("partition {partition}: the node sent an unsupported {what}; it may run a newer version")]
    Unknown {
        /// Of which partition.
        partition: u16,
        /// What it should have been.
        what: &'static str,
    },
    /// Keys of a tenant that the index would not name.
    #[error(
        "the backup contains keys of tenant {0}, which was created and removed while it ran: run the backup again"
    )]
    Tenant(u32),
}

/// A backup in the making.
pub struct Create {
    directory: Directory,
    made: bool,
    verifies: bool,
    /// Whether anything was written: else what is there is somebody else's.
    begun: AtomicBool,
    cluster: ClusterId,
    partitions: PartitionCount,
    begun_at_ms: u64,
}

impl Create {
    /// Takes a directory that is empty, or makes it.
    ///
    /// # Errors
    /// See [`CreateError`]; then nothing is changed.
    pub fn begin(
        directory: impl Into<Directory>,
        cluster: ClusterId,
        partitions: PartitionCount,
        begun_at_ms: u64,
    ) -> Result<Create, CreateError> {
        let directory = directory.into();
        let failed = |error| CreateError::Io { path: directory.to_string(), error };
        let made = directory.as_local().map_or(Ok(false), make_directory).map_err(failed)?;
        let found = directory.list().map_err(failed)?;
        if !found.files.is_empty() || !found.directories.is_empty() {
            let what = if found.files.contains_key(INDEX) { " (it contains a backup)" } else { "" };
            return Err(CreateError::NotEmpty { path: directory.to_string(), what });
        }
        if let Some(path) = directory.as_local() {
            let mode = fs::metadata(path).map_err(failed)?.permissions().mode() & 0o777;
            if mode & 0o077 != 0 {
                return Err(CreateError::Open { path: path.to_owned(), mode });
            }
        }
        let begun = AtomicBool::new(false);
        Ok(Create { directory, made, verifies: false, begun, cluster, partitions, begun_at_ms })
    }

    /// Makes [`Create::finish`] read every file back before it writes the index, so that only a verified backup has one.
    pub fn verified(self) -> Create {
        Create { verifies: true, ..self }
    }

    /// Returns true once a file may have been written.
    pub fn is_begun(&self) -> bool {
        self.begun.load(Relaxed)
    }

    /// Begins, or begins again, a partition's file.
    ///
    /// # Errors
    /// When the disk or the store refuses.
    pub fn partition(&self, partition: u16) -> Result<PartitionFile, CreateError> {
        self.begun.store(true, Relaxed);
        let header = Header { cluster: self.cluster, partition, partition_count: self.partitions.get() };
        PartitionFile::begin(&self.directory, header)
    }

    /// Writes the index: from now on it is a backup.
    ///
    /// # Errors
    /// When there are keys of a tenant that is not among `tenants`, or the disk or the store refuses.
    pub fn finish(
        &self,
        mut files: Vec<(FileEntry, BTreeSet<u32>)>,
        tenants: Vec<Tenant>,
        settings: BTreeMap<String, String>,
        lost_partitions: Vec<u16>,
        finished_at_ms: u64,
    ) -> Result<Index, CreateError> {
        let unknown = |id: &&u32| tenants.iter().all(|tenant| tenant.id != **id);
        if let Some(id) = files.iter().flat_map(|(_, ids)| ids).find(unknown) {
            return Err(CreateError::Tenant(*id));
        }
        files.sort_by_key(|(file, _)| file.partition);
        let has_new_setting =
            tenants.iter().any(|tenant| tenant.objective.is_some() || tenant.cross_slot.is_some());
        let mut index = Index {
            format: if has_new_setting || !lost_partitions.is_empty() {
                FORMAT
            } else if files.iter().any(|(file, _)| file.pieces > 0) {
                FORMAT_WITH_PIECES
            } else {
                FORMAT_WITHOUT_PIECES
            },
            product_version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster: self.cluster,
            begun_at_ms: self.begun_at_ms,
            finished_at_ms,
            partition_count: self.partitions,
            tenants,
            settings,
            files: files.into_iter().map(|(file, _)| file).collect(),
            lost_partitions,
            checksum: String::new(),
        };
        index.tenants.sort_by_key(|tenant| tenant.id);
        let backup = Backup { directory: self.directory.clone(), index };
        if self.verifies {
            for file in &backup.index.files {
                backup.check(file, |_| {}).map_err(CreateError::Unverified)?;
            }
        }
        let write = || self.directory.write_atomically(INDEX, NEW_INDEX, backup.index.clone().encode()?);
        write().map_err(|error| CreateError::Io { path: self.directory.join(INDEX).to_string(), error })?;
        Ok(backup.index)
    }

    /// Takes away what was written. No [`PartitionFile`] may be in use any more.
    ///
    /// # Errors
    /// Fails if files are left. They are no backup, unless the index was written too.
    pub fn give_up(&self) -> io::Result<()> {
        if self.is_begun() {
            remove(&self.directory.for_cleanup())?;
        }
        if let Some(path) = self.directory.as_local().filter(|_| self.made) {
            let _ = fs::remove_dir(path);
        }
        Ok(())
    }
}

/// Removes the files of a backup and no others, and returns their number. The index goes first, so that what an interruption
/// leaves is no backup.
pub(crate) fn remove(directory: &Directory) -> io::Result<usize> {
    let is_partition = |name: &str| {
        let number = name.strip_prefix("partition-").and_then(|rest| rest.get(..5)?.parse().ok());
        number.is_some_and(|partition| name == file_name(partition))
    };
    Ok(directory.remove_files(|name| name == INDEX)?
        + directory.remove_files(|name| name == NEW_INDEX || is_partition(name))?)
}

/// Creates a directory for its owner alone. Returns false if it exists.
fn make_directory(path: &Path) -> io::Result<bool> {
    match DirBuilder::new().mode(0o700).create(path) {
        Ok(()) => sync_parent(path).map(|()| true).inspect_err(|_| drop(fs::remove_dir(path))),
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
        Err(error) => Err(error),
    }
}

/// Has the disk keep that a directory is there.
fn sync_parent(directory: &Path) -> io::Result<()> {
    let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// One partition's file in the making.
pub struct PartitionFile {
    path: String,
    header: Header,
    out: Writer,
    /// Where the temporary file is: beside the backup on disk, or else where `TMPDIR` says.
    scratch: PathBuf,
    /// The frames of the changes. They may arrive between pages, but the file has them after the last page.
    deferred: Option<BufWriter<SpooledTempFile>>,
    digest: Sha256,
    size_bytes: u64,
    trailer: Trailer,
    /// The number of pages that continue a collection.
    pieces: u64,
    tenants: BTreeSet<u32>,
}

impl PartitionFile {
    fn begin(directory: &Directory, header: Header) -> Result<PartitionFile, CreateError> {
        let name = file_name(header.partition);
        let path = directory.join(&name).to_string();
        let out = directory.create(&name).map_err(|error| CreateError::Io { path: path.clone(), error })?;
        let mut begun = PartitionFile {
            path,
            header,
            out,
            scratch: directory.as_local().map_or_else(std::env::temp_dir, Path::to_owned),
            deferred: None,
            digest: Sha256::new(),
            size_bytes: 0,
            trailer: Trailer::default(),
            pieces: 0,
            tenants: BTreeSet::new(),
        };
        begun.put(&prefix())?;
        begun.frame(Kind::Header, &header.encode())?;
        Ok(begun)
    }

    fn put(&mut self, bytes: &[u8]) -> Result<(), CreateError> {
        self.digest.update(bytes);
        self.size_bytes += bytes.len() as u64;
        self.out.write_all(bytes).map_err(|error| self.failed(error))
    }

    fn failed(&self, error: io::Error) -> CreateError {
        CreateError::Io { path: self.path.clone(), error }
    }

    fn scratch_failed(&self, error: io::Error) -> CreateError {
        CreateError::Io { path: format!("a temporary file in {}", self.scratch.display()), error }
    }

    fn unknown(&self, what: &'static str) -> CreateError {
        CreateError::Unknown { partition: self.header.partition, what }
    }

    fn frame(&mut self, kind: Kind, payload: &[u8]) -> Result<(), CreateError> {
        let head = head(kind, payload).ok_or_else(|| self.unknown("frame"))?;
        self.put(&head)?;
        self.put(payload)
    }

    /// Adds a page: an encoded change that sets keys, or that continues a large collection.
    ///
    /// # Errors
    /// When it is none, or the disk or the store refuses.
    pub fn page(&mut self, page: &Bytes) -> Result<(), CreateError> {
        let read = page_of(page.clone());
        let read = read.ok_or_else(|| self.unknown("page"))?;
        self.trailer.pages += 1;
        self.trailer.keys += key_count(&read);
        self.pieces += read.effects.len() as u64 - key_count(&read);
        self.tenants.insert(read.tenant);
        self.frame(Kind::Page, page)
    }

    /// Adds a change. It is stored after all pages, including those that are added later.
    ///
    /// # Errors
    /// When it is none, or the disk or the store refuses.
    pub fn change(&mut self, change: &Bytes) -> Result<(), CreateError> {
        let read = changes_of(change.clone()).ok_or_else(|| self.unknown("change"))?;
        self.trailer.changes += 1;
        self.tenants.insert(read.tenant);
        let head = head(Kind::Change, change).ok_or_else(|| self.unknown("frame"))?;
        self.defer(&head, change).map_err(|error| self.scratch_failed(error))
    }

    /// Appends a frame to the temporary file. That file has no name, so it disappears however the program ends.
    fn defer(&mut self, head: &[u8], payload: &[u8]) -> io::Result<()> {
        let spool = || BufWriter::with_capacity(COPY_BYTES, spooled_tempfile_in(SPOOL_BYTES, &self.scratch));
        let deferred = self.deferred.get_or_insert_with(spool);
        deferred.write_all(head)?;
        deferred.write_all(payload)
    }

    /// Copies the frames from the temporary file to the end of the partition's file.
    fn append_deferred(&mut self) -> Result<(), CreateError> {
        let Some(deferred) = self.deferred.take() else { return Ok(()) };
        let mut file = deferred.into_inner().map_err(|error| self.scratch_failed(error.into_error()))?;
        file.rewind().map_err(|error| self.scratch_failed(error))?;
        let mut buffer = vec![0; COPY_BYTES];
        loop {
            match file.read(&mut buffer) {
                Ok(0) => return Ok(()),
                Ok(count) => self.put(&buffer[..count])?,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(self.scratch_failed(error)),
            }
        }
    }

    /// Writes the end, and has the disk keep it. What the index is to say of it, and whose keys are in it.
    ///
    /// # Errors
    /// When the disk or the store refuses.
    pub fn finish(mut self, epoch: u64, sequence: u64) -> Result<(FileEntry, BTreeSet<u32>), CreateError> {
        self.append_deferred()?;
        let trailer = Trailer { epoch, sequence, ..self.trailer };
        self.frame(Kind::Trailer, &trailer.encode())?;
        self.out.finish().map_err(|error| CreateError::Io { path: self.path, error })?;
        let partition = self.header.partition;
        let entry = FileEntry {
            partition,
            name: file_name(partition),
            size_bytes: self.size_bytes,
            sha256: hex(&self.digest.finalize()),
            epoch,
            sequence,
            paged_keys: trailer.keys,
            changes: trailer.changes,
            pieces: self.pieces,
        };
        Ok((entry, self.tenants))
    }
}
