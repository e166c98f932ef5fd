//! What the data directory records about the log: where it is, and how far it has advanced.
//!
//! The log may be on another disk. These files reveal a log that is missing, and an older copy that has taken its place.

use super::closing;
use predis_io::{Directory, Pending};
use predis_log::{LOCATION_FILE, Manifest, Stamp};
use std::io;

const STAMP_FILE: &str = "append-log-stamp";

/// Returns the path of the log that the node was last writing, if it was writing one.
pub fn location(data_directory: &dyn Directory) -> Pending<'_, io::Result<Option<String>>> {
    Box::pin(async move {
        let path = data_directory.read_all(LOCATION_FILE).await?.filter(|path| !path.is_empty());
        Ok(path.map(|path| String::from_utf8_lossy(&path).into_owned()))
    })
}

/// Records that the node writes the log at `path`.
pub(super) async fn register(data_directory: &dyn Directory, path: String, stamp: Stamp) -> io::Result<()> {
    data_directory.replace(STAMP_FILE, serde_json::to_vec(&stamp)?).await?;
    if location(data_directory).await?.as_ref() != Some(&path) {
        data_directory.replace(LOCATION_FILE, path.into_bytes()).await?;
    }
    Ok(())
}

/// Records that the node continues without its log. This works on a full disk.
pub(super) async fn unregister(data_directory: &dyn Directory) -> io::Result<()> {
    data_directory.remove(LOCATION_FILE).await?;
    data_directory.remove(closing::FILE).await?;
    data_directory.remove(STAMP_FILE).await
}

/// Returns true if the node has accepted writes after the end of the log that it has found at `path`.
///
/// # Errors
/// Fails if those writes are in a log at another path.
pub(super) async fn is_outdated(
    data_directory: &dyn Directory,
    path: &str,
    manifest: &Manifest,
) -> io::Result<bool> {
    let Some(location) = location(data_directory).await? else { return Ok(true) };
    // Older releases did not write the stamp file, which records how far the log has advanced.
    let stamp =
        data_directory.read_all(STAMP_FILE).await?.and_then(|text| serde_json::from_slice(&text).ok());
    let is_outdated = stamp.is_some_and(|stamp| !manifest.has_reached(stamp));
    if is_outdated && location != path {
        return Err(io::Error::other(format!(
            "the log in {path} is older than the one that this node last wrote in {location}: correct \
             --append-log-dir. To continue without the newer log, delete {}",
            data_directory.path_of(LOCATION_FILE)
        )));
    }
    Ok(is_outdated)
}
