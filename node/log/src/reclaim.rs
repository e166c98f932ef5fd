//! Reclaims the space of an interrupted compaction.
//!
//! Its pages may have taken the space that the next compaction needs. The changes between them are much smaller, so they are
//! copied into a new segment, which replaces the old one.

use crate::{
    Manifest, Payloads,
    frame::Location,
    manifest::{Segment, segment_name},
    reader::{Frame, SegmentReader},
    record::decode_all,
};
use predis_io::Directory;
use std::io;

/// Removes the [redundant records](crate::Recovery::redundant_records) from the last segment of a recovered log.
///
/// # Errors
/// Fails if the disk does. Writing can continue from `manifest` in either case.
pub async fn reclaim(
    directory: &dyn Directory,
    manifest: &mut Manifest,
    redundant: &[u64],
) -> io::Result<()> {
    let Some(segment) =
        manifest.segments.last_mut().filter(|last| last.skipped.is_empty() && !redundant.is_empty())
    else {
        return Ok(());
    };
    let target = Location { salt: manifest.salt, segment: manifest.last_number + 1, offset: 0 };
    match copy_without(directory, segment, target, redundant).await {
        Ok(size_bytes) => segment.size_bytes = Some(size_bytes),
        Err(error) => return directory.remove(&segment_name(target.segment)).await.and(Err(error)),
    }
    let replaced = std::mem::replace(&mut segment.number, target.segment);
    manifest.last_number = target.segment;
    manifest.write(directory).await?;
    directory.remove(&segment_name(replaced)).await
}

/// Copies a segment durably, and returns the size of the copy.
async fn copy_without(
    directory: &dyn Directory,
    source: &Segment,
    mut target: Location,
    redundant: &[u64],
) -> io::Result<u64> {
    let name = segment_name(target.segment);
    let changed = || {
        io::Error::other(format!(
            "{} has changed since it was loaded",
            directory.path_of(&segment_name(source.number))
        ))
    };
    let start = Location { segment: source.number, ..target };
    let mut reader = SegmentReader::new(directory, start, source.size_bytes.ok_or_else(changed)?);
    let mut number = 0;
    directory.replace(&name, Vec::new()).await?;
    loop {
        let records = match reader.next_frame().await? {
            Frame::Valid(payload) => decode_all(payload, 0).ok_or_else(changed)?,
            Frame::Invalid(_) => return Err(changed()),
            Frame::End => break,
        };
        let mut kept = Payloads::default();
        for (id, record) in records {
            number += 1;
            if redundant.binary_search(&number).is_err() {
                kept.push(id, record);
            }
        }
        directory
            .write(&name, target.offset, kept.frames(target, 0), false)
            .await
            .map_err(io::Error::other)?;
        target.offset += kept.size_bytes();
    }
    directory.write(&name, target.offset, Vec::new(), true).await.map_err(io::Error::other)?;
    Ok(target.offset)
}
