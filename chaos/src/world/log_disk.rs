//! The disk that holds a machine's append-only log, and the faults that were injected into it.
//!
//! It draws nothing from the world's random numbers, and takes no time while the log is off. So it has no effect on
//! scenarios without a log.

use crate::layout::LogMode;
use predis_io::MemoryDirectory;
use predis_types::{Rng, SplitMix64, mix64};
use std::time::Duration;

/// The latencies of healthy disks. Some exceed a network round trip, so that a reply could overtake a sync.
const LATENCIES_MS: [u64; 4] = [1, 3, 8, 20];

/// What a node may do when it finds its log damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnDamage {
    /// Running nodes have all of its partitions, so it must resync from them.
    MustResync,
    /// It may also exit and name the damage.
    MayExit,
}

/// What happens to a log while its node is down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogDamage {
    /// A bit flips in the first half of the largest segment. Damage at the end cannot be told from a torn write.
    FlippedBit,
    /// The largest segment is deleted.
    MissingSegment,
    /// The manifest is deleted.
    MissingManifest,
    /// The manifest loses its end.
    TruncatedManifest,
}

/// A damaged file, and its content before the damage.
struct Damage {
    file: String,
    intact: Vec<u8>,
}

/// One machine's log disk.
pub(crate) struct LogDisk {
    directory: MemoryDirectory,
    rng: SplitMix64,
    /// The latency while it is healthy; `None` if the log is off.
    latency: Option<Duration>,
    /// The free space while it is too little for writes.
    free_bytes: Option<u64>,
    /// The number of injected sync failures that no process has exited for yet.
    failed_syncs: u64,
    /// The damage that a process may exit for.
    fatal_damage: Option<Damage>,
}

impl LogDisk {
    /// An empty disk, whose latency and torn writes follow from its machine's `seed`.
    pub(super) fn new(seed: u64, mode: LogMode) -> LogDisk {
        let mut rng = SplitMix64::new(mix64(seed ^ 0x006c_6f67));
        let latency = Duration::from_millis(LATENCIES_MS[rng.below(LATENCIES_MS.len() as u64) as usize]);
        let disk = LogDisk {
            directory: MemoryDirectory::default(),
            rng,
            latency: mode.is_on().then_some(latency),
            free_bytes: None,
            failed_syncs: 0,
            fatal_damage: None,
        };
        disk.slow(Duration::ZERO);
        disk
    }

    /// The directory for a process to use.
    pub(super) fn directory(&self) -> MemoryDirectory {
        self.directory.clone()
    }

    /// Makes its operations take `more` than they do while it is healthy.
    pub(crate) fn slow(&self, more: Duration) {
        if let Some(latency) = self.latency {
            self.directory.slow(latency + more);
        }
    }

    /// Drops or tears what was not synced.
    pub(crate) fn lose_power(&mut self) {
        self.directory.power_loss(self.rng.next_u64());
    }

    /// Leaves too little free space for writes. `None` frees the space again.
    pub(crate) fn set_free_bytes(&mut self, bytes: Option<u64>) {
        self.free_bytes = bytes;
        self.directory.set_free_bytes(bytes);
    }

    /// Whether it has too little free space for writes.
    pub(crate) fn is_full(&self) -> bool {
        self.free_bytes.is_some()
    }

    /// Whether not a single byte can be written.
    pub(crate) fn is_unwritable(&self) -> bool {
        self.free_bytes == Some(0)
    }

    /// Makes its next sync fail.
    pub(crate) fn fail_next_sync(&mut self) {
        self.failed_syncs += 1;
        self.directory.fail_next_sync();
    }

    /// Damages a file, and returns a description for the trace.
    pub(crate) fn damage(&mut self, damage: LogDamage, on_damage: OnDamage) -> Option<String> {
        let is_in_segment = matches!(damage, LogDamage::FlippedBit | LogDamage::MissingSegment);
        let suffix = if is_in_segment { ".log" } else { "manifest" };
        let files = self.directory.files().into_iter().filter(|(name, _)| name.ends_with(suffix));
        let (file, intact) =
            files.max_by_key(|(_, bytes)| bytes.len()).filter(|(_, bytes)| bytes.len() > 1)?;
        let offset = self.rng.below(intact.len() as u64 / 2) as usize;
        match damage {
            LogDamage::FlippedBit => self.directory.flip_bit(&file, offset),
            LogDamage::MissingSegment | LogDamage::MissingManifest => self.directory.set_file(&file, None),
            LogDamage::TruncatedManifest => self.directory.set_file(&file, Some(intact[..offset].to_vec())),
        }
        let description = format!("{damage:?} {file}, offset {offset} of {}", intact.len());
        self.fatal_damage = (on_damage == OnDamage::MayExit).then_some(Damage { file, intact });
        Some(description)
    }

    /// Returns a copy of its files on a healthy disk, as a process that started now would find them.
    pub(crate) fn copy(&self) -> MemoryDirectory {
        let copy = MemoryDirectory::default();
        self.directory.files().into_iter().for_each(|(name, content)| copy.set_file(&name, Some(content)));
        copy
    }

    /// Returns true if an injected fault explains that a process exited with this reason. Each fault explains one exit.
    /// A damaged file is then restored, so the run can show that the node left the rest of its log intact.
    pub(super) fn excuse_exit(&mut self, reason: &str) -> bool {
        if reason.contains("the append-only log is damaged") {
            let damage = self.fatal_damage.take().filter(|damage| reason.contains(&damage.file));
            let Some(Damage { file, intact }) = damage else { return false };
            self.directory.set_file(&file, Some(intact));
            return true;
        }
        let is_failed_sync = self.failed_syncs > 0 && reason.contains("append-only log");
        self.failed_syncs -= u64::from(is_failed_sync);
        is_failed_sync
    }

    /// The names and sizes of its files, for traces.
    pub(crate) fn listing(&self) -> String {
        let files = self.directory.files();
        let sizes: Vec<String> =
            files.iter().map(|(name, bytes)| format!("{name}:{}", bytes.len())).collect();
        sizes.join(" ")
    }
}
