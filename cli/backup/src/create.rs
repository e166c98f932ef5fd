//! Making a backup's directory: files for their owner alone, the index last and at once.
//!
//! ```text
//! begin: an empty directory --> a file a partition, synced --> index written beside, synced, renamed, directory synced
//! ```
//! What is given up is taken away again. Does not know where pages come from.

use crate::{
    FORMAT, FORMAT_WITH_PIECES, FORMAT_WITHOUT_PIECES, FileEntry, INDEX, Index, Tenant,
    contents::{Header, Trailer, changes_of, key_count, page_of},
    file_name,
    frame::{Kind, head, prefix},
};
use bytes::Bytes;
use predis_types::{ClusterId, PartitionCount, hex};
use sha2::{Digest, Sha256};
use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, BufWriter, ErrorKind, Read, Seek, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// The size of the buffers through which changes pass into and out of their temporary file.
const COPY_BYTES: usize = 256 << 10;

/// Why a backup is not made.
#[derive(Debug, thiserror::Error)]
pub enum CreateError {
    /// There is something in the directory.
    #[error("{} is not empty{}: choose an empty or new directory", path.display(), what)]
    NotEmpty {
        /// The directory.
        path: PathBuf,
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
    /// The disk refuses.
    #[error("cannot write {}: {error}", path.display())]
    Io {
        /// What was to be written.
        path: PathBuf,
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
    directory: PathBuf,
    made: bool,
    /// Whether anything was written: else what is there is somebody else's.
    begun: Cell<bool>,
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
        directory: &Path,
        cluster: ClusterId,
        partitions: PartitionCount,
        begun_at_ms: u64,
    ) -> Result<Create, CreateError> {
        let failed = |error| CreateError::Io { path: directory.to_owned(), error };
        let made = match DirBuilder::new().mode(0o700).create(directory) {
            Ok(()) => {
                sync_parent(directory).map_err(|error| {
                    let _ = fs::remove_dir(directory);
                    failed(error)
                })?;
                true
            }
            Err(error) if error.kind() == ErrorKind::AlreadyExists => false,
            Err(error) => return Err(failed(error)),
        };
        if fs::read_dir(directory).map_err(failed)?.next().is_some() {
            let is_backup = directory.join(INDEX).exists();
            let what = if is_backup { " (it contains a backup)" } else { "" };
            return Err(CreateError::NotEmpty { path: directory.to_owned(), what });
        }
        let mode = fs::metadata(directory).map_err(failed)?.permissions().mode() & 0o777;
        if mode & 0o077 != 0 {
            return Err(CreateError::Open { path: directory.to_owned(), mode });
        }
        Ok(Create {
            directory: directory.to_owned(),
            made,
            begun: Cell::new(false),
            cluster,
            partitions,
            begun_at_ms,
        })
    }

    /// Begins, or begins again, a partition's file.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn partition(&self, partition: u16) -> Result<PartitionFile, CreateError> {
        self.begun.set(true);
        let header = Header { cluster: self.cluster, partition, partition_count: self.partitions.get() };
        PartitionFile::begin(&self.directory, header)
    }

    /// Writes the index: from now on it is a backup.
    ///
    /// # Errors
    /// When there are keys of a tenant that is not among `tenants`, or the disk refuses.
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
        let path = self.directory.join(INDEX);
        let beside = path.with_extension("new");
        let write = || {
            let mut file = create(&beside)?;
            file.write_all(&index.clone().encode()?)?;
            file.sync_all()?;
            fs::rename(&beside, &path)?;
            File::open(&self.directory)?.sync_all()
        };
        write().map_err(|error| CreateError::Io { path: path.clone(), error })?;
        Ok(index)
    }

    /// Takes away what was written. Whatever cannot be is left; there is no index, so it is no backup.
    pub fn give_up(&self) {
        if self.begun.get() {
            // First what makes it a backup.
            let _ = fs::remove_file(self.directory.join(INDEX));
            for partition in self.partitions.iter() {
                let _ = fs::remove_file(self.directory.join(file_name(partition.0)));
            }
            let _ = fs::remove_file(self.directory.join(INDEX).with_extension("new"));
        }
        if self.made {
            let _ = fs::remove_dir(&self.directory);
        }
    }
}

/// Has the disk keep that a directory is there.
fn sync_parent(directory: &Path) -> io::Result<()> {
    let parent = directory.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}

/// A new file for its owner alone, in place of what may be left of an attempt before.
fn create(path: &Path) -> io::Result<File> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

/// One partition's file in the making.
pub struct PartitionFile {
    path: PathBuf,
    header: Header,
    out: BufWriter<File>,
    /// The frames of the changes. They may arrive between pages, but the file has them after the last page.
    deferred: Option<BufWriter<File>>,
    digest: Sha256,
    size_bytes: u64,
    trailer: Trailer,
    /// The number of pages that continue a collection.
    pieces: u64,
    tenants: BTreeSet<u32>,
}

impl PartitionFile {
    fn begin(directory: &Path, header: Header) -> Result<PartitionFile, CreateError> {
        let path = directory.join(file_name(header.partition));
        let file = create(&path).map_err(|error| CreateError::Io { path: path.clone(), error })?;
        let mut begun = PartitionFile {
            path,
            header,
            out: BufWriter::new(file),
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
    /// When it is none, or the disk refuses.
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
    /// When it is none, or the disk refuses.
    pub fn change(&mut self, change: &Bytes) -> Result<(), CreateError> {
        let read = changes_of(change.clone()).ok_or_else(|| self.unknown("change"))?;
        self.trailer.changes += 1;
        self.tenants.insert(read.tenant);
        let head = head(Kind::Change, change).ok_or_else(|| self.unknown("frame"))?;
        self.defer(&head, change).map_err(|error| self.failed(error))
    }

    /// Appends a frame to the temporary file. That file has no name, so it disappears however the program ends.
    fn defer(&mut self, head: &[u8], payload: &[u8]) -> io::Result<()> {
        let deferred = match &mut self.deferred {
            Some(deferred) => deferred,
            None => {
                let path = self.path.with_extension("changes");
                let file =
                    OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
                fs::remove_file(&path)?;
                self.deferred.insert(BufWriter::with_capacity(COPY_BYTES, file))
            }
        };
        deferred.write_all(head)?;
        deferred.write_all(payload)
    }

    /// Copies the frames from the temporary file to the end of the partition's file.
    fn append_deferred(&mut self) -> Result<(), CreateError> {
        let Some(deferred) = self.deferred.take() else { return Ok(()) };
        let mut file = deferred.into_inner().map_err(|error| self.failed(error.into_error()))?;
        file.rewind().map_err(|error| self.failed(error))?;
        let mut buffer = vec![0; COPY_BYTES];
        loop {
            match file.read(&mut buffer) {
                Ok(0) => return Ok(()),
                Ok(count) => self.put(&buffer[..count])?,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(self.failed(error)),
            }
        }
    }

    /// How many bytes it has by now.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Writes the end, and has the disk keep it. What the index is to say of it, and whose keys are in it.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn finish(mut self, epoch: u64, sequence: u64) -> Result<(FileEntry, BTreeSet<u32>), CreateError> {
        self.append_deferred()?;
        let trailer = Trailer { epoch, sequence, ..self.trailer };
        self.frame(Kind::Trailer, &trailer.encode())?;
        let synced = self.out.flush().and_then(|()| self.out.get_ref().sync_all());
        synced.map_err(|error| self.failed(error))?;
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
