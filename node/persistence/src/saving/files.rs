//! The file format of saved keys in the data directory.
//!
//! ```text
//!   keys          the index, JSON: the list of saved replicas, and the CRC-32 of each segment
//!   keys-S-N      a segment of about 8 MiB: | partition, 2 bytes | length, 4 bytes | a change | ...
//!   damaged-T/    the files of a save that could not be read, set aside at the Unix time T
//! ```
//! Saves alternate between two sets of segments, S, and write the index last, so an interrupted save keeps the previous one. In
//! standalone mode the index also names the RDB file, which may hold a saved replica instead of the segments.

use super::rdb::{RdbPath, Record};
use bytes::{Buf, Bytes};
use crc::{CRC_32_ISO_HDLC, Crc, Table};
use predis_engine::SavedReplica;
use predis_io::Directory;
use predis_types::PartitionId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::Range,
};

/// The file name of the index, which lists the saved replicas.
pub const INDEX: &str = "keys";
/// The format of an index whose replicas are all in segments.
const FORMAT: u32 = 1;
/// The format of an index that has a replica in the RDB file, which an older release would take for an empty one.
const FORMAT_WITH_RDB: u32 = 2;
const SEGMENT_BYTES: usize = 8 << 20;
/// The index's field with the CRC-32 of its other fields. Older releases neither write nor read it.
const CHECKSUM: &str = "checksum";
pub(crate) static CRC: Crc<u32, Table<16>> = Crc::<u32, Table<16>>::new(&CRC_32_ISO_HDLC);

/// The name prefix of the folders in which the files of damaged saves are kept.
pub const SET_ASIDE_PREFIX: &str = "damaged-";

/// Returns true if `name` is a file with saved keys, rather than the index or a temporary file.
pub fn is_segment(name: &str) -> bool {
    let numbers = name.strip_prefix(INDEX).and_then(|rest| rest.strip_prefix('-')?.split_once('-'));
    numbers.is_some_and(|(set, number)| matches!(set, "0" | "1") && number.parse::<usize>().is_ok())
}

fn checksum_of(fields: &mut Value) -> Value {
    fields.sort_all_objects();
    CRC.checksum(fields.to_string().as_bytes()).into()
}

fn damaged(directory: &dyn Directory, name: &str, problem: &str) -> io::Error {
    io::Error::other(format!("file {} {problem}", directory.path_of(name)))
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Index {
    format: u32,
    /// Whether the node stopped cleanly and has not served since.
    pub(super) has_stopped: bool,
    pub(super) copies: Vec<(PartitionId, SavedReplica)>,
    set: u8,
    checksums: Vec<u32>,
    /// The segments that each partition's changes are in. Older releases did not write this.
    #[serde(default)]
    ranges: Option<BTreeMap<u16, Range<usize>>>,
    /// The RDB file that a standalone node wrote or loaded last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rdb: Option<Record>,
}

/// Returns true if the encoded index lists a replica that is in the RDB file.
pub fn has_replica_in_rdb(index: &[u8]) -> bool {
    Index::decode(index).is_some_and(|index| index.partition_in_rdb().is_some())
}

impl Index {
    /// Reads the index in `directory`. Returns an empty index if nothing has been saved there.
    pub(super) async fn read(directory: &dyn Directory) -> io::Result<Index> {
        let Some(text) = directory.read_all(INDEX).await? else {
            for name in directory.names().await?.into_iter().filter(|name| is_segment(name)) {
                let is_empty = directory.read(&name, 0, 1).await.is_ok_and(|start| start.is_empty());
                if !is_empty {
                    return Err(damaged(directory, INDEX, "is missing"));
                }
            }
            return Ok(Index::default());
        };
        Index::decode(&text).ok_or_else(|| {
            damaged(
                directory,
                INDEX,
                &format!("is corrupt, or does not have format {FORMAT} or {FORMAT_WITH_RDB}"),
            )
        })
    }

    fn decode(text: &[u8]) -> Option<Index> {
        let mut fields: Value = serde_json::from_slice(text).ok()?;
        if fields.as_object_mut()?.remove(CHECKSUM).is_some_and(|stored| stored != checksum_of(&mut fields)) {
            return None;
        }
        serde_json::from_slice(text)
            .ok()
            .filter(|index: &Index| matches!(index.format, FORMAT | FORMAT_WITH_RDB))
    }

    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let format = if self.partition_in_rdb().is_some() { FORMAT_WITH_RDB } else { FORMAT };
        let mut fields = serde_json::to_value(Index { format, ..self.clone() })?;
        fields[CHECKSUM] = checksum_of(&mut fields);
        Ok(serde_json::to_vec(&fields)?)
    }

    pub(super) async fn write(&self, directory: &dyn Directory) -> io::Result<()> {
        directory.replace(INDEX, self.encode()?).await
    }

    /// Writes this index unless it is already on disk, and removes all segments that it does not use.
    pub(super) async fn install(&self, directory: &dyn Directory) -> io::Result<()> {
        if directory.read_all(INDEX).await.ok().flatten() != Some(self.encode()?.into()) {
            self.write(directory).await?;
        }
        let used: BTreeSet<String> = self
            .copies
            .iter()
            .flat_map(|(id, _)| self.segments_of(*id))
            .map(|segment| self.name(segment))
            .collect();
        for name in directory.names().await? {
            if is_segment(name.trim_end_matches(".tmp")) && !used.contains(&name) {
                directory.remove(&name).await?;
            }
        }
        Ok(())
    }

    /// Returns the partition whose saved replica is the RDB file, if there is one.
    pub(super) fn partition_in_rdb(&self) -> Option<PartitionId> {
        self.rdb.as_ref()?.partition
    }

    /// Forgets the replica that is in the RDB file. The file itself is still recognized.
    pub(super) fn forget_replica_in_rdb(&mut self) {
        let forgotten = self.rdb.as_mut().and_then(|record| record.partition.take());
        self.copies.retain(|(id, _)| Some(*id) != forgotten);
    }

    pub(super) fn segments(&self) -> usize {
        self.checksums.len()
    }

    /// Returns the segments that may have changes of a partition.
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

    pub(super) fn name(&self, segment: usize) -> String {
        format!("{INDEX}-{}-{segment}", self.set)
    }

    /// Reads a segment, verifies its checksum, and returns its changes with their partitions.
    pub(super) async fn changes(
        &self,
        directory: &dyn Directory,
        segment: usize,
    ) -> io::Result<Vec<(PartitionId, Bytes)>> {
        let bytes = directory
            .read_all(&self.name(segment))
            .await?
            .filter(|bytes| CRC.checksum(bytes) == self.checksums[segment]);
        let mut rest =
            bytes.ok_or_else(|| damaged(directory, &self.name(segment), "is missing or corrupt"))?;
        let next = || {
            let id = rest.try_get_u16().ok()?;
            let len = rest.try_get_u32().ok()? as usize;
            Some((PartitionId(id), rest.split_to(len.min(rest.len()))))
        };
        Ok(std::iter::from_fn(next).filter(|(id, _)| self.segments_of(*id).contains(&segment)).collect())
    }
}

/// Preserves the files of a damaged save in a new folder, and returns the folder's path.
pub(super) async fn set_aside(directory: &dyn Directory, now_s: u64) -> io::Result<String> {
    let files = directory.names().await?;
    let mut folders = (now_s..).map(|time_s| format!("{SET_ASIDE_PREFIX}{time_s}"));
    let folder = folders
        .find(|folder| !files.iter().any(|name| name.starts_with(folder)))
        .expect("the range is endless");
    for name in files.iter().filter(|name| *name == INDEX || is_segment(name)) {
        directory.preserve(name, &folder).await?;
    }
    Ok(directory.path_of(&folder))
}

/// A save that is being written.
pub(super) struct Writer<'d> {
    directory: &'d dyn Directory,
    pub(super) index: Index,
    segment: Vec<u8>,
    /// The RDB file, if its temporary file has been begun, and whether that is complete.
    staged_rdb: Option<(RdbPath, bool)>,
}

impl<'d> Writer<'d> {
    /// Begins the save that is to replace `previous`.
    pub(super) async fn begin(previous: &Index, directory: &'d dyn Directory) -> io::Result<Writer<'d>> {
        // Even the first save is preceded by an index, so that segments without one are a sign of damage.
        previous.install(directory).await?;
        let rdb = previous.rdb.clone().map(|record| Record { partition: None, ..record });
        let index = Index { set: previous.set ^ 1, ranges: Some(BTreeMap::new()), rdb, ..Index::default() };
        Ok(Writer { directory, index, segment: Vec::new(), staged_rdb: None })
    }

    /// Notes that the temporary file of `path` is about to be written. It is removed unless [`Writer::commit_rdb`] follows.
    pub(super) fn stage_rdb(&mut self, path: RdbPath) {
        self.staged_rdb = Some((path, false));
    }

    /// Makes the complete temporary file a part of this save.
    pub(super) fn commit_rdb(&mut self, record: Record) {
        self.index.rdb = Some(record);
        self.staged_rdb.iter_mut().for_each(|(_, is_complete)| *is_complete = true);
    }

    /// Adds a replica whose keys are those in the RDB file.
    pub(super) fn add_replica_in_rdb(&mut self, id: PartitionId, replica: SavedReplica) {
        self.index.rdb.iter_mut().for_each(|record| record.partition = Some(id));
        self.index.copies.push((id, replica));
    }

    pub(super) async fn add(&mut self, id: PartitionId, change: &[u8]) -> io::Result<()> {
        if !change.is_empty() {
            if self.segment.is_empty() {
                // Reserve extra space, because a segment's last change usually crosses the size limit.
                self.segment.reserve_exact(SEGMENT_BYTES + SEGMENT_BYTES / 8);
            }
            let segment = self.index.segments();
            self.index.ranges.get_or_insert_default().entry(id.0).or_insert(segment..segment).end =
                segment + 1;
            self.segment.extend(id.0.to_be_bytes().into_iter().chain((change.len() as u32).to_be_bytes()));
            self.segment.extend_from_slice(change);
        }
        if self.segment.len() < SEGMENT_BYTES { Ok(()) } else { self.flush().await }
    }

    /// Ignores the changes of a partition that could not be read to its end. They may then be added again.
    pub(super) async fn abandon(&mut self, id: PartitionId) -> io::Result<()> {
        let has_changes = self.index.ranges.get_or_insert_default().remove(&id.0).is_some();
        // The partition's next range must not include the current segment.
        if has_changes && !self.segment.is_empty() { self.flush().await } else { Ok(()) }
    }

    async fn flush(&mut self) -> io::Result<()> {
        let name = self.index.name(self.index.segments());
        self.index.checksums.push(CRC.checksum(&self.segment));
        self.directory.replace(&name, std::mem::take(&mut self.segment)).await
    }

    /// Commits the new save in place of `current` if `written` is `Ok`. Otherwise deletes the new segments to free their space.
    pub(super) async fn finish<E: From<io::Error>>(
        mut self,
        written: Result<(), E>,
        current: &mut Index,
    ) -> Result<(), E> {
        debug_assert!(self.index.set != current.set, "a save must not overwrite the one that it replaces");
        let committed = async {
            written?;
            if !self.segment.is_empty() {
                self.flush().await?;
            }
            self.index.copies.sort_by_key(|(id, _)| *id);
            self.index.write(self.directory).await?;
            if let Some((path, true)) = &self.staged_rdb {
                debug_assert!(
                    self.index.rdb.is_some(),
                    "the index must name an RDB file before its renaming"
                );
                path.directory.rename(&path.temporary().name, &path.name).await?;
            }
            Ok(())
        };
        let committed: Result<(), E> = committed.await;
        if committed.is_ok() {
            *current = self.index;
        }
        // The index on disk may name the temporary file until the current one is installed.
        let installed = current.install(self.directory).await;
        if let Some((path, is_complete)) = &self.staged_rdb
            && (installed.is_ok() || !is_complete)
        {
            let _ = path.directory.remove(&path.temporary().name).await;
        }
        committed.and(installed.map_err(E::from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_io::{FileDirectory, MemoryDisk};

    const ID: PartitionId = PartitionId(3);

    async fn save(directory: &dyn Directory, index: &mut Index, change: &[u8]) -> io::Result<()> {
        let mut writer = Writer::begin(index, directory).await?;
        writer.index.copies.push((ID, SavedReplica::default()));
        let written = writer.add(ID, change).await;
        writer.finish(written, index).await
    }

    #[tokio::test]
    async fn no_damage_to_the_index_changes_its_meaning() {
        let directory = MemoryDisk::new();
        save(&directory, &mut Index::default(), b"a").await.unwrap();
        let whole = directory.files()[INDEX].clone();
        for at in 0..whole.len() {
            let mut text = whole.clone();
            text[at] ^= 1;
            assert!(Index::decode(&text).is_none_or(|index| index.encode().unwrap() == whole), "byte {at}");
        }
        directory.set_file(INDEX, None);
        assert!(Index::read(&directory).await.is_err());
    }

    #[tokio::test]
    async fn a_save_that_fills_the_disk_leaves_exactly_the_previous_one() {
        let directory = MemoryDisk::new();
        let mut index = Index::default();
        save(&directory, &mut index, b"a").await.unwrap();
        let before = directory.files();
        // The first limit stops the segment, and the second the index.
        for free_bytes in [0, 100] {
            directory.limit_file_space(Some(free_bytes));
            save(&directory, &mut index, b"b").await.unwrap_err();
            assert_eq!(directory.files(), before);
        }
    }

    #[tokio::test]
    async fn an_inaccessible_file_of_another_program_does_not_fail_a_save() {
        let root = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("loop", root.path().join("loop")).unwrap();
        let directory = FileDirectory::new(root.path().to_owned());
        let mut index = Index::read(&directory).await.unwrap();
        save(&directory, &mut index, b"a").await.unwrap();
        set_aside(&directory, 1).await.unwrap();
        assert_eq!(directory.names().await.unwrap(), ["damaged-1", "keys", "keys-1-0", "loop"]);
    }

    #[tokio::test]
    async fn abandoned_changes_are_not_read() {
        let directory = MemoryDisk::new();
        let mut writer = Writer::begin(&Index::default(), &directory).await.unwrap();
        writer.add(ID, b"partial").await.unwrap();
        writer.abandon(ID).await.unwrap();
        writer.add(ID, b"whole").await.unwrap();
        writer.flush().await.unwrap();
        let mut changes = writer.index.changes(&directory, 0).await.unwrap();
        changes.extend(writer.index.changes(&directory, 1).await.unwrap());
        assert_eq!(changes, [(ID, Bytes::from("whole"))]);
    }
}
