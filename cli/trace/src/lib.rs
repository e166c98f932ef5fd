//! Reads cache traces as batches of [`Request`]s, for `predis replay`, `predis train` and `predis demo`.
//!
//! Supported formats are delimited text with a header row (CSV and its variants), Twitter's and Meta's kvcache traces,
//! and libCacheSim's binary `oracleGeneral` format. Any of them may be compressed with zstd or gzip. The format is
//! detected from the content, never from the file name.
//!
//! ```text
//! file or stdin --> [zstd, gzip] --+--> 24-byte binary records ------------------+--> Vec<Request>
//!                                  +--> [UTF-16] --> lines --> records --> rows --+
//! ```
//!
//! Call [`Trace::open`], then [`Trace::next_batch`] until the batch is empty. This crate only parses; it does not
//! depend on any cache or eviction policy.
//!
//! The module [`series`] reads time series files with the same code for compression, encodings and records.

mod binary;
mod columns;
mod dates;
mod error;
mod layout;
mod numbers;
mod open;
mod operations;
mod records;
mod rows;
pub mod series;
mod utf16;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use indicatif::ProgressBar;

use binary::PackedRequests;
use error::Fault;
pub use error::{BadLine, TraceError};
use layout::Layout;
use open::Input;
use rows::Rows;

/// The path that stands for standard input.
const STANDARD_INPUT: &str = "-";
/// How many requests a batch has, but the last: few enough to stay in the processor's cache.
const BATCH: usize = 4096;
/// How much memory keys are given at a time.
const KEYS_BYTES: usize = 64 * 1024;

/// One request of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The time of the request, in milliseconds.
    pub time_ms: u64,
    /// The key. Keys of one batch share their allocation.
    pub key: Bytes,
    /// The size of the object in bytes.
    pub size_bytes: u64,
    /// The time that the origin takes if the request misses, in microseconds, if the trace has a cost column.
    pub cost_us: Option<u64>,
}

/// An open trace, read once from its first request to its last.
pub struct Trace {
    name: String,
    source: Source,
}

/// Where the requests come from.
enum Source {
    Text(Box<Rows>),
    Binary(PackedRequests),
}

/// Returns true if `path` is `-`, which means standard input. Standard input can be read only once.
pub fn is_standard_input(path: &Path) -> bool {
    path.as_os_str() == STANDARD_INPUT
}

impl Trace {
    /// Opens a trace file, or standard input for `-`, and detects its format. Sets the length of `bar` to the file's
    /// size and advances `bar` as bytes are read.
    ///
    /// # Errors
    /// Fails if the input cannot be read, is blank, or has no valid header.
    pub fn open(path: &Path, bar: &ProgressBar) -> Result<Trace, TraceError> {
        let name = path.display().to_string();
        if is_standard_input(path) {
            return Trace::read(name, bar.wrap_read(io::stdin()));
        }
        let length = |file: &File| file.metadata().map(|metadata| metadata.len());
        let opened = File::open(path).and_then(|file| Ok((length(&file)?, file)));
        match opened {
            Ok((length_bytes, file)) => {
                bar.set_length(length_bytes);
                Trace::read(name, bar.wrap_read(file))
            }
            Err(error) => Err(TraceError::Unreadable(name, error)),
        }
    }

    /// Opens a trace from a reader of plain or compressed bytes. `name` identifies the trace in errors.
    pub(crate) fn read(name: String, input: impl Read + Send + 'static) -> Result<Trace, TraceError> {
        match Source::of(input) {
            Ok(Some(source)) => Ok(Trace { name, source }),
            Ok(None) => Err(TraceError::Empty(name)),
            Err(fault) => Err(fault.of(&name)),
        }
    }

    /// Replaces the contents of `batch` with the next requests. An empty batch marks the end of the trace.
    ///
    /// # Errors
    /// Fails on an I/O error or an invalid line.
    pub fn next_batch(&mut self, batch: &mut Vec<Request>) -> Result<(), TraceError> {
        batch.clear();
        let filled = match &mut self.source {
            Source::Text(rows) => rows.fill(batch),
            Source::Binary(requests) => requests.fill(batch).map_err(Fault::from),
        };
        filled.map_err(|fault| fault.of(&self.name))
    }

    /// Returns the error to report when the trace ended without yielding a request.
    pub fn empty(&self) -> TraceError {
        let has_others = match &self.source {
            Source::Text(rows) => rows.has_others,
            Source::Binary(requests) => requests.has_sizeless,
        };
        let error: fn(String) -> TraceError =
            if has_others { TraceError::NoReads } else { TraceError::Empty };
        error(self.name.clone())
    }
}

impl Source {
    /// Finds out what the bytes are; nothing if they are blank.
    fn of(input: impl Read + Send + 'static) -> Result<Option<Source>, Fault> {
        let mut input = Input::new(input)?;
        if !binary::is_likely(&input.beginning) {
            input = input.decompressed()?;
        }
        if binary::is_likely(&input.beginning) {
            return Ok(Some(Source::Binary(PackedRequests::new(input.bytes))));
        }
        let text = input.decoded()?;
        let Some(layout) = Layout::of(&text)? else { return Ok(None) };
        Ok(Some(Source::Text(Box::new(Rows::new(text, layout)?))))
    }
}

#[cfg(test)]
mod tests;
