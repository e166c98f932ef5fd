//! The production [`predis_io::Disk`], and the wrapper that keeps Raft running while a disk is full.

mod backend;
mod files;
mod metadata;
mod sled;
mod sync_timer;

pub use files::FileDisk;
pub use metadata::MetadataDisk;
pub(crate) use sync_timer::SyncTimer;

use std::io;

/// Returns true if an operation has failed for lack of space, so that it can be repeated later.
fn is_out_of_space(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}
