//! A directory on disk or a prefix in a bucket. Every operation blocks.

use crate::{
    bucket::{Bucket, ignore_missing},
    download::Download,
    location::Location,
    provider::{self, Environment},
    task::{Interrupt, Limits},
    upload::{MARKER_SUFFIX, Upload, abort_marked},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File, OpenOptions},
    io::{self, BufWriter, ErrorKind, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// A directory, which need not exist.
#[derive(Clone)]
pub struct Directory {
    place: Place,
    limits: Limits,
}

#[derive(Clone)]
enum Place {
    Local(PathBuf),
    Remote(Bucket),
}

/// The entries of a directory.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The size of each file in bytes, by name.
    pub files: BTreeMap<String, u64>,
    /// The names of the subdirectories. A symbolic link counts as a file.
    pub directories: BTreeSet<String>,
}

impl<P: AsRef<Path> + ?Sized> From<&P> for Directory {
    fn from(path: &P) -> Directory {
        Directory { place: Place::Local(path.as_ref().to_owned()), limits: Limits::default() }
    }
}

impl Directory {
    /// Interprets an operator's argument as a path or a URL. A bucket's client is configured from the environment, but makes no
    /// request yet.
    ///
    /// # Errors
    /// Fails if the URL or the provider's variables are invalid.
    pub fn parse(argument: &Path) -> io::Result<Directory> {
        let url = match Location::parse(argument)? {
            Location::Local(path) => return Ok(Directory::from(&path)),
            Location::Remote(url) => url,
        };
        let store = provider::connect(&url, &Environment::of_process())?;
        let bucket = Bucket { store, url: format!("{}://{}", url.scheme, url.bucket), prefix: url.prefix };
        Ok(Directory { place: Place::Remote(bucket), limits: Limits::default() })
    }

    /// Returns the path of a directory on disk.
    pub fn as_local(&self) -> Option<&Path> {
        match &self.place {
            Place::Local(path) => Some(path),
            Place::Remote(_) => None,
        }
    }

    /// Returns the entry `name` as a directory. Its text also names a file in a message.
    pub fn join(&self, name: &str) -> Directory {
        let place = match &self.place {
            Place::Local(path) => Place::Local(path.join(name)),
            Place::Remote(bucket) => Place::Remote(Bucket { prefix: bucket.key(name), ..bucket.clone() }),
        };
        Directory { place, limits: self.limits.clone() }
    }

    /// Returns the same directory, whose operations fail once `interrupt` is raised.
    pub fn interrupted_by(&self, interrupt: &Interrupt) -> Directory {
        Directory {
            place: self.place.clone(),
            limits: Limits { interrupt: interrupt.clone(), ..self.limits },
        }
    }

    /// Returns the same directory for removing what a failure has left. It ignores interrupts, and waits only briefly for a store.
    pub fn for_cleanup(&self) -> Directory {
        Directory { place: self.place.clone(), limits: Limits::for_cleanup() }
    }

    /// Lists the entries. A directory that does not exist has none.
    ///
    /// # Errors
    /// Fails if the directory cannot be read, or its bucket does not exist.
    pub fn list(&self) -> io::Result<Listing> {
        let path = match &self.place {
            Place::Local(path) => path,
            Place::Remote(bucket) => return bucket.list(&self.limits),
        };
        let mut listing = Listing::default();
        let entries = match fs::read_dir(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(listing),
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            match entry.metadata() {
                Ok(found) if found.is_dir() => drop(listing.directories.insert(name)),
                Ok(found) => drop(listing.files.insert(name, found.len())),
                Err(error) => ignore_missing(Err(error))?,
            }
        }
        Ok(listing)
    }

    /// Opens a file for reading from `offset`.
    ///
    /// # Errors
    /// The kind is `NotFound` if the file does not exist.
    pub fn open(&self, name: &str, offset: u64) -> io::Result<Reader> {
        let (size_bytes, source) = match &self.place {
            Place::Local(path) => {
                let mut file = File::open(path.join(name))?;
                file.seek(SeekFrom::Start(offset))?;
                (file.metadata()?.len(), Source::Local(file))
            }
            Place::Remote(bucket) => {
                let download = Download::open(bucket.clone(), name, offset, self.limits.clone())?;
                (download.size_bytes, Source::Remote(Box::new(download)))
            }
        };
        Ok(Reader { source, size_bytes, interrupt: self.limits.interrupt.clone() })
    }

    /// Starts a file, which replaces any other of that name. On disk, only its owner may read it.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn create(&self, name: &str) -> io::Result<Writer> {
        self.limits.interrupt.check()?;
        let sink = match &self.place {
            Place::Local(path) => {
                let path = path.join(name);
                ignore_missing(fs::remove_file(&path))?;
                let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
                Sink::Local(BufWriter::new(file))
            }
            Place::Remote(bucket) => {
                Sink::Remote(Box::new(Upload::new(bucket.clone(), name, self.limits.clone())))
            }
        };
        Ok(Writer { sink, interrupt: self.limits.interrupt.clone() })
    }

    /// Writes a small file durably, so that it appears whole or not at all. On disk it is first written under the name `temporary`.
    ///
    /// # Errors
    /// Fails if the file cannot be written. It may have appeared nevertheless.
    pub fn write_atomically(&self, name: &str, temporary: &str, bytes: Vec<u8>) -> io::Result<()> {
        let path = match &self.place {
            Place::Local(path) => path,
            Place::Remote(bucket) => return bucket.put(name, &bytes.into(), &self.limits),
        };
        let mut file = self.create(temporary)?;
        file.write_all(&bytes)?;
        file.finish()?;
        fs::rename(path.join(temporary), path.join(name))?;
        File::open(path)?.sync_all()
    }

    /// Removes the files whose names `is_selected` accepts, and aborts their unfinished uploads. Returns how many there were.
    ///
    /// # Errors
    /// Stops at the first file that cannot be removed.
    pub fn remove_files(&self, is_selected: impl Fn(&str) -> bool) -> io::Result<usize> {
        let listing = self.list()?;
        let names = || listing.files.keys().map(String::as_str);
        let selected: Vec<&str> = names().filter(|name| is_selected(name)).collect();
        let mut count = selected.len();
        match &self.place {
            Place::Local(path) => {
                selected.iter().try_for_each(|name| ignore_missing(fs::remove_file(path.join(name))))?;
            }
            Place::Remote(bucket) => {
                for name in names().filter_map(|name| name.strip_suffix(MARKER_SUFFIX)) {
                    if is_selected(name) {
                        abort_marked(bucket, name, &self.limits)?;
                        count += 1;
                    }
                }
                bucket.delete(&selected, &self.limits)?;
            }
        }
        Ok(count)
    }
}

impl fmt::Display for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.place {
            Place::Local(path) => path.display().fmt(f),
            Place::Remote(bucket) => bucket.fmt(f),
        }
    }
}

/// A client's own debug output would show its credentials.
impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Directory({self})")
    }
}

/// A file that is being read.
pub struct Reader {
    source: Source,
    size_bytes: u64,
    interrupt: Interrupt,
}

enum Source {
    Local(File),
    Remote(Box<Download>),
}

impl Reader {
    /// Returns the size of the whole file.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.interrupt.check()?;
        match &mut self.source {
            Source::Local(file) => file.read(buffer),
            Source::Remote(download) => download.read(buffer),
        }
    }
}

/// A file that is being written, with a buffer. Dropping it aborts an upload, which blocks.
pub struct Writer {
    sink: Sink,
    interrupt: Interrupt,
}

enum Sink {
    Local(BufWriter<File>),
    Remote(Box<Upload>),
}

impl Writer {
    /// Makes the file durable. An object appears only now.
    ///
    /// # Errors
    /// Fails if the disk or the store rejects the data.
    pub fn finish(self) -> io::Result<()> {
        match self.sink {
            Sink::Local(file) => file.into_inner()?.sync_all(),
            Sink::Remote(upload) => upload.finish(),
        }
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.interrupt.check()?;
        match &mut self.sink {
            Sink::Local(file) => file.write(bytes),
            Sink::Remote(upload) => upload.write(bytes),
        }
    }

    /// A part has a fixed size, so only [`Writer::finish`] can send the rest of an upload.
    fn flush(&mut self) -> io::Result<()> {
        match &mut self.sink {
            Sink::Local(file) => file.flush(),
            Sink::Remote(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;
    use std::sync::Arc;

    /// Runs a test on disk and on the client library's store in memory. tests/ has those with real servers.
    fn on_both(test: impl Fn(Directory)) {
        let root = tempfile::tempdir().unwrap();
        test(Directory::from(root.path()));
        let bucket =
            Bucket { store: Arc::new(InMemory::new()), url: "s3://bucket".into(), prefix: "a/b".into() };
        test(Directory { place: Place::Remote(bucket), limits: Limits::default() });
    }

    #[test]
    fn files_around_the_size_of_a_part_are_read_as_written() {
        on_both(|directory| {
            for size in [6, 4 << 20, 8 << 20, (16 << 20) + 1] {
                let mut bytes = b"0123456".repeat(size / 7 + 1);
                bytes.truncate(size);
                let mut file = directory.create("file").unwrap();
                file.write_all(&bytes).unwrap();
                file.finish().unwrap();
                let mut reader = directory.open("file", 5).unwrap();
                let mut read = Vec::new();
                reader.read_to_end(&mut read).unwrap();
                assert!(read == bytes[5..] && reader.size_bytes() == size as u64, "{directory}: {size}");
                assert_eq!(directory.list().unwrap().files, [("file".to_owned(), size as u64)].into());
            }
        });
    }

    #[test]
    fn only_selected_files_and_their_abandoned_uploads_are_removed() {
        on_both(|directory| {
            directory.write_atomically("note", "note.new", b"mine".to_vec()).unwrap();
            let mut file = directory.create("file").unwrap();
            file.write_all(&vec![0; 9 << 20]).unwrap();
            // A killed process runs no destructor.
            std::mem::forget(file);
            assert_eq!(directory.remove_files(|name| name == "file").unwrap(), 1);
            assert_eq!(directory.list().unwrap().files, [("note".to_owned(), 4)].into());
        });
    }

    #[test]
    fn an_interrupt_stops_writing_but_not_the_cleanup() {
        on_both(|directory| {
            let interrupt = Interrupt::default();
            let directory = directory.interrupted_by(&interrupt);
            let mut file = directory.create("file").unwrap();
            file.write_all(&vec![0; 9 << 20]).unwrap();
            interrupt.raise();
            assert!(file.write_all(b"more").is_err());
            drop(file);
            directory.for_cleanup().remove_files(|_| true).unwrap();
            assert_eq!(directory.for_cleanup().list().unwrap(), Listing::default());
        });
    }
}
