//! Reading a backup's directory: the index first, every file held against it, then its keys.
//!
//! Nothing is taken on trust: a file that is not whole gives no key to whoever checked it first. Does not know what
//! becomes of keys.

use crate::{
    Damage, FileEntry, INDEX, Index, Key,
    contents::{Contents, Header, Item, changes_of, key_count, set_of},
    fate::Fates,
    frame::{Frame, Frames, Kind},
    pieces::Pieces,
};
use predis_proto::{admin::Placement, replica::effect::Kind as Effect};
use predis_storage::{Directory, Reader};
use predis_types::{PartitionId, hex, key_slot};
use sha2::{Digest, Sha256};
use std::io::{self, BufReader, ErrorKind, Read};

/// The largest index that is read, in bytes: 16384 partitions and 1024 tenants take less.
const MAX_INDEX_BYTES: u64 = 64 << 20;

/// Why a backup cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// There is no index.
    #[error("{0} is not a backup, or is an unfinished one: it has no {INDEX}")]
    NotABackup(String),
    /// The disk or the store fails.
    #[error("{path} cannot be read: {error}")]
    Unreadable {
        /// The index, or a directory.
        path: String,
        /// The cause.
        error: io::Error,
    },
    /// An old backup cannot be removed from its series.
    #[error("cannot remove {path}: {error}")]
    Undeletable {
        /// Its directory.
        path: String,
        /// The cause.
        error: io::Error,
    },
    /// The index cannot be used.
    #[error("{path} {reason}")]
    Index {
        /// The index.
        path: String,
        /// Why not.
        reason: String,
    },
    /// A file is not what it should be.
    #[error("{path} {damage}")]
    File {
        /// The file.
        path: String,
        /// What is wrong with it.
        damage: Damage,
    },
}

impl OpenError {
    pub(crate) fn unreadable(path: &Directory, error: io::Error) -> OpenError {
        OpenError::Unreadable { path: path.to_string(), error }
    }
}

/// A backup whose index was read.
#[derive(Debug)]
pub struct Backup {
    pub(crate) directory: Directory,
    pub(crate) index: Index,
}

/// A partition's file that was found whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    partition: u16,
    /// Where its changes begin, if it has any.
    changes_at: Option<u64>,
}

impl Backup {
    /// Reads the index.
    ///
    /// # Errors
    /// See [`OpenError`].
    pub fn open(directory: impl Into<Directory>) -> Result<Backup, OpenError> {
        let directory = directory.into();
        let path = directory.join(INDEX);
        let refused = |reason: String| OpenError::Index { path: path.to_string(), reason };
        let file = match directory.open(INDEX, 0) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(OpenError::NotABackup(directory.to_string()));
            }
            opened => opened.map_err(|error| OpenError::unreadable(&path, error))?,
        };
        let mut bytes = Vec::new();
        let read = file.take(MAX_INDEX_BYTES + 1).read_to_end(&mut bytes);
        read.map_err(|error| OpenError::unreadable(&path, error))?;
        if bytes.len() as u64 > MAX_INDEX_BYTES {
            return Err(refused(format!("is longer than {MAX_INDEX_BYTES} bytes")));
        }
        let index = Index::decode(&bytes).map_err(refused)?;
        Ok(Backup { directory, index })
    }

    /// Returns where it is stored.
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// What it is of.
    pub fn index(&self) -> &Index {
        &self.index
    }

    fn path(&self, file: &FileEntry) -> String {
        self.directory.join(&file.name).to_string()
    }

    /// Reads a whole file and holds it against the index and its own rules; `read` is told of bytes as they are read.
    ///
    /// # Errors
    /// Which file, and what is wrong with it.
    pub fn check(&self, file: &FileEntry, read: impl FnMut(u64)) -> Result<Checked, OpenError> {
        let path = self.path(file);
        let checked = self
            .directory
            .open(&file.name, 0)
            .map_err(Damage::from)
            .and_then(|open| self.check_file(file, open, read));
        checked.map_err(|damage| OpenError::File { path, damage })
    }

    fn check_file(&self, file: &FileEntry, open: Reader, read: impl FnMut(u64)) -> Result<Checked, Damage> {
        let (found, expected) = (open.size_bytes(), file.size_bytes);
        if found != expected {
            return Err(Damage::Size { found, expected });
        }
        let mut hashed = Hashed { from: open, digest: Sha256::new(), read };
        let mut contents = Contents::begin(BufReader::with_capacity(1 << 16, &mut hashed))?;
        self.check_header(file, contents.header())?;
        while let Some(item) = contents.next()? {
            self.check_item(file, &item)?;
        }
        let (trailer, changes_at) = (contents.trailer().unwrap_or_default(), contents.changes_at());
        drop(contents);
        // The end was come to: nothing is left that was not hashed.
        let (found, expected) = (hex(&hashed.digest.finalize()), &file.sha256);
        if found != *expected {
            return Err(Damage::Digest { found, expected: expected.clone() });
        }
        let cut = |epoch, sequence| format!("epoch {epoch}, sequence {sequence}");
        let (found, expected) = (cut(trailer.epoch, trailer.sequence), cut(file.epoch, file.sequence));
        if found != expected {
            return Err(Damage::Foreign { found, expected });
        }
        Ok(Checked { partition: file.partition, changes_at })
    }

    fn check_header(&self, file: &FileEntry, header: Header) -> Result<(), Damage> {
        let of = |header: Header| {
            let Header { cluster, partition, partition_count } = header;
            format!("partition {partition} of {partition_count} of cluster {cluster}")
        };
        let partition_count = self.index.partition_count.get();
        let expected = Header { cluster: self.index.cluster, partition: file.partition, partition_count };
        match header == expected {
            true => Ok(()),
            false => Err(Damage::Foreign { found: of(header), expected: of(expected) }),
        }
    }

    /// Whether keys are those of a tenant that there is, and of this partition.
    fn check_item(&self, file: &FileEntry, item: &Item) -> Result<(), Damage> {
        let (Item::Page(change) | Item::Change(change)) = item;
        let Some(tenant) = self.index.tenant(change.tenant) else {
            let found = format!("keys of tenant {}", change.tenant);
            return Err(Damage::Foreign { found, expected: "there is no such tenant".to_owned() });
        };
        let Item::Page(page) = item else { return Ok(()) };
        let count = self.index.partition_count;
        let stray = |key: &[u8]| count.partition_of(key_slot(key)) != PartitionId(file.partition);
        let mut sets = page.effects.iter().filter_map(|effect| set_of(effect.clone()));
        if Placement::from_wire(&tenant.placement) == Placement::Spread && sets.any(|set| stray(&set.key)) {
            let found = format!("a key that does not belong to partition {}", file.partition);
            return Err(Damage::Foreign { found, expected: format!("partition {}", file.partition) });
        }
        Ok(())
    }

    /// The keys of a file that was checked, each once, as they were at the cut. A large collection comes in several pieces.
    ///
    /// # Errors
    /// When the file is not what it was when it was checked.
    pub fn keys(&self, checked: Checked) -> Result<Keys, OpenError> {
        let Some(file) = self.index.files.get(usize::from(checked.partition)) else {
            return Err(OpenError::NotABackup(self.directory.to_string()));
        };
        let path = self.path(file);
        match Keys::begin(&self.directory, &file.name, checked.changes_at) {
            Ok((contents, fates)) => Ok(Keys {
                path,
                source: Source::Pages(Box::new(contents), fates),
                page: (0, Vec::new().into_iter()),
                pieces: Pieces::default(),
                are_earlier_keys_complete: true,
            }),
            Err(damage) => Err(OpenError::File { path, damage }),
        }
    }
}

/// A reader whose bytes are hashed and counted on their way.
struct Hashed<F> {
    from: Reader,
    digest: Sha256,
    read: F,
}

impl<F: FnMut(u64)> Read for Hashed<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(buffer)?;
        self.digest.update(&buffer[..count]);
        (self.read)(count as u64);
        Ok(count)
    }
}

type Open = Contents<BufReader<Reader>>;

/// Where keys come from.
enum Source {
    Pages(Box<Open>, Fates),
    Rest(Box<dyn Iterator<Item = Key> + Send>),
}

/// The keys of one partition.
pub struct Keys {
    path: String,
    source: Source,
    page: (u32, std::vec::IntoIter<predis_proto::replica::Effect>),
    pieces: Pieces,
    are_earlier_keys_complete: bool,
}

impl Keys {
    /// Reads what was done while pages were read, and opens the pages.
    fn begin(directory: &Directory, name: &str, changes_at: Option<u64>) -> Result<(Open, Fates), Damage> {
        let mut fates = Fates::default();
        if let Some(at) = changes_at {
            let mut frames = Frames::resume(BufReader::new(directory.open(name, at)?), at);
            loop {
                match frames.next()? {
                    Some(Frame { kind: Kind::Change, at, payload }) => {
                        let change = changes_of(payload);
                        fates.add(change.ok_or(Damage::Frame { at, rule: "is not a valid change" })?);
                    }
                    Some(Frame { kind: Kind::Trailer, .. }) => break,
                    // It was whole when it was checked.
                    _ => return Err(Damage::Truncated(frames.at())),
                }
            }
        }
        Ok((Contents::begin(BufReader::new(directory.open(name, 0)?))?, fates))
    }

    /// Returns true if no further piece can follow for any key before the one that was returned last.
    pub fn are_earlier_keys_complete(&self) -> bool {
        self.are_earlier_keys_complete
    }

    fn advance(&mut self) -> Result<Option<Key>, OpenError> {
        self.are_earlier_keys_complete = matches!(self.source, Source::Rest(_));
        loop {
            let (contents, fates) = match &mut self.source {
                Source::Rest(rest) => return Ok(rest.next()),
                Source::Pages(contents, fates) => (contents, fates),
            };
            let (tenant, effects) = &mut self.page;
            if let Some(effect) = effects.next() {
                let key = match effect.kind {
                    Some(Effect::Set(set)) => self.pieces.first(fates, *tenant, set),
                    Some(Effect::Edit(edit)) => self.pieces.next(*tenant, edit),
                    _ => None,
                };
                match key {
                    Some(key) => return Ok(Some(key)),
                    None => continue,
                }
            }
            let item = contents.next();
            match item.map_err(|damage| OpenError::File { path: self.path.clone(), damage })? {
                Some(Item::Page(page)) => {
                    if key_count(&page) > 0 {
                        self.pieces.begin_page();
                        self.are_earlier_keys_complete = true;
                    }
                    self.page = (page.tenant, page.effects.into_iter());
                }
                // Changes are known already; behind the last page all that is left is what became of other keys.
                _ => self.source = Source::Rest(Box::new(std::mem::take(fates).rest())),
            }
        }
    }
}

impl Iterator for Keys {
    type Item = Result<Key, OpenError>;

    /// The next key; an error when the file is not what it was when it was checked.
    fn next(&mut self) -> Option<Self::Item> {
        self.advance().transpose()
    }
}
