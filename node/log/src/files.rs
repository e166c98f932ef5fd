//! Writes a log: appends frames to its last segment, and keeps the manifest up to date.
//!
//! A segment is created before the manifest lists it, synced before the manifest seals it, and deleted after the manifest has
//! dropped it. So a crash at any moment leaves a valid log.

use crate::{
    Manifest, Payloads, Stamp,
    frame::Location,
    manifest::{self, Segment, segment_name, segment_number},
};
use predis_io::{Directory, WriteError, directory::FileOperation};
use std::{
    io,
    sync::{Arc, OnceLock},
};

/// The position up to which a sync has made a log durable.
#[derive(Clone, Copy, Debug)]
pub struct SyncPoint {
    segment: u64,
    offset: u64,
}

/// Offsets in the segment that is being written.
#[derive(Default)]
struct Offsets {
    written: u64,
    /// The end of the last frame that has records.
    records: u64,
    synced: u64,
    /// The synced length that the last frame states.
    confirmed: u64,
}

/// The first sync that has failed. The kernel reports that only once, so later syncs would seem to succeed.
#[derive(Default)]
struct SyncFailure(OnceLock<String>);

impl SyncFailure {
    fn check(&self) -> Result<(), WriteError> {
        self.0.get().map_or(Ok(()), |error| Err(WriteError::SyncFailed(io::Error::other(error.clone()))))
    }

    /// Passes on the result of a disk operation, which counts as failed if any sync has.
    fn record(&self, result: Result<(), WriteError>) -> Result<(), WriteError> {
        if let Err(WriteError::SyncFailed(error)) = &result {
            self.0.get_or_init(|| error.to_string());
        }
        self.check().and(result)
    }
}

/// A log that is open for writing. After [`WriteError::SyncFailed`], every write fails.
pub struct LogFiles {
    directory: Arc<dyn Directory>,
    manifest: Manifest,
    /// Whether the manifest on disk may differ from `manifest`. Nothing is appended until it has been written.
    is_manifest_stale: bool,
    offsets: Offsets,
    wall_ahead_ms: i64,
    sync_failure: Arc<SyncFailure>,
}

impl LogFiles {
    /// Continues `manifest`, which is new or comes from [`crate::recover`]. Call [`LogFiles::prepare`] before any write.
    pub fn new(directory: Arc<dyn Directory>, manifest: Manifest, wall_ahead_ms: i64) -> LogFiles {
        LogFiles {
            directory,
            manifest,
            is_manifest_stale: false,
            offsets: Offsets::default(),
            wall_ahead_ms,
            sync_failure: Arc::default(),
        }
    }

    /// Starts a new segment after the recovered ones, unless that has been done.
    ///
    /// # Errors
    /// Fails if the disk does.
    pub async fn prepare(&mut self) -> Result<(), WriteError> {
        self.sync_failure.check()?;
        match self.manifest.segments.last() {
            Some(Segment { size_bytes: None, .. }) => return Ok(self.write_manifest().await?),
            // This cuts off a torn tail. It also syncs what a crashed process has left in the page cache.
            Some(&Segment { number, size_bytes: Some(size_bytes @ 1..), .. }) => {
                let truncated = self.directory.truncate(&segment_name(number), size_bytes).await;
                self.sync_failure.record(truncated.map_err(WriteError::SyncFailed))?;
            }
            _ => {}
        }
        self.add_segment().await?;
        Ok(self.delete_unlisted().await?)
    }

    /// Returns the size of the log, in bytes.
    pub fn size_bytes(&self) -> u64 {
        self.manifest.sealed_bytes() + self.offsets.written
    }

    /// Returns the stamp of the log.
    pub fn stamp(&self) -> Stamp {
        self.manifest.stamp()
    }

    /// Returns a manifest with which the frames so far can be read while more are appended.
    pub fn sealed_manifest(&self) -> Manifest {
        let mut manifest = self.manifest.clone();
        if let Some(segment) = manifest.segments.last_mut() {
            segment.size_bytes.get_or_insert(self.offsets.written);
        }
        manifest
    }

    /// Returns the number of segments.
    pub fn segment_count(&self) -> usize {
        self.manifest.segment_count()
    }

    /// Returns the size of the records that are not durable yet, in bytes.
    pub fn unsynced_bytes(&self) -> u64 {
        self.offsets.records.saturating_sub(self.offsets.synced)
    }

    /// Appends frames. With `should_sync`, the whole log is then made durable.
    ///
    /// # Errors
    /// Fails if the disk does.
    pub async fn append(&mut self, payloads: &mut Payloads, should_sync: bool) -> Result<(), WriteError> {
        self.write(payloads, should_sync).await?;
        if payloads.size_bytes() > 0 {
            self.offsets.records = self.offsets.written;
        }
        Ok(())
    }

    async fn write(&mut self, payloads: &mut Payloads, should_sync: bool) -> Result<(), WriteError> {
        self.write_manifest().await?;
        debug_assert!(
            self.manifest.segments.last().is_some_and(|last| last.size_bytes.is_none()),
            "only a segment that the manifest lists as open may be written"
        );
        let offsets = &mut self.offsets;
        let location = Location {
            salt: self.manifest.salt,
            segment: self.manifest.last_number,
            offset: offsets.written,
        };
        let frames = payloads.frames(location, offsets.synced);
        let written =
            self.directory.write(&segment_name(location.segment), location.offset, frames, should_sync).await;
        self.sync_failure.record(written)?;
        if payloads.size_bytes() > 0 {
            offsets.written += payloads.size_bytes();
            offsets.confirmed = offsets.synced;
        }
        if should_sync {
            offsets.synced = offsets.written;
        }
        Ok(())
    }

    /// Returns a sync of everything that has been appended, or `None` if that is durable. It may run beside later appends. Pass its result to
    /// [`LogFiles::record_sync`].
    pub fn background_sync(&self) -> Option<FileOperation<SyncPoint, WriteError>> {
        if self.unsynced_bytes() == 0 {
            return None;
        }
        let failure = self.sync_failure.clone();
        let point = SyncPoint { segment: self.manifest.last_number, offset: self.offsets.written };
        let sync = self.directory.write(&segment_name(point.segment), point.offset, Vec::new(), true);
        Some(Box::pin(async move { failure.record(sync.await).map(|()| point) }))
    }

    /// Records that a background sync has succeeded.
    pub fn record_sync(&mut self, point: SyncPoint) {
        if point.segment == self.manifest.last_number {
            self.offsets.synced = self.offsets.synced.max(point.offset);
        }
    }

    /// Appends an empty frame if no frame states yet that the last records are synced. Without it, damage to the end of an idle
    /// log would pass for a torn write.
    ///
    /// # Errors
    /// Fails if the disk does.
    pub async fn confirm_sync(&mut self) -> Result<(), WriteError> {
        if self.offsets.confirmed < self.offsets.records.min(self.offsets.synced) {
            self.write(&mut Payloads::empty_frame(), false).await?;
        }
        Ok(())
    }

    /// Records whether every change is synced before it counts as committed. Set it after that has become true, and clear it
    /// before it stops being true.
    ///
    /// # Errors
    /// Fails if the manifest cannot be written.
    pub async fn set_syncs_before_commit(&mut self, is_true: bool) -> io::Result<()> {
        debug_assert!(
            !is_true || self.unsynced_bytes() == 0,
            "earlier changes must be durable before the manifest says that all committed ones are"
        );
        self.is_manifest_stale |=
            std::mem::replace(&mut self.manifest.syncs_before_commit, is_true) != is_true;
        self.write_manifest().await
    }

    /// Records how far the wall clock is ahead of the clock by which keys expire. If the wall clock has jumped, that applies to
    /// the times in all segments.
    ///
    /// # Errors
    /// Fails if the manifest cannot be written.
    pub async fn set_wall_ahead_ms(&mut self, wall_ahead_ms: i64) -> io::Result<()> {
        let jump_ms = wall_ahead_ms - std::mem::replace(&mut self.wall_ahead_ms, wall_ahead_ms);
        self.manifest.segments.iter_mut().for_each(|segment| segment.wall_ahead_ms += jump_ms);
        self.is_manifest_stale |= jump_ms != 0;
        self.write_manifest().await
    }

    /// Syncs and seals the current segment, and starts the next one.
    ///
    /// # Errors
    /// Fails if the disk does.
    pub async fn rotate(&mut self) -> Result<(), WriteError> {
        self.write(&mut Payloads::default(), true).await?;
        Ok(self.add_segment().await?)
    }

    /// Drops all segments but the current one, which must have a durable snapshot of every replica. Returns the deletion of their
    /// files, which can be slow and may run beside later appends.
    ///
    /// # Errors
    /// Fails if the manifest cannot be written.
    pub async fn drop_old_segments(&mut self) -> io::Result<FileOperation<()>> {
        debug_assert!(self.unsynced_bytes() == 0, "a segment must stay until its replacement is durable");
        self.manifest.segments.retain(|segment| segment.size_bytes.is_none());
        self.is_manifest_stale = true;
        self.write_manifest().await?;
        Ok(self.delete_unlisted())
    }

    /// Syncs and seals the log, which records that it lacks nothing.
    ///
    /// # Errors
    /// Fails if the disk does. The log is then recovered as after a crash.
    pub async fn close(mut self) -> Result<(), WriteError> {
        self.write(&mut Payloads::default(), true).await?;
        self.seal();
        Ok(self.write_manifest().await?)
    }

    /// Deletes the log.
    ///
    /// # Errors
    /// Fails if a file cannot be removed.
    pub async fn delete(&mut self) -> io::Result<()> {
        // The rename makes the deletion atomic, and rarely needs space.
        match self.directory.rename(manifest::FILE, manifest::DELETED_FILE).await {
            // The directory has never been writable, so there is nothing to delete.
            Err(_) if self.manifest.last_number == 0 => return Ok(()),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => self.manifest.segments.clear(),
        }
        self.delete_unlisted().await
    }

    fn seal(&mut self) {
        debug_assert!(
            self.offsets.synced == self.offsets.written,
            "a segment must be synced before it is sealed"
        );
        self.manifest = self.sealed_manifest();
        self.offsets = Offsets::default();
        self.is_manifest_stale = true;
    }

    async fn add_segment(&mut self) -> io::Result<()> {
        let number = self.manifest.last_number + 1;
        self.directory.replace(&segment_name(number), Vec::new()).await?;
        self.seal();
        self.manifest.last_number = number;
        self.manifest.segments.push(Segment {
            number,
            wall_ahead_ms: self.wall_ahead_ms,
            ..Segment::default()
        });
        self.write_manifest().await
    }

    async fn write_manifest(&mut self) -> io::Result<()> {
        if self.is_manifest_stale {
            self.manifest.write(&*self.directory).await?;
            self.is_manifest_stale = false;
        }
        Ok(())
    }

    /// Returns the deletion of the segments that the manifest has dropped.
    fn delete_unlisted(&self) -> FileOperation<()> {
        let directory = self.directory.clone();
        let Manifest { segments, last_number, .. } = self.manifest.clone();
        Box::pin(async move {
            let files = directory.list().await?;
            for name in files.keys() {
                let is_dropped =
                    |number| number <= last_number && segments.iter().all(|segment| segment.number != number);
                if segment_number(name).is_some_and(is_dropped) {
                    directory.remove(name).await?;
                }
            }
            // This comes last, because segments without any manifest are damage.
            if files.contains_key(manifest::DELETED_FILE) {
                directory.remove(manifest::DELETED_FILE).await?;
            }
            Ok(())
        })
    }
}
