//! Makes a damaged log readable. A repair changes only the manifest, which then excludes the damaged bytes.

use crate::{
    Continuity, Damage, Manifest, ReadError, Recovery, Validator,
    frame::{HEADER_BYTES, Location, salt_of},
    manifest::{Segment, segment_name, segment_number},
    reader::SegmentReader,
    recover,
};
use predis_io::Directory;
use predis_replica::StreamConfig;
use std::{io, sync::Arc};

/// What a repair gives up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairMode {
    /// Everything from the first damage on. The rest is a state that the node really had.
    Cut,
    /// Only the damaged frames. The keys that they changed may be missing, outdated or incomplete.
    SkipDamaged,
}

/// A repair that has been planned, but not written.
#[derive(Debug)]
pub struct Repair {
    /// The damage that was found. It is empty if the log needs no repair.
    pub damage: Vec<Damage>,
    /// How many bytes of the log are given up.
    pub dropped_bytes: u64,
    /// What the log contains afterwards.
    pub recovery: Recovery,
    manifest: Manifest,
}

impl Repair {
    /// Writes the repair.
    ///
    /// # Errors
    /// Fails if the manifest cannot be written.
    pub async fn apply(&self, directory: &dyn Directory) -> io::Result<()> {
        if self.damage.is_empty() { Ok(()) } else { self.manifest.write(directory).await }
    }
}

/// Checks a log, and plans its repair. `progress` is as for [`recover`], and starts again after each damage.
///
/// # Errors
/// Fails if the directory has no log that this release can read.
pub async fn repair(
    directory: &Arc<dyn Directory>,
    mode: RepairMode,
    mut progress: impl FnMut(u64, u64),
) -> Result<Repair, ReadError> {
    let mut found = Vec::new();
    let mut manifest = match Manifest::read(&**directory).await {
        Err(ReadError::Damaged(damage)) => {
            found.push(damage);
            rebuild_manifest(&**directory).await?
        }
        read => read?.ok_or_else(|| no_log(&**directory))?,
    };
    let mut dropped_bytes = 0;
    loop {
        match recover(directory, manifest.clone(), StreamConfig::default(), 0, &mut Validator, &mut progress)
            .await
        {
            Ok(recovery) => return Ok(Repair { damage: found, dropped_bytes, recovery, manifest }),
            Err(ReadError::Damaged(damage)) => {
                dropped_bytes += exclude(&**directory, &mut manifest, &damage, mode).await?;
                found.push(damage);
            }
            Err(error) => return Err(error),
        }
    }
}

fn no_log(directory: &dyn Directory) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("{} has no append-only log", directory.path_of("")))
}

/// Excludes the damage in a segment from the log, and returns how many bytes that drops.
async fn exclude(
    directory: &dyn Directory,
    manifest: &mut Manifest,
    damage: &Damage,
    mode: RepairMode,
) -> io::Result<u64> {
    let files = directory.list().await?;
    let size_of = |segment: &Segment| {
        segment.size_bytes.or(files.get(&segment_name(segment.number)).copied()).unwrap_or(0)
    };
    let index = manifest.segments.iter().position(|segment| Some(segment.number) == damage.segment);
    let index = index.expect("recovery reports damage only in the manifest's segments");
    let (continuity, later_bytes) = match mode {
        RepairMode::Cut => {
            (Continuity::Cut, manifest.segments.split_off(index + 1).iter().map(size_of).sum())
        }
        RepairMode::SkipDamaged => (Continuity::HasGaps, 0),
    };
    // Later records may restart a replica, which must not hide that it has lost writes.
    for segment in &mut manifest.segments[index..] {
        segment.end = segment.end.max(continuity);
    }
    let segment = &mut manifest.segments[index];
    let size_bytes = size_of(segment);
    let location = Location { salt: manifest.salt, segment: segment.number, offset: damage.offset };
    let mut reader = SegmentReader::new(directory, location, size_bytes);
    if mode == RepairMode::SkipDamaged && matches!(reader.find_header().await, Ok(Some(_))) {
        segment.skipped.push(damage.offset..reader.offset());
        return Ok(reader.offset() - damage.offset);
    }
    segment.size_bytes = Some(damage.offset);
    Ok(size_bytes.saturating_sub(damage.offset) + later_bytes)
}

/// Describes the segments that a directory has. It is unknown whether later ones are missing, so the log counts as cut.
async fn rebuild_manifest(directory: &dyn Directory) -> io::Result<Manifest> {
    let mut manifest = Manifest::default();
    for (name, size_bytes) in directory.list().await? {
        let Some(number) = segment_number(&name) else { continue };
        // A node deletes old segments, so a foreign file with such a name must not become one.
        let Some(salt) = salt_of(number, &directory.read(&name, 0, HEADER_BYTES as u64).await?) else {
            continue;
        };
        manifest.salt = salt;
        manifest.last_number = number;
        manifest.segments.push(Segment {
            number,
            size_bytes: Some(size_bytes),
            end: Continuity::Cut,
            ..Segment::default()
        });
    }
    manifest.segments.last_mut().ok_or_else(|| no_log(directory))?.size_bytes = None;
    Ok(manifest)
}
