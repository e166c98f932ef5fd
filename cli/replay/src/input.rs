//! The files of a trace, as `predis replay` and `predis train` take them, and one pass over their requests.

mod history;
mod logs;

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use clap::Args;
use indicatif::ProgressBar;
use predis_cli_common::output;
use predis_trace::{Request, Trace, TraceError, is_standard_input};

use crate::error::ReplayError;
pub use history::LogDirectory;
use logs::{LogKey, logs_in};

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

    /// The key in that file, which all passes share.
    #[arg(skip)]
    key: OnceLock<LogKey>,

    /// The sampling rate, once it has been looked up.
    #[arg(skip)]
    keys_one_in: OnceLock<Option<u32>>,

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

    /// Returns the paths as they were given.
    pub(crate) fn paths(&self) -> &[PathBuf] {
        &self.paths
    }

    /// Returns true if the trace can be read only once.
    pub(crate) fn has_standard_input(&self) -> bool {
        self.paths.iter().any(|path| is_standard_input(path))
    }

    /// Returns of how many keys the trace has one, if it consists of access logs that state that. The newest log decides.
    pub(crate) fn keys_one_in(&self) -> Result<Option<u32>, ReplayError> {
        if let Some(known) = self.keys_one_in.get() {
            return Ok(*known);
        }
        // A pipe can be read only once.
        let newest = self.files()?.pop().filter(|path| !is_standard_input(path) && path.is_file());
        let Some(newest) = newest else { return Ok(None) };
        let mut trace = self.open(&[newest], &ProgressBar::hidden())?;
        trace.next_operations(&mut Vec::new())?;
        Ok(*self.keys_one_in.get_or_init(|| trace.sample().one_in))
    }

    /// Returns the files in their order. There is at least one.
    fn files(&self) -> Result<Vec<PathBuf>, ReplayError> {
        Ok(self.paths.iter().map(|path| files_of(path)).collect::<Result<Vec<_>, _>>()?.concat())
    }

    fn open(&self, files: &[PathBuf], bar: &ProgressBar) -> Result<Trace, TraceError> {
        let key = self.key.get_or_init(|| LogKey::new(self.log_key.clone()));
        Trace::open_all(&files[0], &files[1..], key.decoder(), bar)
    }

    /// Passes all requests to `work`, and returns the number of reads among them, which is at least one.
    pub(crate) fn for_each_batch(
        &self,
        bar: &ProgressBar,
        mut work: impl FnMut(&[Request]),
    ) -> Result<u64, ReplayError> {
        let keys_one_in = self.keys_one_in()?;
        let mut trace = self.open(&self.files()?, bar)?;
        trace.keep_sample(keys_one_in);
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
        if self.was_read.set(()).is_ok() {
            explain_sampling(&trace, keys_one_in);
        }
        if reads == 0 { Err(trace.empty().into()) } else { Ok(reads) }
    }
}

/// Tells the user how sampling affects the result. `scaled_for` is the rate that was known before the trace was read.
fn explain_sampling(trace: &Trace, scaled_for: Option<u32>) {
    let sample = trace.sample();
    match sample.one_in.filter(|one_in| *one_in > 1) {
        Some(one_in) if scaled_for.is_some() => output::say(format_args!(
            "note: the access logs have one key in {one_in}, so sizes and counts are 1/{one_in} of the cache's"
        )),
        Some(one_in) => output::say(format_args!(
            "warning: the access logs have one key in {one_in}, but the cache was not scaled for that: pass only those logs, as files"
        )),
        None => {}
    }
    if sample.left_out > 0 {
        output::say(format_args!(
            "warning: left out {} commands that were sampled in another way than the rest",
            sample.left_out
        ));
    }
    if trace.looks_sampled() {
        output::say(
            "warning: few misses in the access log are followed by a write. If it is from release 0.2.1 or earlier, which sampled \
            commands instead of keys, the result says little about the cache",
        );
    }
}

/// Returns the access logs in a directory, oldest first, or else the path itself. The list is not empty.
fn files_of(path: &Path) -> Result<Vec<PathBuf>, ReplayError> {
    if is_standard_input(path) || !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let files = logs_in(path).map_err(|error| TraceError::Unreadable(path.display().to_string(), error))?;
    if files.is_empty() { Err(ReplayError::NoAccessLogs(path.display().to_string())) } else { Ok(files) }
}
