//! Reads traces as people save them, and as researchers publish them: batches of requests.
//!
//! ```text
//!   file or standard input --progress--> [zstd, gzip] --+--> requests of 24 bytes ---------------> Vec<Request>
//!                                                       +--> [UTF-16] --> lines --> records --> rows --^
//! ```
//! What a trace is, is known by what it says and not by its name. Does not know caches or policies.

mod binary;
mod columns;
pub mod dates;
mod error;
mod layout;
mod numbers;
mod open;
mod operations;
mod records;
mod rows;
mod utf16;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use indicatif::ProgressBar;

use binary::PackedRequests;
use error::Fault;
pub use error::TraceError;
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
    /// When it was made, in milliseconds.
    pub time_ms: u64,
    /// Its key; shares memory with those of other requests of its batch.
    pub key: Bytes,
    /// The size of the object in bytes.
    pub size_bytes: u64,
}

/// A trace from its first request to its last.
pub struct Trace {
    name: String,
    source: Source,
}

/// Where the requests come from.
enum Source {
    Text(Box<Rows>),
    Binary(PackedRequests),
}

/// Whether the path stands for standard input, which can be read once only.
pub fn is_standard_input(path: &Path) -> bool {
    path.as_os_str() == STANDARD_INPUT
}

impl Trace {
    /// Opens a file, or standard input. The bar is told the file's length and how much of it was read.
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

    /// A trace from its bytes, compressed or not. Errors call it `name`.
    pub fn read(name: String, input: impl Read + Send + 'static) -> Result<Trace, TraceError> {
        match Source::of(input) {
            Ok(Some(source)) => Ok(Trace { name, source }),
            Ok(None) => Err(TraceError::Empty(name)),
            Err(fault) => Err(fault.of(&name)),
        }
    }

    /// Replaces `batch` by the next requests; it is empty at the end of the trace.
    pub fn next_batch(&mut self, batch: &mut Vec<Request>) -> Result<(), TraceError> {
        batch.clear();
        let filled = match &mut self.source {
            Source::Text(rows) => rows.fill(batch),
            Source::Binary(requests) => requests.fill(batch).map_err(Fault::from),
        };
        filled.map_err(|fault| fault.of(&self.name))
    }

    /// The error for a trace in which no request was found.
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
