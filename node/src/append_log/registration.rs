//! What the data directory records about the log: where it is, and how far it has advanced.
//!
//! The log may be on another disk. These files reveal a log that is missing, and an older copy that has taken its place.

use predis_log::{LOCATION_FILE, Manifest, Stamp};
use predis_raft::Disk;
use std::io;

const STAMP_FILE: &str = "append-log-stamp";

/// Returns the path of the log that the node was last writing, if it was writing one.
pub(crate) fn location(disk: &dyn Disk) -> io::Result<Option<String>> {
    let path = disk.get_file(LOCATION_FILE)?.filter(|path| !path.is_empty());
    Ok(path.map(|path| String::from_utf8_lossy(&path).into_owned()))
}

/// Records that the node writes the log at `path`.
pub(super) async fn register(disk: &dyn Disk, path: String, stamp: Stamp) -> io::Result<()> {
    disk.put_file(STAMP_FILE, serde_json::to_vec(&stamp)?).await?;
    if location(disk)?.as_ref() != Some(&path) {
        disk.put_file(LOCATION_FILE, path.into_bytes()).await?;
    }
    Ok(())
}

/// Records that the node continues without its log. This works on a full disk.
pub(super) async fn unregister(disk: &dyn Disk) -> io::Result<()> {
    disk.remove_file(LOCATION_FILE).await?;
    disk.remove_file(STAMP_FILE).await
}

/// Returns true if the node has accepted writes after the end of the log that it has found at `path`.
///
/// # Errors
/// Fails if those writes are in a log at another path.
pub(super) fn is_outdated(disk: &dyn Disk, path: &str, manifest: &Manifest) -> io::Result<bool> {
    let Some(location) = location(disk)? else { return Ok(true) };
    // Older releases wrote no stamp.
    let stamp = disk.get_file(STAMP_FILE)?.and_then(|text| serde_json::from_slice(&text).ok());
    let is_outdated = stamp.is_some_and(|stamp| !manifest.has_reached(stamp));
    if is_outdated && location != path {
        return Err(io::Error::other(format!(
            "the log in {path} is older than the one that this node last wrote in {location}: correct \
             --append-log-dir. To continue without the newer log, delete {}",
            disk.path_of(LOCATION_FILE)
        )));
    }
    Ok(is_outdated)
}
