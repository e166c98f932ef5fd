//! Counts a tenant's historical table for `predis trainer`, from the newest access logs.
//!
//! ```text
//!   logs:  | beyond the limits | the stretch that is replayed | held out |
//!                              <------------ files are read in this order
//! ```
//! Reuse intervals need consecutive requests, so the stretch is contiguous. A log that cannot be read only shortens the intervals that
//! span it.

use std::fs;
use std::path::{Path, PathBuf};

use indicatif::ProgressBar;
use predis_model::miniature::Miniature;
use predis_model::search::{History, HistoryRequest, HistorySource};
use predis_policy::{AccessKind, PolicyKind, SampledAccess};
use predis_trace::{Operation, Trace, key_hash};
use predis_types::mix64;

use super::logs::{LogKey, logs_in};

/// The limits of one read: the requests that are replayed, and the number and the total size of the files that are opened.
const MAX_REQUESTS: usize = 500_000;
const MAX_FILES: usize = 20_000;
const MAX_BYTES: u64 = 128 << 20;

/// The collector begins a new file long before this size. A file is decrypted in memory.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// If more of the logged keys fit into the cache, a sample of them is replayed. The requests then span many cache lifetimes.
const MAX_CACHE_KEYS: u64 = 4_096;

/// A simulated cache with fewer keys says too little about the real one.
const MIN_CACHE_KEYS: u64 = 32;

/// The collector polls each node once a second, so the times of a log are out of order by about that much.
const DISORDER_MS: u64 = 2_000;

/// The directory of a collector, as the source of a trainer's historical data.
pub struct LogDirectory {
    path: PathBuf,
    key_path: Option<PathBuf>,
}

impl LogDirectory {
    /// Nothing is opened yet, so a collector may start later. Without `key_path`, the key is the collector's default.
    pub fn new(path: PathBuf, key_path: Option<PathBuf>) -> LogDirectory {
        LogDirectory { path, key_path }
    }
}

impl HistorySource for LogDirectory {
    fn read(&self, request: &HistoryRequest, warn: &mut dyn FnMut(String)) -> Result<History, String> {
        let directory = self.path.display();
        let files = logs_in(&self.path).map_err(|error| format!("cannot read {directory}: {error}"))?;
        if files.is_empty() {
            return Err(format!("{directory} has no access logs"));
        }
        let key = LogKey::new(self.key_path.clone());
        key.load()?;

        let mut stretch = Stretch::new(*request);
        let mut failures = Vec::new();
        for path in files.iter().rev().take(MAX_FILES) {
            failures.extend(stretch.prepend(path, &key).err());
            if stretch.is_complete() {
                break;
            }
        }
        if let Some((newest, others)) = failures.split_first() {
            let others =
                if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            warn(format!("skipped an access log{others}: {newest:#}"));
        }
        stretch.count()
    }
}

/// One request of the tenant.
struct Logged {
    time_ms: u64,
    hash: u64,
    operation: Operation,
}

/// The requests that will be replayed.
struct Stretch {
    request: HistoryRequest,
    /// The rate of the newest log that states one. Rows with another rate are left out.
    keys_one_in: Option<u32>,
    /// The time from which requests are held out. It is known once the tenant's last request has been read.
    end_ms: Option<u64>,
    newest_first: Vec<Logged>,
    read_bytes: u64,
}

impl Stretch {
    fn new(request: HistoryRequest) -> Stretch {
        Stretch { request, keys_one_in: None, end_ms: None, newest_first: Vec::new(), read_bytes: 0 }
    }

    fn is_complete(&self) -> bool {
        self.newest_first.len() >= MAX_REQUESTS || self.read_bytes >= MAX_BYTES
    }

    /// Adds a log that is older than those so far.
    fn prepend(&mut self, path: &Path, key: &LogKey) -> anyhow::Result<()> {
        let mut logged = self.read(path, key)?;
        let Some((last, keys_one_in)) = logged.last().zip(self.keys_one_in) else { return Ok(()) };
        // The nodes' samples end no earlier than the logs, so this needs no clock, and holds for a tenant that is idle now.
        let end_ms =
            *self.end_ms.get_or_insert(last.time_ms.saturating_sub(self.request.held_out_ms + DISORDER_MS));
        let (thinning, _) = self.simulated_cache(keys_one_in);
        logged.retain(|logged| logged.time_ms < end_ms && mix64(logged.hash).is_multiple_of(thinning));
        self.newest_first.extend(logged.into_iter().rev().take(MAX_REQUESTS - self.newest_first.len()));
        Ok(())
    }

    /// Returns the tenant's requests in a log, if that has a sample of the keys.
    fn read(&mut self, path: &Path, key: &LogKey) -> anyhow::Result<Vec<Logged>> {
        let name = path.display();
        let metadata = fs::metadata(path).map_err(|error| anyhow::anyhow!("cannot read {name}: {error}"))?;
        anyhow::ensure!(metadata.is_file(), "{name} is not a file");
        anyhow::ensure!(metadata.len() <= MAX_FILE_BYTES, "{name} is larger than any log of the collector");
        self.read_bytes += metadata.len();

        let key = key.clone();
        let mut trace =
            Trace::open_all(path, &[], Box::new(move |log| key.decrypt(log)), &ProgressBar::hidden())?;
        trace.keep_sample(self.keys_one_in);
        let prefix = format!("{}:", self.request.tenant_id);
        let (mut logged, mut batch) = (Vec::new(), Vec::new());
        loop {
            trace.next_operations(&mut batch)?;
            if batch.is_empty() {
                break;
            }
            let own = batch.iter().filter(|request| {
                request.key.starts_with(prefix.as_bytes()) && request.time_ms >= self.request.created_at_ms
            });
            logged.extend(own.map(|request| Logged {
                time_ms: request.time_ms,
                hash: key_hash(&request.key),
                operation: request.operation,
            }));
        }
        anyhow::ensure!(
            trace.sample().one_in.is_some(),
            "{name} is from an older release, which did not sample by key"
        );
        self.keys_one_in = trace.sample().one_in;
        Ok(logged)
    }

    /// Returns of how many logged keys one is replayed, and how many of those fit into the tenant's cache.
    fn simulated_cache(&self, keys_one_in: u32) -> (u64, u64) {
        let logged_keys = self.request.cache_keys / u64::from(keys_one_in);
        let thinning = logged_keys.div_ceil(MAX_CACHE_KEYS).max(1);
        (thinning, logged_keys / thinning)
    }

    /// Replays the requests, and returns what they teach.
    fn count(self) -> Result<History, String> {
        let keys_one_in = self.keys_one_in.ok_or("none of them is usable")?;
        let (_, cache_keys) = self.simulated_cache(keys_one_in);
        if cache_keys < MIN_CACHE_KEYS {
            return Err(format!(
                "they have one key in {keys_one_in}, which is too few for a cache of about {} keys: raise the collector's --rate",
                self.request.cache_keys
            ));
        }
        let mut cache = Miniature::new(PolicyKind::Learned, cache_keys);
        cache.pool().begin_training();
        for &Logged { hash, operation, .. } in self.newest_first.iter().rev() {
            let kind = match operation {
                Operation::Read => AccessKind::Hit,
                Operation::Lookup => AccessKind::Missed,
                Operation::Write => AccessKind::Written,
                Operation::Expire => continue,
                Operation::Delete => AccessKind::Removed,
            };
            cache.see(hash, &SampledAccess::new(hash, kind, 1, None), 0);
        }
        let requests = self.newest_first.len() as u64;
        let stats = cache.pool().training_stats();
        // A table's times are relative to the number of cached keys, which is right only in a full cache.
        let model = stats.model.filter(|_| cache.evictions() > 0).ok_or_else(|| {
            format!("they have too few requests of the tenant from before its recent traffic ({requests})")
        })?;
        Ok(History { model, intervals: stats.intervals as u64, requests })
    }
}
