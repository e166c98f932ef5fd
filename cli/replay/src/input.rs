//! The files of a trace, as `predis replay` and `predis train` take them, and one pass over their requests.

use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;
use indicatif::ProgressBar;
use predis_cli_common::{key_file, output};
use predis_model::access_log::{self, MAGIC, NAME_PREFIX, NAME_SUFFIX};
use predis_trace::{Reader, Request, Trace, TraceError, is_standard_input};

use crate::error::ReplayError;

/// The arguments that name a trace.
#[derive(Args, Clone, Debug)]
pub(crate) struct TraceArgs {
    /// Trace files in their order, a directory of access logs, or - for standard input.
    ///
    /// Accepts CSV with a header such as time,key,size (time in seconds, size in bytes), optionally with a column cost
    /// (the milliseconds that a miss takes); the access logs of `predis collect`; the output of Redis's MONITOR; and the
    /// published Twitter, Meta kvcache and oracleGeneral formats. A file may be compressed with zstd or gzip.
    #[arg(value_name = "TRACE", required = true)]
    paths: Vec<PathBuf>,

    /// Key file with which `predis collect` has encrypted the access logs [default: access-log.key in
    /// $XDG_CONFIG_HOME/predis or ~/.config/predis].
    #[arg(long, value_name = "FILE")]
    log_key: Option<PathBuf>,

    /// Set after the first pass, so that later ones repeat no warning.
    #[arg(skip)]
    was_read: OnceLock<()>,
}

impl TraceArgs {
    /// Returns the trace's name for a report.
    pub(crate) fn name(&self) -> String {
        self.name_with(&self.paths[0])
    }

    /// Returns that name without its directories.
    pub(crate) fn short_name(&self) -> String {
        self.name_with(self.paths[0].file_name().map_or(&self.paths[0], Path::new))
    }

    fn name_with(&self, first: &Path) -> String {
        match self.paths.len() - 1 {
            0 => first.display().to_string(),
            others => format!("{} and {others} more", first.display()),
        }
    }

    /// Returns the path, if there is only one.
    pub(crate) fn only_path(&self) -> Option<&Path> {
        self.paths.first().map(PathBuf::as_path).filter(|_| self.paths.len() == 1)
    }

    /// Returns true if the trace can be read only once.
    pub(crate) fn has_standard_input(&self) -> bool {
        self.paths.iter().any(|path| is_standard_input(path))
    }

    /// Passes all requests to `work`, and returns the number of reads among them, which is at least one.
    pub(crate) fn for_each_batch(
        &self,
        bar: &ProgressBar,
        mut work: impl FnMut(&[Request]),
    ) -> Result<u64, ReplayError> {
        let files: Vec<PathBuf> =
            self.paths.iter().map(|path| files_of(path)).collect::<Result<Vec<_>, _>>()?.concat();
        let key_path = self.log_key.clone();
        let decoder = Box::new(move |reader| decrypted(reader, key_path.as_deref()));
        let mut trace = Trace::open_all(&files[0], &files[1..], decoder, bar)?;
        let mut batch = Vec::new();
        let mut reads = 0;
        loop {
            trace.next_operations(&mut batch)?;
            if batch.is_empty() {
                break;
            }
            reads += batch.iter().filter(|request| request.operation.reads()).count() as u64;
            work(&batch);
        }
        bar.finish_and_clear();
        if self.was_read.set(()).is_ok() && trace.looks_sampled() {
            output::say(
                "warning: few misses in the access log are followed by a write. If it is a sample, the result says little about \
                the cache: collect with --rate 100%",
            );
        }
        if reads == 0 { Err(trace.empty().into()) } else { Ok(reads) }
    }
}

/// Returns the access logs in a directory, oldest first, or else the path itself. The list is not empty.
fn files_of(path: &Path) -> Result<Vec<PathBuf>, ReplayError> {
    if is_standard_input(path) || !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let names = path
        .read_dir()
        .and_then(|entries| entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>());
    let names = names.map_err(|error| TraceError::Unreadable(path.display().to_string(), error))?;
    let is_log = |name: &&str| name.starts_with(NAME_PREFIX) && name.ends_with(NAME_SUFFIX);
    let mut files: Vec<PathBuf> =
        names.iter().filter_map(|name| name.to_str()).filter(is_log).map(|name| path.join(name)).collect();
    files.sort();
    if files.is_empty() { Err(ReplayError::NoAccessLogs(path.display().to_string())) } else { Ok(files) }
}

/// Decrypts an access log, and leaves any other file as it is.
fn decrypted(mut reader: Reader, key_path: Option<&Path>) -> io::Result<Reader> {
    let mut bytes = Vec::new();
    reader.by_ref().take(MAGIC.len() as u64).read_to_end(&mut bytes)?;
    if bytes != MAGIC {
        return Ok(Box::new(Cursor::new(bytes).chain(reader)));
    }
    let lacks_key = |failure| {
        io::Error::other(format!(
            "it is an encrypted access log, so --log-key must name its key: {failure:#}"
        ))
    };
    let key_path = key_file::access_log_key_path(key_path).map_err(lacks_key)?;
    let key = key_file::existing_secret(&key_path).map_err(lacks_key)?;
    reader.read_to_end(&mut bytes)?;
    let body = access_log::decrypt(&key, bytes).ok_or_else(|| {
        io::Error::other(format!(
            "it is damaged, or was encrypted with another key than {}",
            key_path.display()
        ))
    })?;
    Ok(Box::new(Cursor::new(body)))
}
