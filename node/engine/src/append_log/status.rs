//! The settings of the append-only log, and the state that it reports.

/// When the log is synced: the setting `appendfsync`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Before a write is acknowledged.
    Always,
    /// Once a second.
    #[default]
    EverySecond,
    /// About as rarely as the kernel would by itself.
    No,
}

/// The cluster settings of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogSettings {
    /// `appendonly`.
    pub is_enabled: bool,
    /// `appendfsync`.
    pub sync: SyncPolicy,
    /// By how many percent the log may exceed the data's size before it is compacted. 0 turns automatic compaction off.
    pub rewrite_percentage: u64,
    /// The size below which the log is not compacted for its growth.
    pub rewrite_min_bytes: u64,
}

impl LogSettings {
    /// Returns true if a change must be synced before it counts as committed.
    pub fn syncs_before_commit(&self) -> bool {
        self.is_enabled && self.sync == SyncPolicy::Always
    }
}

/// Why a node rejects writes. Each variant has a description for the operator.
#[derive(Clone, Debug)]
pub enum LogFault {
    /// The disk is nearly full. Records that are already queued are still written.
    NearlyFull(String),
    /// No record can be written, so no reply should wait for one.
    Unwritable(String),
}

/// How far the log has been loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadProgress {
    /// When loading began, in seconds since the Unix epoch.
    pub started_s: u64,
    /// How much has been read.
    pub loaded_bytes: u64,
    /// The size of the log.
    pub total_bytes: u64,
}

/// The state of a node's log. Counts begin when the process starts.
#[derive(Clone, Debug, Default)]
pub struct LogStatus {
    /// Whether the engine has applied `appendonly yes`.
    pub is_enabled: bool,
    /// The progress of loading, until that has finished.
    pub loading: Option<LoadProgress>,
    /// Whether a compaction or the first snapshot of a replica is scheduled or running.
    pub is_compacting: bool,
    /// When the running compaction began, in microseconds of the monotonic clock.
    pub compaction_started_us: Option<u64>,
    /// How long the last compaction took.
    pub last_compaction_us: Option<u64>,
    /// Whether the last compaction failed.
    pub has_compaction_failed: bool,
    /// The number of completed compactions.
    pub compactions: u64,
    /// The size of the log.
    pub size_bytes: u64,
    /// Its size after it was last loaded or compacted.
    pub base_bytes: u64,
    /// The size of the changes that wait to be written.
    pub queued_bytes: u64,
    /// The free space on its disk.
    pub free_bytes: u64,
    /// The total size of what has been written.
    pub written_bytes: u64,
    /// The number of syncs.
    pub syncs: u64,
    /// Their total duration.
    pub sync_us: u64,
    /// The number of periodic syncs that took so long that writers had to wait.
    pub delayed_syncs: u64,
    /// Why writes are rejected, while they are.
    pub write_error: Option<String>,
}
