//! Recognizes the RDB file that this node wrote last. Any other file in its place is a restore.
//!
//! Files are compared by their contents, because copying changes their times.

use super::{RdbPath, file::FOLLOWING_FIELD};
use crate::saving::files::Index;
use predis_io::{Directory, Pending, directory::if_found};
use predis_rdb::{WRITER_FIELD, aof::has_rdb_signature};
use predis_types::PartitionId;
use serde::{Deserialize, Serialize};
use std::io;

/// The start of a file includes its time and, if Predis wrote it, a random number.
const HEAD_BYTES: u64 = 256;

/// Identifies an RDB file without reading all of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::saving) struct Fingerprint {
    size_bytes: u64,
    /// The CRC-32 of the file's start.
    head: u32,
    /// The file's last eight bytes, which are its checksum.
    tail: u64,
}

impl Fingerprint {
    /// Returns `None` if the file does not exist.
    pub(in crate::saving) async fn of(file: &RdbPath) -> io::Result<Option<Fingerprint>> {
        let RdbPath { directory, name } = file;
        let Some(head) = if_found(directory.read(name, 0, HEAD_BYTES).await)? else { return Ok(None) };
        let size_bytes = directory.size(name).await?;
        let tail = directory.read(name, size_bytes.saturating_sub(8), 8).await?;
        let tail = tail.iter().fold(0, |tail, byte| tail << 8 | u64::from(*byte));
        Ok(Some(Fingerprint { size_bytes, head: crate::saving::files::CRC.checksum(&head), tail }))
    }
}

/// What the index says of the RDB file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::saving) struct Record {
    pub(in crate::saving) file: Fingerprint,
    /// The file that this one replaces. The index is written before the new file is renamed, so a crash may leave both.
    pub(in crate::saving) replaces: Option<Fingerprint>,
    /// The partition whose saved replica is this file. `None` if all saved replicas are in segments.
    pub(in crate::saving) partition: Option<PartitionId>,
    /// Whether the keys came from a Valkey.
    pub(in crate::saving) is_from_valkey: bool,
}

/// How the RDB file on disk relates to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileState {
    /// There is no file, and there was none.
    Absent,
    /// The node's file has been removed.
    Removed,
    /// It is the node's last file, although it may be damaged.
    Own {
        /// Whether the index lists a saved replica.
        has_replica: bool,
    },
    /// The node saved it, but the index has been lost or was rewritten by an older release, so it may not be the last one.
    Unrecorded {
        /// Whether the index lists a saved replica, which is then newer than the file.
        has_replica: bool,
    },
    /// It is another file.
    Foreign,
}

/// Returns true if the index in a data directory names an RDB file.
pub fn is_recorded(data_directory: &dyn Directory) -> Pending<'_, bool> {
    Box::pin(async move { Index::read(data_directory).await.is_ok_and(|index| index.rdb.is_some()) })
}

/// Returns true if Predis has written this file, and its keys were no copy of those of a Redis.
pub fn has_own_keys(file: &RdbPath) -> Pending<'_, bool> {
    Box::pin(async move {
        let head = file.directory.read(&file.name, 0, HEAD_BYTES).await;
        head.is_ok_and(|head| contains(&head, WRITER_FIELD) && !contains(&head, FOLLOWING_FIELD))
    })
}

fn contains(head: &[u8], text: &str) -> bool {
    head.windows(text.len()).any(|window| window == text.as_bytes())
}

/// Examines the RDB file before the node starts, and completes a save that a crash has interrupted. `own_name` is how the
/// node's files name it, if it has an identity yet.
///
/// # Errors
/// Fails if a file cannot be renamed, or if a file that the node does not know cannot be read.
pub fn inspect<'a>(
    data_directory: &'a dyn Directory,
    file: &'a RdbPath,
    own_name: Option<&'a str>,
) -> Pending<'a, io::Result<FileState>> {
    Box::pin(async move {
        let index = Index::read(data_directory).await.unwrap_or_default();
        let has_replica = !index.copies.is_empty();
        let own = FileState::Own { has_replica };
        let Some(record) = index.rdb else {
            let Some(head) = if_found(file.directory.read(&file.name, 0, HEAD_BYTES).await)? else {
                return Ok(FileState::Absent);
            };
            let is_own = own_name.is_some_and(|name| contains(&head, name));
            return Ok(if is_own { FileState::Unrecorded { has_replica } } else { FileState::Foreign });
        };
        // Loading reports a file that cannot be read, and looks for the keys elsewhere.
        let Ok(found) = Fingerprint::of(file).await else { return Ok(own) };
        let temporary = file.temporary();
        if found == record.replaces && Fingerprint::of(&temporary).await.ok().flatten() == Some(record.file) {
            file.directory.rename(&temporary.name, &file.name).await?;
            return Ok(own);
        }
        let Some(found) = found else { return Ok(FileState::Removed) };
        if found == record.file {
            return Ok(own);
        }
        // What begins like the last file, or like no RDB file at all, is taken for damage unless it turns out to be valid.
        let head = file.directory.read(&file.name, 0, HEAD_BYTES).await?;
        let may_be_damaged = found.head == record.file.head || !has_rdb_signature(&head);
        let is_damaged = may_be_damaged && super::verify(file).await.is_err();
        Ok(if is_damaged { own } else { FileState::Foreign })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_io::MemoryDisk;
    use predis_rdb::{Checksum, Dialect, Encoder, Shape};
    use std::sync::Arc;

    /// Returns a file whose start depends on `id`, and whose end on `keys`.
    fn rdb(id: &str, keys: usize) -> Vec<u8> {
        let mut file = Encoder::default();
        file.header(Dialect::Redis, false);
        file.aux("id", id);
        for key in 0..keys {
            file.key(format!("key:{key}").as_bytes(), None, Default::default(), Shape::String);
            file.string(b"value");
        }
        let mut checksum = Checksum::default();
        let file = file.into_bytes();
        checksum.update(&file);
        [file, checksum.into_trailer().into()].concat()
    }

    async fn fingerprint(file: &RdbPath, content: Vec<u8>) -> Fingerprint {
        file.directory.replace(&file.name, content).await.unwrap();
        Fingerprint::of(file).await.unwrap().unwrap()
    }

    /// Returns a disk on which a crash has come between the index and the renaming of the new file.
    async fn interrupted_save() -> (MemoryDisk, RdbPath) {
        let disk = MemoryDisk::new();
        let file = RdbPath { directory: Arc::new(disk.clone()), name: "dump.rdb".to_owned() };
        let replaces = Some(fingerprint(&file, rdb("old", 100)).await);
        let new = fingerprint(&file.temporary(), rdb("new", 100)).await;
        let mut index = Index::default();
        index.rdb = Some(Record { file: new, replaces, partition: None, is_from_valkey: false });
        index.write(&disk).await.unwrap();
        (disk, file)
    }

    const OWN: FileState = FileState::Own { has_replica: false };

    #[tokio::test]
    async fn an_interrupted_save_is_completed_and_is_no_restore() {
        let (disk, file) = interrupted_save().await;
        assert_eq!(inspect(&disk, &file, None).await.unwrap(), OWN);
        assert_eq!(disk.files()["dump.rdb"], rdb("new", 100));

        let (disk, file) = interrupted_save().await;
        disk.set_file("dump.rdb", Some(rdb("restored", 1)));
        assert_eq!(inspect(&disk, &file, None).await.unwrap(), FileState::Foreign);
    }

    #[tokio::test]
    async fn only_the_last_file_is_the_nodes_own() {
        let (disk, file) = interrupted_save().await;
        inspect(&disk, &file, None).await.unwrap();
        for (content, state) in [
            (Some(rdb("new", 100)), OWN),
            (Some(rdb("new", 100)[..500].to_vec()), OWN),
            (Some(Vec::new()), OWN),
            (Some(rdb("old", 100)), FileState::Foreign),
            (Some(rdb("old", 100)[..500].to_vec()), FileState::Foreign),
            (Some(rdb("new", 99)), FileState::Foreign),
            (None, FileState::Removed),
        ] {
            disk.set_file("dump.rdb", content.clone());
            assert_eq!(
                inspect(&disk, &file, None).await.unwrap(),
                state,
                "{:?}",
                content.map(|content| content.len())
            );
        }
    }
}
