//! Reads cache traces as batches of [`Request`]s, for `predis replay`, `predis train` and `predis demo`.
//!
//! Supported formats are delimited text with a header row (CSV and its variants), access logs, the output of Redis's MONITOR,
//! Twitter's and Meta's kvcache traces, and libCacheSim's binary `oracleGeneral` format. Any of them may be compressed with zstd or
//! gzip. The format is detected from the content, never from the file name.
//!
//! ```text
//! file or stdin --> [zstd, gzip] --+--> 24-byte binary records ------------------+--> Vec<Request>
//!                                  +--> [UTF-16] --+--> records --> rows ---------+
//!                                                +--> MONITOR's lines ----------+
//! ```
//!
//! The rows of an access log and MONITOR's lines are commands, which `commands/` turns into requests.
//!
//! Call [`Trace::open`], then [`Trace::next_batch`] until the batch is empty. This crate simulates no cache.
//!
//! The module [`series`] reads time series files with the same code for compression, encodings and records.

mod binary;
mod columns;
mod commands;
mod dates;
mod error;
mod key_sample;
mod layout;
mod monitor;
mod numbers;
mod open;
mod operations;
mod records;
mod rows;
pub mod series;
mod utf16;

use std::collections::VecDeque;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use indicatif::ProgressBar;
use predis_policy::MissCost;

use binary::PackedRequests;
use commands::Commands;
use error::Fault;
pub use error::{BadLine, TraceError};
pub use key_sample::KeySample;
use layout::Layout;
use monitor::Monitor;
use open::Input;
use rows::Rows;

/// The path that stands for standard input.
const STANDARD_INPUT: &str = "-";
/// How many requests a batch has, but the last: few enough to stay in the processor's cache.
const BATCH: usize = 4096;
/// How much memory keys are given at a time.
const KEYS_BYTES: usize = 64 * 1024;

/// What a request does. Only a trace of commands has other requests than reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Reads the key, and stores its object after a miss.
    Read,
    /// Reads the key, and stores nothing.
    Lookup,
    /// Stores the object without reading it.
    Write,
    /// Sets or removes the TTL of the key.
    Expire,
    /// Deletes the key.
    Delete,
}

impl Operation {
    /// Returns true if it is a hit or a miss.
    pub fn reads(self) -> bool {
        matches!(self, Operation::Read | Operation::Lookup)
    }

    /// Returns true if a cache that lacks the key has it afterwards.
    pub fn stores(self) -> bool {
        matches!(self, Operation::Read | Operation::Write)
    }
}

/// One request of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The time of the request, in milliseconds.
    pub time_ms: u64,
    /// The key. Keys of one batch share their allocation.
    pub key: Bytes,
    /// The size of the object in bytes.
    pub size_bytes: u64,
    /// The time that the origin takes if the request misses, in microseconds, if the trace has costs.
    pub cost_us: Option<u64>,
    /// The cost as a node would store it with the object.
    pub miss_cost: MissCost,
    /// The TTL with which the object is stored, if it has one.
    pub ttl_ms: Option<u64>,
    /// What it does.
    pub operation: Operation,
    /// Whether the traced cache has missed this read, so that its size and its cost were measured.
    pub was_rebuilt: bool,
}

impl Request {
    /// Creates a read without a cost.
    pub fn read(time_ms: u64, key: Bytes, size_bytes: u64) -> Request {
        Request {
            time_ms,
            key,
            size_bytes,
            cost_us: None,
            miss_cost: MissCost::UNKNOWN,
            ttl_ms: None,
            operation: Operation::Read,
            was_rebuilt: false,
        }
    }

    /// Returns the same request with a cost that the trace states.
    #[must_use]
    pub fn with_cost(self, cost_us: Option<u64>) -> Request {
        Request { cost_us, miss_cost: cost_us.map_or(MissCost::UNKNOWN, MissCost::from_micros), ..self }
    }
}

/// Returns a hash that identifies a key. It is the same in every run.
pub fn key_hash(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

/// Narrows a size or a time, so that many of them fit into little memory.
pub fn saturating_u32(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

/// The bytes of a file.
pub type Reader = Box<dyn Read + Send>;

/// Converts the bytes of each file before its format is detected. It may decrypt them.
pub type Decoder = Box<dyn FnMut(Reader) -> io::Result<Reader> + Send>;

/// An open trace, read once from its first request to its last.
pub struct Trace {
    /// The name of the file that is being read, and its requests.
    name: String,
    source: Source,
    later_files: VecDeque<PathBuf>,
    decoder: Decoder,
    bar: ProgressBar,
    /// A miss may be in one file, and its write in the next.
    commands: Commands,
}

/// Where the requests come from.
enum Source {
    Text(Box<Rows>),
    Monitor(Box<Monitor>),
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
        Trace::open_all(path, &[], Box::new(Ok), bar)
    }

    /// Like [`Trace::open`], for a trace that continues in `later_files`.
    ///
    /// # Errors
    /// See [`Trace::open`].
    pub fn open_all(
        first: &Path,
        later_files: &[PathBuf],
        mut decoder: Decoder,
        bar: &ProgressBar,
    ) -> Result<Trace, TraceError> {
        if !is_standard_input(first) {
            let size_bytes = |path: &Path| fs::metadata(path).map_or(0, |metadata| metadata.len());
            bar.set_length(size_bytes(first) + later_files.iter().map(|path| size_bytes(path)).sum::<u64>());
        }
        Ok(Trace {
            name: first.display().to_string(),
            source: Source::open(first, &mut decoder, bar)?,
            later_files: later_files.iter().cloned().collect(),
            decoder,
            bar: bar.clone(),
            commands: Commands::default(),
        })
    }

    /// Reads MONITOR's output as it arrives. `name` stands for it in errors.
    pub fn of_monitor(name: String, output: Reader) -> Trace {
        Trace {
            name,
            source: Source::Monitor(Box::new(Monitor::new(output))),
            later_files: VecDeque::new(),
            decoder: Box::new(Ok),
            bar: ProgressBar::hidden(),
            commands: Commands::default(),
        }
    }

    /// Replaces the contents of `batch` with the next reads that store their objects. An empty batch marks the end of the trace.
    ///
    /// # Errors
    /// Fails on an I/O error or an invalid line.
    pub fn next_batch(&mut self, batch: &mut Vec<Request>) -> Result<(), TraceError> {
        loop {
            self.next_operations(batch)?;
            let is_at_end = batch.is_empty();
            batch.retain(|request| request.operation == Operation::Read);
            if is_at_end || !batch.is_empty() {
                return Ok(());
            }
        }
    }

    /// Like [`Trace::next_batch`], but with the requests of every [`Operation`].
    ///
    /// # Errors
    /// Fails on an I/O error or an invalid line.
    pub fn next_operations(&mut self, batch: &mut Vec<Request>) -> Result<(), TraceError> {
        batch.clear();
        loop {
            let filled = match &mut self.source {
                Source::Text(rows) => rows.fill(batch, &mut self.commands),
                Source::Monitor(lines) => lines.fill(batch, &mut self.commands),
                Source::Binary(requests) => requests.fill(batch).map_err(Fault::from),
            };
            filled.map_err(|fault| fault.of(&self.name))?;
            if !batch.is_empty() {
                return Ok(());
            }
            let Some(path) = self.later_files.pop_front() else { break };
            self.source = Source::open(&path, &mut self.decoder, &self.bar)?;
            self.name = path.display().to_string();
        }
        batch.extend(std::iter::from_fn(|| self.commands.take(true)).take(BATCH));
        Ok(())
    }

    /// Reads only those rows of access logs that sample one key in `one_in`. With `None`, the first row that states a rate decides.
    pub fn keep_sample(&mut self, one_in: Option<u32>) {
        self.commands.sample.one_in = one_in;
    }

    /// Returns what the rows so far have shown about the sample of the keys.
    pub fn sample(&self) -> KeySample {
        self.commands.sample
    }

    /// Returns true if the trace is an access log that seems to lack most commands. A replay then says little about the cache.
    pub fn looks_sampled(&self) -> bool {
        self.commands.looks_sampled()
    }

    /// Returns the error to report when the trace ended without yielding a request.
    pub fn empty(&self) -> TraceError {
        let has_others = match &self.source {
            Source::Text(rows) => rows.has_others,
            Source::Monitor(lines) => lines.has_accesses,
            Source::Binary(requests) => requests.has_sizeless,
        };
        let error: fn(String) -> TraceError =
            if has_others { TraceError::NoReads } else { TraceError::Empty };
        error(self.name.clone())
    }
}

impl Source {
    fn open(path: &Path, decoder: &mut Decoder, bar: &ProgressBar) -> Result<Source, TraceError> {
        let name = path.display().to_string();
        let reader = if is_standard_input(path) {
            Ok(Box::new(bar.wrap_read(io::stdin())) as Reader)
        } else {
            File::open(path).map(|file| Box::new(bar.wrap_read(file)) as Reader)
        };
        let source = reader.and_then(decoder).map_err(Fault::from).and_then(Source::of);
        source.map_err(|fault| fault.of(&name))?.ok_or(TraceError::Empty(name))
    }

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
        if monitor::is_likely(&text.beginning) {
            return Ok(Some(Source::Monitor(Box::new(Monitor::new(text.bytes)))));
        }
        let Some(layout) = Layout::of(&text)? else { return Ok(None) };
        Ok(Some(Source::Text(Box::new(Rows::new(text, layout)?))))
    }
}

#[cfg(test)]
mod tests;
