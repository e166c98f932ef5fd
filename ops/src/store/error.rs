//! What can go wrong with a store: errors that prevent a start, and faults that only degrade it.

use super::format::VERSION;
use std::{io, path::PathBuf};

const MIB: u64 = 1 << 20;

/// Why a store cannot be opened. Each of these needs a decision by the operator.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreError {
    #[error("cannot load the state file {}: {cause}; move it away to start with empty state", path.display())]
    StateFile { path: PathBuf, cause: io::Error },
    #[error("cannot write the state folder {}: {cause}; choose another location with --state", folder.display())]
    Folder { folder: PathBuf, cause: io::Error },
    #[error("{} is in use by another predis process; stop it, or give this one its own --state", folder.display())]
    InUse { folder: PathBuf },
    #[error(
        "{} was written by a newer release of Predis (format {version}; this release reads format {VERSION}); \
         use that release, or move the folder away to start with empty state",
        folder.display()
    )]
    NewerFormat { folder: PathBuf, version: u32 },
    #[error("{} does not contain a format version; move its folder away to start with empty state", path.display())]
    UnknownFormat { path: PathBuf },
    #[error("cannot start the thread that writes the state: {0}")]
    Thread(io::Error),
}

/// Why an operation on the disk failed. The store continues in memory, and tries again.
#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error(
        "the disk is nearly full ({} MiB free; writing resumes at {} MiB)",
        available_bytes / MIB,
        required_bytes.div_ceil(MIB)
    )]
    LowSpace { available_bytes: u64, required_bytes: u64 },
    #[error("the database is damaged ({0}), so move its folder away and restart")]
    Damaged(String),
    #[error(transparent)]
    Io(#[from] io::Error),
    /// At startup, this ends the process instead.
    #[error(transparent)]
    Unusable(#[from] StoreError),
}

impl From<sled::Error> for Fault {
    fn from(error: sled::Error) -> Fault {
        match error {
            sled::Error::Io(error) => Fault::Io(original_os_error(&error).unwrap_or(error)),
            other => Fault::Damaged(other.to_string()),
        }
    }
}

/// Recovers the error of a system call from sled's copy of it, whose message is the original's `Debug` text.
fn original_os_error(error: &io::Error) -> Option<io::Error> {
    let text = error.to_string();
    let (code, _) = text.split_once("Os { code: ")?.1.split_once(',')?;
    code.parse().ok().map(io::Error::from_raw_os_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_that_sled_has_copied_keeps_its_message() {
        let original = || io::Error::from(rustix::io::Errno::NOSPC);
        let copy = sled::Error::Io(original()).clone();
        assert_eq!(Fault::from(copy).to_string(), original().to_string());
    }
}
