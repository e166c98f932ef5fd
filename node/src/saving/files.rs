//! Saved keys as files of the data directory.
//!
//! ```text
//!   keys          the index, JSON: which copies there are, and the CRC-32 of each segment
//!   keys-S-N      a segment of about 8 MiB: | partition, 2 bytes | length, 4 bytes | a change | ...
//! ```
//! There are two sets of segments, S, used in turn, and the index is written last: a save that is cut off leaves the one before.

use bytes::{Buf, Bytes};
use crc::{CRC_32_ISO_HDLC, Crc, Table};
use predis_engine::SavedReplica;
use predis_raft::Disk;
use predis_types::PartitionId;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, io, ops::Range};

const INDEX: &str = "keys";
const FORMAT: u32 = 1;
const SEGMENT_BYTES: usize = 8 << 20;
static CRC: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISO_HDLC);

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Index {
    format: u32,
    /// Whether the node has served nothing since it stopped as planned.
    pub(super) has_stopped: bool,
    pub(super) copies: Vec<(PartitionId, SavedReplica)>,
    set: u8,
    checksums: Vec<u32>,
    /// The segments that each partition's changes are in. Older releases did not write this.
    #[serde(default)]
    ranges: Option<BTreeMap<u16, Range<usize>>>,
}

impl Index {
    /// That of a directory, if it has one.
    pub(super) fn read(disk: &dyn Disk) -> io::Result<Index> {
        let Some(text) = disk.get_file(INDEX)? else { return Ok(Index::default()) };
        let index = serde_json::from_slice(&text).ok().filter(|index: &Index| index.format == FORMAT);
        index.ok_or_else(|| {
            io::Error::other(format!("file {INDEX} is corrupt, or does not have format {FORMAT}"))
        })
    }

    pub(super) async fn write(&self, disk: &dyn Disk) -> io::Result<()> {
        disk.put_file(INDEX, serde_json::to_vec(&Index { format: FORMAT, ..self.clone() })?).await
    }

    pub(super) fn segments(&self) -> usize {
        self.checksums.len()
    }

    /// The segments that may have changes of a partition.
    pub(super) fn segments_of(&self, id: PartitionId) -> Range<usize> {
        let Some(ranges) = &self.ranges else { return 0..self.segments() };
        ranges.get(&id.0).map_or(0..0, |range| range.start..range.end.min(self.segments()))
    }

    /// Forgets the replicas that have changes in a damaged segment, and returns their partitions.
    pub(super) fn forget_segment(&mut self, segment: usize) -> Vec<PartitionId> {
        let ids = self.copies.iter().map(|(id, _)| *id);
        let damaged: Vec<PartitionId> = ids.filter(|id| self.segments_of(*id).contains(&segment)).collect();
        self.copies.retain(|(id, _)| !damaged.contains(id));
        damaged
    }

    fn name(&self, segment: usize) -> String {
        format!("{INDEX}-{}-{segment}", self.set)
    }

    /// The changes of a segment.
    pub(super) fn changes(&self, disk: &dyn Disk, segment: usize) -> io::Result<Vec<(PartitionId, Bytes)>> {
        let bytes = disk
            .get_file(&self.name(segment))?
            .filter(|bytes| CRC.checksum(bytes) == self.checksums[segment]);
        let mut rest =
            Bytes::from(bytes.ok_or_else(|| {
                io::Error::other(format!("file {} is missing or corrupt", self.name(segment)))
            })?);
        let next = || {
            let (id, len) = (rest.try_get_u16().ok()?, rest.try_get_u32().ok()? as usize);
            Some((PartitionId(id), rest.split_to(len.min(rest.len()))))
        };
        Ok(std::iter::from_fn(next).collect())
    }

    /// Empties its segments.
    pub(super) async fn erase(&self, disk: &dyn Disk) -> io::Result<()> {
        for segment in 0..self.segments() {
            disk.put_file(&self.name(segment), Vec::new()).await?;
        }
        Ok(())
    }
}

/// A save that is being written.
pub(super) struct Writer<'d> {
    disk: &'d dyn Disk,
    pub(super) index: Index,
    segment: Vec<u8>,
}

impl<'d> Writer<'d> {
    pub(super) fn after(before: &Index, disk: &'d dyn Disk) -> Writer<'d> {
        Writer {
            disk,
            index: Index {
                format: FORMAT,
                set: before.set ^ 1,
                ranges: Some(BTreeMap::new()),
                ..Index::default()
            },
            segment: Vec::new(),
        }
    }

    pub(super) async fn add(&mut self, id: PartitionId, change: &[u8]) -> io::Result<()> {
        if !change.is_empty() {
            let segment = self.index.segments();
            self.index.ranges.get_or_insert_default().entry(id.0).or_insert(segment..segment).end =
                segment + 1;
            self.segment.extend(id.0.to_be_bytes().into_iter().chain((change.len() as u32).to_be_bytes()));
            self.segment.extend_from_slice(change);
        }
        if self.segment.len() < SEGMENT_BYTES { Ok(()) } else { self.flush().await }
    }

    async fn flush(&mut self) -> io::Result<()> {
        let name = self.index.name(self.index.segments());
        self.index.checksums.push(CRC.checksum(&self.segment));
        self.disk.put_file(&name, std::mem::take(&mut self.segment)).await
    }

    /// Takes the place of the save before, if all was written; else leaves nothing behind, as the log needs the room.
    pub(super) async fn finish(mut self, mut written: io::Result<()>, before: &mut Index) -> io::Result<()> {
        if written.is_ok() && !self.segment.is_empty() {
            written = self.flush().await;
        }
        if written.is_ok() {
            self.index.copies.sort_by_key(|(id, _)| *id);
            self.index.write(self.disk).await?;
            std::mem::swap(before, &mut self.index);
        }
        written.and(self.index.erase(self.disk).await)
    }
}
