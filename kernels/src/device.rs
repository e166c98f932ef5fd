//! What every device does, and how its memory is divided.

use crate::batch::Batch;
use crate::record::UNIT_BYTES;
use bytes::Bytes;
use memmap2::MmapRaw;
use std::{ops::RangeInclusive, sync::Arc, time::Duration};

/// How many batches a device takes at a time: one is uploaded, one runs, one is downloaded.
pub const IN_FLIGHT: usize = 3;

/// The handle by which another process opens a ring or an event.
pub type Handle = [u8; 64];

/// Names a ring: memory that look-ups write their rows to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RingId(pub u64);

/// How a device's memory is divided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    /// Where records lie.
    pub arena_bytes: u64,
    /// How many buckets the table has.
    pub buckets: u32,
    /// The most that one batch uploads, and the most that it downloads.
    pub staging_bytes: usize,
    /// Of the table's hash.
    pub seed: u32,
}

impl Layout {
    /// What arena and table may take together.
    pub const BYTES: RangeInclusive<u64> = 1 << 20..=UNIT_BYTES << 32;
    /// The size of a bucket.
    pub const BUCKET_BYTES: u64 = 128;
    /// How many records a bucket lists.
    pub const WAYS: u64 = 24;

    /// Arena and table in so many bytes. An arena full of the usual small records, 128 bytes, loads the table to 0.8.
    pub fn within(bytes: u64, seed: u32) -> Layout {
        let buckets = (bytes / 20).div_ceil(Layout::BUCKET_BYTES);
        let arena_bytes = bytes - buckets * Layout::BUCKET_BYTES;
        Layout { arena_bytes, buckets: buckets as u32, staging_bytes: 16 << 20, seed }
    }

    /// What the table takes.
    pub fn table_bytes(&self) -> u64 {
        u64::from(self.buckets) * Layout::BUCKET_BYTES
    }
}

/// Which device it is.
#[derive(Clone, Debug)]
pub struct About {
    /// As its maker calls it.
    pub name: String,
    /// Its PCI address: unlike its number, the same in every process.
    pub bus_id: String,
    /// How its memory is divided.
    pub layout: Layout,
}

/// An operation that failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{operation}: {cause}")]
pub struct Error {
    /// What was done, with its sizes.
    pub operation: String,
    /// The driver's function, code and words, or the rule that was broken.
    pub cause: String,
}

impl Error {
    /// An error of these words.
    pub fn new(operation: impl ToString, cause: impl ToString) -> Error {
        Error { operation: operation.to_string(), cause: cause.to_string() }
    }
}

/// What came of a batch.
#[derive(Debug)]
pub struct Done {
    /// What its operations asked for, where each was told.
    pub output: Bytes,
    /// How long its kernels ran, where that is [measured](crate::Cuda::timed).
    pub took: Option<Duration>,
}

/// Carries out batches in the order in which they come. After an error of a batch nothing is known of its memory.
pub trait Device: Send {
    /// Which device it is.
    fn about(&self) -> &About;

    /// Begins with a batch, while fewer than [`IN_FLIGHT`] are unfinished. Does not wait.
    fn submit(&mut self, batch: &Batch) -> Result<(), Error>;

    /// The oldest batch, once it is finished. Does not wait.
    fn poll(&mut self) -> Result<Option<Done>, Error>;

    /// Allocates a ring of zeros, while no batch is unfinished.
    fn open_ring(&mut self, ring: RingId, bytes: u64) -> Result<Handle, Error>;

    /// Lets batches use host memory as a ring, while no batch is unfinished. After an error, the caller copies through staging.
    fn register_ring(&mut self, _ring: RingId, _mapping: Arc<MmapRaw>) -> Result<(), Error> {
        Err(Error::new("pinning a ring", "the device cannot access host memory"))
    }

    /// Creates the event of an open ring. A consumer records it to tell the node when the ring may be used.
    fn open_event(&mut self, ring: RingId) -> Result<Handle, Error>;

    /// Returns true if the work that was recorded last in a ring's event has completed. Does not wait.
    fn is_event_complete(&mut self, ring: RingId) -> Result<bool, Error>;

    /// Frees a ring and its event if they exist, while no batch is unfinished.
    fn close_ring(&mut self, ring: RingId) -> Result<(), Error>;
}
