//! The errors of reading a log.

use serde::Serialize;
use std::io;

/// A place in a log that cannot be read, and that an interrupted write does not explain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{file}, offset {offset}: {reason}")]
pub struct Damage {
    /// The path of the file.
    pub file: String,
    /// The offset of the first frame that cannot be used, in bytes.
    pub offset: u64,
    /// What is wrong there.
    pub reason: String,
    /// The number of the segment, or `None` if the file is the manifest.
    #[serde(skip)]
    pub(crate) segment: Option<u64>,
}

/// Why a log cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// It needs a repair.
    #[error("the append-only log is damaged: {0}")]
    Damaged(#[from] Damage),
    /// A newer release has written it.
    #[error("{file} has format {format}, which this release cannot read")]
    UnknownFormat {
        /// The path of the manifest.
        file: String,
        /// The format that it declares.
        format: u64,
    },
    /// Its directory cannot be used.
    #[error(transparent)]
    Io(#[from] io::Error),
}
