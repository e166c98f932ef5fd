//! Reads a whole log. One task reads, verifies and decodes frames while the caller replays them.

use crate::{
    Continuity, Damage, Manifest, ReadError, Record, RecoveredReplica, Sink,
    frame::Location,
    manifest::{Segment, segment_name},
    reader::{Frame, SegmentReader},
    record::decode_all,
    replay::{Limits, Replay},
};
use predis_io::Directory;
use predis_replica::StreamConfig;
use predis_types::{
    PartitionId,
    planted::{self, Bug},
};
use serde::Serialize;
use std::{collections::BTreeMap, fmt::Display, io, sync::Arc};
use tokio::{sync::mpsc, task::JoinSet};

/// Frames are passed to the replay in batches of about this size.
const BATCH_BYTES: usize = 256 << 10;

/// How many batches may wait for the replay.
const QUEUED_BATCHES: usize = 8;

/// Times are converted only if the clock has moved by more than this. Smaller differences are noise between the nodes' clocks,
/// and converting would make a replica's expiry times differ from its primary's.
const CLOCK_TOLERANCE_MS: u64 = 100;

/// How much of the end of a segment is searched first for a frame that says how far the segment was synced.
const TAIL_BYTES: u64 = 1 << 20;

/// The end of a segment that a crash left incomplete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TornTail {
    /// The path of the segment.
    pub file: String,
    /// Where its valid frames end.
    pub offset: u64,
    /// How many bytes follow them.
    pub size_bytes: u64,
}

/// What a log contains.
#[derive(Debug)]
pub struct Recovery {
    /// The replicas that have a complete snapshot.
    pub replicas: BTreeMap<PartitionId, RecoveredReplica>,
    /// The torn write at the end, if there is one.
    pub torn_tail: Option<TornTail>,
    /// The manifest with every segment sealed, from which writing can continue.
    pub manifest: Manifest,
    /// The records that an interrupted compaction has left in the last segment, in ascending order. Its first record is 1.
    pub redundant_records: Vec<u64>,
}

/// What the reading task passes to the replay.
enum Item {
    /// The records of the frame at this offset.
    Frame(u64, Vec<(PartitionId, Record)>),
    /// Bytes that a repair has skipped.
    Gap,
}

/// Replays a log into `sink`, without changing any file.
///
/// Times are converted to a clock of which the wall clock is `wall_ahead_ms` ahead. `progress` receives the number of bytes that
/// have been read, and their total.
///
/// # Errors
/// Fails at the first damage. `sink` then has partial data.
pub async fn recover(
    directory: &Arc<dyn Directory>,
    manifest: Manifest,
    config: StreamConfig,
    wall_ahead_ms: i64,
    sink: &mut impl Sink,
    mut progress: impl FnMut(u64, u64),
) -> Result<Recovery, ReadError> {
    let replay = Replay::new(config, None);
    let (mut recovery, superseded) =
        read_all(directory, manifest, replay, wall_ahead_ms, sink, &mut progress).await?;
    let older =
        rebuild(directory, &recovery.manifest, config, superseded, wall_ahead_ms, sink, progress).await?;
    recovery.replicas.extend(older);
    Ok(recovery)
}

/// Like [`recover`], but only for the last complete replicas of `partitions`, which a running node has discarded.
///
/// # Errors
/// As [`recover`].
pub async fn recover_superseded(
    directory: &Arc<dyn Directory>,
    manifest: &Manifest,
    config: StreamConfig,
    partitions: &[PartitionId],
    wall_ahead_ms: i64,
    sink: &mut impl Sink,
) -> Result<BTreeMap<PartitionId, RecoveredReplica>, ReadError> {
    let limits = partitions.iter().map(|id| (*id, u64::MAX)).collect();
    rebuild(directory, manifest, config, limits, wall_ahead_ms, sink, |_, _| {}).await
}

/// Rebuilds the last replica of each partition that was complete before its limit. They count as superseded and out of date.
async fn rebuild(
    directory: &Arc<dyn Directory>,
    manifest: &Manifest,
    config: StreamConfig,
    mut limits: Limits,
    wall_ahead_ms: i64,
    sink: &mut impl Sink,
    mut progress: impl FnMut(u64, u64),
) -> Result<BTreeMap<PartitionId, RecoveredReplica>, ReadError> {
    let mut replicas = BTreeMap::new();
    while !limits.is_empty() {
        let replay = Replay::new(config, Some(limits));
        let (recovery, earlier) =
            read_all(directory, manifest.clone(), replay, wall_ahead_ms, sink, &mut progress).await?;
        replicas.extend(recovery.replicas);
        limits = earlier;
    }
    for replica in replicas.values_mut() {
        replica.is_superseded = true;
        replica.continuity = replica.continuity.max(Continuity::Cut);
    }
    Ok(replicas)
}

/// Makes one pass over all segments. Also returns the limits of the superseded replicas.
async fn read_all(
    directory: &Arc<dyn Directory>,
    mut manifest: Manifest,
    mut replay: Replay,
    wall_ahead_ms: i64,
    sink: &mut impl Sink,
    progress: &mut impl FnMut(u64, u64),
) -> Result<(Recovery, Limits), ReadError> {
    let files = directory.list().await?;
    let size_of =
        |segment: &Segment| segment.size_bytes.or(files.get(&segment_name(segment.number)).copied());
    let total_bytes = manifest.segments.iter().filter_map(size_of).sum();
    let mut read_bytes = 0;
    let mut redundant_records = Vec::new();
    let mut torn_tail = None;
    for segment in &mut manifest.segments {
        let name = segment_name(segment.number);
        let size_bytes = size_of(segment).filter(|size_bytes| *size_bytes == 0 || files.contains_key(&name));
        let size_bytes =
            size_bytes.ok_or_else(|| damage(&**directory, segment, 0, &"the file is missing"))?;
        let shift_ms = segment.wall_ahead_ms.saturating_sub(wall_ahead_ms);
        let mut scan = Scan {
            directory: directory.clone(),
            segment: segment.clone(),
            salt: manifest.salt,
            size_bytes,
            synced_bytes: None,
            shift_ms: if shift_ms.unsigned_abs() > CLOCK_TOLERANCE_MS { shift_ms } else { 0 },
        };
        if segment.size_bytes.is_none() && size_bytes > 0 {
            scan.uncache_tail().await?;
        }
        let earlier_records = replay.record_number;
        let valid_bytes =
            scan.replay(&mut replay, sink, |offset| progress(read_bytes + offset, total_bytes)).await?;
        read_bytes += size_bytes;
        redundant_records = replay.redundant.drain(..).map(|number| number - earlier_records).collect();

        let has_crashed = segment.size_bytes.replace(valid_bytes).is_none();
        if has_crashed && !manifest.syncs_before_commit && !planted::active(Bug::LostTailIgnored) {
            segment.end = segment.end.max(Continuity::MayLackTail);
        }
        replay.degrade(segment.end);
        if valid_bytes < size_bytes {
            let file = directory.path_of(&name);
            torn_tail = Some(TornTail { file, offset: valid_bytes, size_bytes: size_bytes - valid_bytes });
        }
    }
    let (replicas, superseded) = replay.finish(sink);
    Ok((Recovery { replicas, torn_tail, manifest, redundant_records }, superseded))
}

fn damage(directory: &dyn Directory, segment: &Segment, offset: u64, reason: &dyn Display) -> Damage {
    let file = directory.path_of(&segment_name(segment.number));
    Damage { file, offset, reason: reason.to_string(), segment: Some(segment.number) }
}

/// One pass over one segment.
#[derive(Clone)]
struct Scan {
    directory: Arc<dyn Directory>,
    segment: Segment,
    salt: u32,
    size_bytes: u64,
    /// How much of the segment was synced before a crash, according to its last frame, if that was readable.
    synced_bytes: Option<u64>,
    shift_ms: i64,
}

impl Scan {
    /// Makes sure that whatever is not known to be synced is read from the disk. After a failed sync, Linux keeps the pages in
    /// its cache and never writes them, so they would be loaded now and be missing after a reboot.
    async fn uncache_tail(&mut self) -> io::Result<()> {
        // An error is reported with its offset when the replay reaches it.
        self.synced_bytes = self.last_synced_bytes().await.ok();
        self.directory.uncache(&segment_name(self.segment.number), self.synced_bytes.unwrap_or(0)).await
    }

    /// Returns how much of the segment was synced when its last frame was written.
    async fn last_synced_bytes(&self) -> io::Result<u64> {
        let mut tail_bytes = TAIL_BYTES;
        loop {
            let offset = self.size_bytes.saturating_sub(tail_bytes);
            let tail = Location { salt: self.salt, segment: self.segment.number, offset };
            let mut reader = SegmentReader::new(&*self.directory, tail, self.size_bytes);
            let mut synced_bytes = None;
            while let Some(header) = reader.find_header().await? {
                synced_bytes = synced_bytes.max(Some(header.synced_bytes));
            }
            if synced_bytes.is_some() || offset == 0 {
                return Ok(synced_bytes.unwrap_or(0));
            }
            tail_bytes = tail_bytes.saturating_mul(4);
        }
    }

    /// Replays the segment, and returns the offset at which its valid frames end.
    async fn replay(
        &self,
        replay: &mut Replay,
        sink: &mut impl Sink,
        mut progress: impl FnMut(u64),
    ) -> Result<u64, ReadError> {
        let (sender, mut batches) = mpsc::channel(QUEUED_BATCHES);
        // The set aborts the task if the replay fails or is cancelled.
        let mut reading = JoinSet::from_iter([self.clone().read(sender)]);
        while let Some(batch) = batches.recv().await {
            if let Some(Item::Frame(offset, _)) = batch.first() {
                progress(*offset);
            }
            for item in batch {
                let Item::Frame(offset, records) = item else {
                    replay.degrade(Continuity::HasGaps);
                    continue;
                };
                for (id, record) in records {
                    let replayed = replay.add(id, record, sink);
                    replayed
                        .map_err(|error| self.damage(offset, &format_args!("partition {id}: {error}")))?;
                }
            }
            tokio::task::yield_now().await;
        }
        reading.join_next().await.expect("the set has a task").map_err(io::Error::from)?
    }

    /// Sends the segment's frames to the replay, and returns the offset at which the valid ones end.
    async fn read(self, batches: mpsc::Sender<Vec<Item>>) -> Result<u64, ReadError> {
        let start = Location { salt: self.salt, segment: self.segment.number, offset: 0 };
        let mut reader = SegmentReader::new(&*self.directory, start, self.size_bytes);
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        let end = loop {
            let offset = reader.offset();
            if let Some(skipped) = self.segment.skipped.iter().find(|range| range.contains(&offset)) {
                reader.advance(skipped.end - offset);
                batch.push(Item::Gap);
                continue;
            }
            let is_unsynced = self.synced_bytes.is_some_and(|synced_bytes| offset >= synced_bytes);
            let frame = match reader.next_frame().await {
                // The blocks of a failed sync may be unreadable once they have left the cache.
                Err(error) if is_unsynced && error.kind() == io::ErrorKind::InvalidData => break offset,
                frame => frame.map_err(|error| self.unreadable(offset, error))?,
            };
            let payload = match frame {
                Frame::Valid(payload) => payload,
                Frame::End => break offset,
                Frame::Invalid(_) if is_unsynced || planted::active(Bug::LogDamageIgnored) => break offset,
                Frame::Invalid(reason) => {
                    if self.segment.size_bytes.is_some()
                        || self.synced_bytes.is_some()
                        || reader.was_synced().await.map_err(|error| self.unreadable(offset, error))?
                    {
                        return Err(self.damage(offset, &reason));
                    }
                    break offset;
                }
            };
            batch_bytes += payload.len();
            let records = decode_all(payload, self.shift_ms);
            batch.push(Item::Frame(
                offset,
                records.ok_or_else(|| self.damage(offset, &"a record is malformed"))?,
            ));
            if batch_bytes >= BATCH_BYTES {
                // A batch with a large value takes the whole queue, so that only a few such values are in memory at once.
                drop(batches.reserve_many((batch_bytes / BATCH_BYTES).min(QUEUED_BATCHES)).await);
                let _ = batches.send(std::mem::take(&mut batch)).await;
                batch_bytes = 0;
            }
        };
        let _ = batches.send(batch).await;
        Ok(end)
    }

    fn damage(&self, offset: u64, reason: &dyn Display) -> ReadError {
        damage(&*self.directory, &self.segment, offset, reason).into()
    }

    /// A bad sector is damage. Other errors, such as a missing permission, say nothing about the content.
    fn unreadable(&self, offset: u64, error: io::Error) -> ReadError {
        if error.kind() == io::ErrorKind::InvalidData { self.damage(offset, &error) } else { error.into() }
    }
}
