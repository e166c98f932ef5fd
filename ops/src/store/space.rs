//! Keeps the store from filling its disk, which it may share with a node's Raft log.

use super::error::Fault;
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

const MIB: u64 = 1 << 20;

/// sled writes a snapshot of its page table when it opens a database, even if nothing else is written.
const OPEN_BYTES: u64 = 2 * MIB;

/// The size of the file that is deleted to make room for that snapshot on a full disk.
const RESERVE_BYTES: u64 = 2 * OPEN_BYTES;

/// The size of a file system, and how much of it an unprivileged process may still use.
#[derive(Clone, Copy, Debug)]
pub(super) struct Space {
    pub(super) total_bytes: u64,
    pub(super) available_bytes: u64,
}

impl Space {
    pub(super) fn of(path: &Path) -> io::Result<Space> {
        let stats = rustix::fs::statvfs(path)?;
        // Some network file systems report no size at all.
        let available_blocks = if stats.f_blocks == 0 { u64::MAX } else { stats.f_bavail };
        Ok(Space {
            total_bytes: stats.f_blocks.saturating_mul(stats.f_frsize),
            available_bytes: available_blocks.saturating_mul(stats.f_frsize),
        })
    }

    /// Returns how much the store leaves to others.
    fn margin_bytes(self) -> u64 {
        (self.total_bytes / 20).clamp(16 * MIB, 256 * MIB)
    }
}

/// Measures the space of the file system that holds a path.
pub(super) type SpaceProbe = Arc<dyn Fn(&Path) -> io::Result<Space> + Send + Sync>;

/// Decides whether the store may write.
pub(super) struct SpaceGuard {
    folder: PathBuf,
    probe: SpaceProbe,
    is_paused: bool,
}

impl SpaceGuard {
    pub(super) fn new(folder: &Path, probe: SpaceProbe) -> SpaceGuard {
        SpaceGuard { folder: folder.to_owned(), probe, is_paused: false }
    }

    /// Fails unless the margin remains after writing `size_bytes`. After a failure it takes more to succeed, so that writing
    /// does not pause and resume with every poll.
    pub(super) fn require(&mut self, size_bytes: u64) -> Result<(), Fault> {
        let space = (self.probe)(&self.folder)?;
        let pause_bytes = space.margin_bytes() + size_bytes;
        let resume_bytes = pause_bytes + 2 * RESERVE_BYTES;
        self.is_paused = space.available_bytes < if self.is_paused { resume_bytes } else { pause_bytes };
        if self.is_paused {
            return Err(Fault::LowSpace {
                available_bytes: space.available_bytes,
                required_bytes: resume_bytes,
            });
        }
        Ok(())
    }

    fn reserve_path(&self) -> PathBuf {
        self.folder.join("reserve")
    }

    /// Fails unless an existing database can be opened. That may use the margin, so that history stays readable.
    pub(super) fn require_to_open(&mut self) -> Result<(), Fault> {
        if (self.probe)(&self.folder)?.available_bytes < OPEN_BYTES && self.reserve_path().exists() {
            fs::remove_file(self.reserve_path())?;
        }
        if (self.probe)(&self.folder)?.available_bytes < OPEN_BYTES { self.require(0) } else { Ok(()) }
    }

    /// Creates the reserve file if it is missing or incomplete, and the disk has room for it.
    pub(super) fn keep_reserve(&mut self) -> Result<(), Fault> {
        if fs::metadata(self.reserve_path()).is_ok_and(|reserve| reserve.len() >= RESERVE_BYTES) {
            return Ok(());
        }
        self.require(RESERVE_BYTES)?;
        let mut file = File::create(self.reserve_path())?;
        let zeros = vec![0; 64 * 1024];
        (0..RESERVE_BYTES / zeros.len() as u64).try_for_each(|_| file.write_all(&zeros))?;
        Ok(())
    }
}
