//! The manifest, a small JSON file that lists a log's segments. It is replaced atomically.

use crate::{Continuity, Damage, ReadError};
use predis_io::Directory;
use serde::{Deserialize, Serialize};
use std::{io, ops::Range};

pub(crate) const FILE: &str = "manifest";

/// The name that the manifest has while its log is being deleted.
pub(crate) const DELETED_FILE: &str = "manifest.deleted";

/// The version of the manifest, the frames and the records.
const FORMAT: u64 = 1;

/// A larger file is not a manifest.
const MAX_BYTES: u64 = 16 << 20;

/// The description of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    /// The cluster and node that write the log, or `None` if a repair has rebuilt the manifest.
    pub owner: Option<String>,
    pub(crate) salt: u32,
    /// Whether the node syncs every change before it counts as committed, so that a crash loses no committed change.
    pub(crate) syncs_before_commit: bool,
    /// The highest number that a segment has had. Numbers are not reused.
    pub(crate) last_number: u64,
    /// The segments, oldest first.
    pub(crate) segments: Vec<Segment>,
}

/// Identifies a log and how far it has advanced. A node stores it outside the log, to recognize an older copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    salt: u32,
    segment: u64,
    is_sealed: bool,
}

/// The description of one segment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    /// The final size, or `None` while the segment is written. Only then can its end be torn.
    pub(crate) size_bytes: Option<u64>,
    /// How far the wall clock is ahead of the times in the segment.
    pub(crate) wall_ahead_ms: i64,
    /// What may be missing after its last frame.
    pub(crate) end: Continuity,
    /// The damaged bytes that a repair has decided to skip.
    pub(crate) skipped: Vec<Range<u64>>,
}

#[derive(Serialize, Deserialize)]
struct Envelope<T> {
    format: u64,
    /// The CRC-32 of `log` as compact JSON.
    checksum: u32,
    log: T,
}

pub(crate) fn segment_name(number: u64) -> String {
    format!("{number:08}.log")
}

pub(crate) fn segment_number(name: &str) -> Option<u64> {
    name.strip_suffix(".log")?.parse().ok().filter(|number| segment_name(*number) == name)
}

/// Returns true if `name` is the manifest or a segment of a log.
pub fn is_log_file(name: &str) -> bool {
    name == FILE || segment_number(name).is_some()
}

impl Manifest {
    /// Describes an empty log. `salt` must be random.
    pub fn new(owner: String, salt: u32) -> Manifest {
        Manifest { owner: Some(owner), salt, ..Manifest::default() }
    }

    /// Reads a directory's manifest. Returns `None` if the directory has no log.
    ///
    /// # Errors
    /// Fails if the manifest cannot be read, or if there are segments without one.
    pub async fn read(directory: &dyn Directory) -> Result<Option<Manifest>, ReadError> {
        let files = directory.list().await?;
        let is_deleted = !files.contains_key(FILE) && files.contains_key(DELETED_FILE);
        let name = if is_deleted { DELETED_FILE } else { FILE };
        let file = directory.path_of(name);
        let damage =
            |reason: &str| Damage { file: file.clone(), offset: 0, reason: reason.to_owned(), segment: None };
        if !files.contains_key(name) {
            let has_segments = files.iter().any(|(name, size)| *size > 0 && segment_number(name).is_some());
            return if has_segments { Err(damage("the file is missing").into()) } else { Ok(None) };
        }
        let text = directory.read(name, 0, MAX_BYTES).await?;
        let malformed = |error: serde_json::Error| damage(&format!("the file is malformed: {error}"));
        let envelope: Envelope<serde_json::Value> = serde_json::from_slice(&text).map_err(malformed)?;
        if envelope.format != FORMAT {
            return Err(ReadError::UnknownFormat { file, format: envelope.format });
        }
        let mut manifest: Manifest = serde_json::from_value(envelope.log).map_err(malformed)?;
        if manifest.checksum()? != envelope.checksum {
            return Err(damage("the checksum does not match").into());
        }
        if is_deleted {
            manifest.segments.clear();
        }
        Ok(Some(manifest))
    }

    pub(crate) async fn write(&self, directory: &dyn Directory) -> io::Result<()> {
        let mut text =
            serde_json::to_vec_pretty(&Envelope { format: FORMAT, checksum: self.checksum()?, log: self })?;
        text.push(b'\n');
        directory.replace(FILE, text).await
    }

    fn checksum(&self) -> io::Result<u32> {
        Ok(crc32fast::hash(&serde_json::to_vec(self)?))
    }

    /// Returns the stamp of the log in this state.
    pub fn stamp(&self) -> Stamp {
        let is_sealed = self.segments.last().is_none_or(|last| last.size_bytes.is_some());
        Stamp { salt: self.salt, segment: self.last_number, is_sealed }
    }

    /// Returns true if this is the log from which `stamp` was taken, in the same state or a later one.
    pub fn has_reached(&self, stamp: Stamp) -> bool {
        let own = self.stamp();
        own.salt == stamp.salt && (own.segment, own.is_sealed) >= (stamp.segment, stamp.is_sealed)
    }

    /// Records that the node has had writes after the end of this log.
    pub fn mark_outdated(&mut self) {
        if let Some(last) = self.segments.last_mut() {
            last.end = last.end.max(Continuity::Cut);
        }
    }

    /// Returns the number of segments.
    pub(crate) fn segment_count(&self) -> usize {
        self.segments.len()
    }

    /// Returns the size of the sealed segments without the damage that a repair has skipped, in bytes.
    pub fn readable_bytes(&self) -> u64 {
        let skipped = self.segments.iter().flat_map(|segment| &segment.skipped);
        self.sealed_bytes().saturating_sub(skipped.map(|range| range.end.saturating_sub(range.start)).sum())
    }

    /// Returns the size of the segments that are not being written, in bytes.
    pub(crate) fn sealed_bytes(&self) -> u64 {
        self.segments.iter().filter_map(|segment| segment.size_bytes).sum()
    }
}
