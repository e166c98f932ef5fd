//! Keeps the keys' access profiles from a clean shutdown to the next start, because the log has no record of reads.
//!
//! The file has a magic string with its version, the profiles, and the CRC-32 of both. It only guides eviction, so a failure is
//! logged, and the node continues without it.

use super::writer::RESERVE_BYTES;
use crate::saving::CRC;
use bytes::Bytes;
use predis_io::Directory;
use std::io;

/// The name of the file in the log's directory.
pub const FILE: &str = "access-profiles";
const MAGIC: &[u8] = b"predis-profiles-1\n";

/// Writes the file, unless the log needs the space.
pub(super) async fn save(directory: &dyn Directory, mut content: Vec<u8>) {
    content.splice(..0, MAGIC.iter().copied());
    content.extend(CRC.checksum(&content).to_le_bytes());
    let write = async {
        if directory.space().await?.free_bytes < content.len() as u64 + RESERVE_BYTES {
            return Err(io::ErrorKind::StorageFull.into());
        }
        directory.replace(FILE, content).await
    };
    if let Err(error) = write.await {
        tracing::warn!(%error, file = directory.path_of(FILE), "cannot save the access history");
    }
}

/// Returns the saved profiles, if there are any. The file is removed, so that no later start takes it for current.
pub(super) async fn take(directory: &dyn Directory) -> Bytes {
    let read = async {
        let Some(content) = directory.read_all(FILE).await? else { return Ok(Bytes::new()) };
        directory.remove(FILE).await?;
        let checked =
            content.split_last_chunk().filter(|(rest, crc)| CRC.checksum(rest).to_le_bytes() == **crc);
        let profiles = checked.and_then(|(rest, _)| rest.strip_prefix(MAGIC));
        profiles
            .map(|profiles| content.slice_ref(profiles))
            .ok_or_else(|| io::Error::other("the file is damaged"))
    };
    read.await.unwrap_or_else(|error: io::Error| {
        tracing::warn!(%error, file = directory.path_of(FILE), "ignoring the saved access history");
        Bytes::new()
    })
}
