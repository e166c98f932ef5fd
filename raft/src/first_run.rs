//! Detects that a member has lost its Raft state. Without its vote and its log, it could vote twice in one term.

use predis_io::{
    Disk, Pending,
    disk::{Change, Space},
};
use std::io;

/// The key of a marker that is stored beside the vote before the first run. If it is missing later, the Raft state was lost.
const MARKER_KEY: &[u8] = b"member";

/// Returns false if the member has run before but has lost its Raft state. The first run stores a marker to detect that.
///
/// # Errors
/// Fails if the disk does.
pub fn is_raft_state_intact(disk: &dyn Disk, has_run: bool) -> Pending<'_, io::Result<bool>> {
    Box::pin(async move {
        if disk.get(Space::Vote, MARKER_KEY)?.is_some() {
            return Ok(true);
        }
        if has_run {
            return Ok(false);
        }
        disk.write(Space::Vote, vec![Change::Put(MARKER_KEY.to_vec(), Vec::new())])?;
        disk.sync().await?;
        Ok(true)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_io::MemoryDisk;

    #[tokio::test]
    async fn an_empty_disk_is_accepted_only_before_the_first_run() {
        let disk = MemoryDisk::new();
        assert!(!is_raft_state_intact(&disk, true).await.unwrap());
        assert!(is_raft_state_intact(&disk, false).await.unwrap());
        disk.crash(0);
        assert!(is_raft_state_intact(&disk, true).await.unwrap());
    }
}
