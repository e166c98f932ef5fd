//! A disk that can inject faults into log reads, and can reject metadata versions that an older release could not read.

use predis_io::{
    Disk, MemoryDisk, Pending,
    disk::{Change, Pair, Space},
};
use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicU32, AtomicU64, Ordering},
    },
};

/// What goes wrong with a read of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum ReadFault {
    None = 0,
    /// The read fails.
    Error = 1,
    /// The first requested entry is missing from the result.
    Hole = 2,
}

/// An in-memory disk whose log reads can be made to fail. Clones share the data and the fault setting.
#[derive(Clone, Default)]
pub(super) struct FaultyDisk {
    pub(super) disk: MemoryDisk,
    fault: Arc<AtomicU8>,
    faulty_reads: Arc<AtomicU64>,
    // The newest metadata version that is accepted, or 0 for no limit.
    newest: Arc<AtomicU32>,
}

/// The text that precedes the metadata version in a log entry or a snapshot.
const VERSION_PREFIX: &str = r#""{\"version\":"#;

impl FaultyDisk {
    pub(super) fn set(&self, fault: ReadFault) {
        self.fault.store(fault as u8, Ordering::SeqCst);
    }

    /// Rejects commands and snapshots newer than `version` from now on, which stops the member as it would an older release.
    pub(super) fn read_up_to(&self, version: u32) {
        self.newest.store(version, Ordering::SeqCst);
    }

    fn check_version(&self, content: &[u8]) -> io::Result<()> {
        let newest = self.newest.load(Ordering::SeqCst);
        match versions_in(content).max() {
            Some(version) if newest > 0 && version > newest => {
                Err(io::Error::other(format!("version {version} for one that reads {newest}")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the number of reads into which a fault was injected.
    pub(super) fn faulty_reads(&self) -> u64 {
        self.faulty_reads.load(Ordering::SeqCst)
    }
}

/// Returns the metadata versions of all commands and states in `content`.
pub(super) fn versions_in(content: &[u8]) -> impl Iterator<Item = u32> {
    let text = String::from_utf8_lossy(content).into_owned();
    let numbers: Vec<u32> = text
        .split(VERSION_PREFIX)
        .skip(1)
        .map(|rest| rest.split(',').next().unwrap().parse().expect("a version"))
        .collect();
    numbers.into_iter()
}

impl Disk for FaultyDisk {
    fn get(&self, space: Space, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.disk.get(space, key)
    }

    fn range(&self, space: Space, from: &[u8], to: &[u8]) -> io::Result<Vec<Pair>> {
        let mut pairs = self.disk.range(space, from, to)?;
        let fault = self.fault.load(Ordering::SeqCst);
        if space == Space::Log && fault != ReadFault::None as u8 {
            self.faulty_reads.fetch_add(1, Ordering::SeqCst);
            if fault == ReadFault::Error as u8 {
                return Err(io::Error::other("injected read error"));
            }
            if !pairs.is_empty() {
                pairs.remove(0);
            }
        }
        Ok(pairs)
    }

    fn last(&self, space: Space) -> io::Result<Option<Pair>> {
        self.disk.last(space)
    }

    fn write(&self, space: Space, changes: Vec<Change>) -> io::Result<()> {
        for change in &changes {
            if let Change::Put(_, value) = change {
                self.check_version(value)?;
            }
        }
        self.disk.write(space, changes)
    }

    fn sync(&self) -> Pending<'_, io::Result<()>> {
        self.disk.sync()
    }

    fn put_file<'a>(&'a self, name: &'a str, content: Vec<u8>) -> Pending<'a, io::Result<()>> {
        if let Err(error) = self.check_version(&content) {
            return Box::pin(std::future::ready(Err(error)));
        }
        self.disk.put_file(name, content)
    }

    fn get_file(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        self.disk.get_file(name)
    }
}
