//! [`TextFile`]: a small file of the operator's, such as a configuration file, which a node reads and rewrites as a whole.

use crate::{Directory, FileDirectory};
use bytes::Bytes;
use std::{fmt, io, path::Path, sync::Arc};

/// A file that is read and replaced as a whole. `Display` shows its path.
#[derive(Clone)]
pub struct TextFile {
    directory: Arc<dyn Directory>,
    name: String,
}

impl TextFile {
    /// Files are read up to this size, so that a wrong path cannot exhaust the memory.
    const MAX_BYTES: u64 = 16 << 20;

    /// Refers to a file in a directory.
    pub fn new(directory: Arc<dyn Directory>, name: &str) -> TextFile {
        TextFile { directory, name: name.to_owned() }
    }

    /// Refers to a file of the operating system by its absolute path. Once it is replaced, only its owner can read it.
    pub fn at(path: &Path) -> TextFile {
        let directory = FileDirectory::new(path.parent().unwrap_or(path).to_owned());
        TextFile::new(Arc::new(directory), &path.file_name().unwrap_or_default().to_string_lossy())
    }

    /// Returns the content.
    ///
    /// # Errors
    /// Fails if the file cannot be read, or is too large. The error names the file.
    pub async fn read(&self) -> io::Result<Bytes> {
        let content = self.directory.read(&self.name, 0, Self::MAX_BYTES + 1).await?;
        if content.len() as u64 > Self::MAX_BYTES {
            return Err(io::Error::other(format!("{self}: the file is larger than 16 MiB")));
        }
        Ok(content)
    }

    /// Replaces the content atomically and durably.
    ///
    /// # Errors
    /// Fails, and leaves the file as it is, if its directory cannot be written. The error names the file.
    pub async fn replace(&self, content: Vec<u8>) -> io::Result<()> {
        self.directory.replace(&self.name, content).await
    }
}

impl fmt::Display for TextFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.directory.path_of(&self.name))
    }
}

impl fmt::Debug for TextFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TextFile({self})")
    }
}
