//! Stores [`LoadedUsers`] in the node's data directory.

use predis_acl::LoadedUsers;
use predis_io::{Disk, Pending};

pub use predis_acl::loaded_after_start;

const FILE: &str = "loaded-users";

/// Returns what the node has last loaded. Without that, a start cannot tell a return to an earlier file from a stale one.
pub fn read(disk: &dyn Disk) -> Option<LoadedUsers> {
    let loaded = match disk.get_file(FILE) {
        Ok(None) => return None,
        Ok(Some(bytes)) => LoadedUsers::decode(&bytes),
        Err(_) => None,
    };
    if loaded.is_none() {
        tracing::warn!(
            "the file {FILE} in the data directory cannot be read: if you have edited the users, run ACL LOAD"
        );
    }
    loaded
}

/// Records what the node has loaded or saved. The users are in force anyway, so a failure is only logged.
pub fn write<'a>(disk: &'a dyn Disk, loaded: &'a LoadedUsers) -> Pending<'a, ()> {
    Box::pin(async move {
        if let Err(error) = disk.put_file(FILE, loaded.encode()).await {
            tracing::warn!(%error, "cannot record which users were loaded: apply their next edit with ACL LOAD");
        }
    })
}
