//! Finds the access logs in a collector's directory, and decrypts them.

use std::fmt;
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use predis_cli_common::key_file;
use predis_model::access_log::{self, MAGIC, NAME_PREFIX, NAME_SUFFIX};
use predis_trace::{Decoder, Reader};
use zeroize::Zeroizing;

/// Returns the access logs in a directory, oldest first.
pub(super) fn logs_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let names = directory.read_dir()?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    let is_log = |name: &&str| name.starts_with(NAME_PREFIX) && name.ends_with(NAME_SUFFIX);
    let logs = names.iter().filter_map(|name| name.to_str()).filter(is_log);
    let mut files: Vec<PathBuf> = logs.map(|name| directory.join(name)).collect();
    files.sort();
    Ok(files)
}

/// The key of the access logs. Its file is read once, when the key is first needed.
#[derive(Clone)]
pub(super) struct LogKey {
    /// With `None`, it is the collector's default.
    path: Option<PathBuf>,
    loaded: Arc<OnceLock<Result<Loaded, String>>>,
}

pub(super) struct Loaded {
    path: PathBuf,
    secret: Zeroizing<[u8; 32]>,
}

impl fmt::Debug for LogKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogKey").field("path", &self.path).finish_non_exhaustive()
    }
}

impl LogKey {
    pub(super) fn new(path: Option<PathBuf>) -> LogKey {
        LogKey { path, loaded: Arc::default() }
    }

    /// Returns the key, or why it cannot be read.
    pub(super) fn load(&self) -> Result<&Loaded, String> {
        let read = || {
            let path = key_file::access_log_key_path(self.path.as_deref())?;
            key_file::existing_secret(&path).map(|secret| Loaded { path, secret })
        };
        self.loaded
            .get_or_init(|| read().map_err(|failure| format!("{failure:#}")))
            .as_ref()
            .map_err(String::clone)
    }

    /// Returns a decoder that decrypts access logs, and leaves any other file as it is.
    pub(super) fn decoder(&self) -> Decoder {
        let key = self.clone();
        Box::new(move |mut reader| {
            let mut head = Vec::new();
            reader.by_ref().take(MAGIC.len() as u64).read_to_end(&mut head)?;
            let is_log = head == MAGIC;
            let whole = Box::new(Cursor::new(head).chain(reader));
            if is_log { key.decrypt(whole) } else { Ok(whole) }
        })
    }

    /// Returns the body of an access log.
    pub(super) fn decrypt(&self, mut log: Reader) -> io::Result<Reader> {
        let Loaded { path, secret } = self.load().map_err(|reason| {
            io::Error::other(format!(
                "it is an encrypted access log, so --log-key must name its key: {reason}"
            ))
        })?;
        let mut bytes = Vec::new();
        log.read_to_end(&mut bytes)?;
        let body = access_log::decrypt(secret, bytes).ok_or_else(|| {
            io::Error::other(format!(
                "it is damaged, or was encrypted with another key than {}",
                path.display()
            ))
        })?;
        Ok(Box::new(Cursor::new(body)))
    }
}
