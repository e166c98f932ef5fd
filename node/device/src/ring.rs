//! Memory that a consumer on this machine shares with the node, and that look-ups write their rows to.
//!
//! The consumer says where in its ring each result goes. A ring is freed when it is dropped, as with its connection.

use crate::backlog::{BATCH_BYTES, Job};
use crate::queue::DeviceQueue;
use bytes::Bytes;
use predis_kernels::{Batch, Handle, RingId, Rows};
use rustix::fs::{FallocateFlags, fallocate};
use std::{
    io,
    os::unix::{ffi::OsStrExt, fs::FileExt},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};
use tempfile::NamedTempFile;

/// Rings are counted in these, as a device allocates them.
const STEP_BYTES: u64 = 2 << 20;

/// Why a ring cannot be had or written.
#[derive(Debug, thiserror::Error)]
pub enum RingError {
    /// So much was asked for, and so much is left.
    #[error("a ring of {0} bytes does not fit: only {1} bytes of the node's ring_memory are free")]
    Full(u64, u64),
    /// What the device said.
    #[error(transparent)]
    Device(#[from] predis_kernels::Error),
    /// What the system said.
    #[error("cannot create a ring in /dev/shm: {0}")]
    Host(#[from] io::Error),
}

/// All rings of a node.
pub struct Rings {
    most_bytes: u64,
    used_bytes: AtomicU64,
    made: AtomicU64,
}

/// What a ring takes of all that rings may.
struct Share(Arc<Rings>, u64);

enum Memory {
    Device(Arc<DeviceQueue>),
    /// Written to, never mapped: a consumer that cuts the file short cannot harm the node.
    Host(NamedTempFile),
}

/// One consumer's.
pub struct Ring {
    id: RingId,
    bytes: u64,
    memory: Memory,
    _share: Share,
}

impl Rings {
    /// None yet; they may take so much together.
    pub fn new(most_bytes: u64) -> Arc<Rings> {
        Arc::new(Rings { most_bytes, used_bytes: AtomicU64::new(0), made: AtomicU64::new(0) })
    }

    /// What they take.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Relaxed)
    }

    /// A ring on the device or else on the host, and its handle: CUDA's, or a path that is filled up with zeros.
    ///
    /// # Errors
    /// See [`RingError`].
    pub async fn open(
        self: &Arc<Self>,
        bytes: u64,
        device: Option<&Arc<DeviceQueue>>,
    ) -> Result<(Ring, Bytes), RingError> {
        let counted = bytes.checked_next_multiple_of(STEP_BYTES).unwrap_or(u64::MAX);
        let more = |used: u64| used.checked_add(counted).filter(|sum| *sum <= self.most_bytes);
        self.used_bytes
            .fetch_update(Relaxed, Relaxed, more)
            .map_err(|used| RingError::Full(counted, self.most_bytes - used))?;
        let (id, _share) = (RingId(self.made.fetch_add(1, Relaxed)), Share(self.clone(), counted));
        if let Some(device) = device {
            let ticket =
                device.with(|backlog| backlog.push(Job::OpenRing(id, bytes), 0..size_of::<Handle>()));
            let ring = Ring { id, bytes, memory: Memory::Device(device.clone()), _share };
            return Ok((ring, device.redeem(&ticket).await?));
        }
        let file = tempfile::Builder::new().prefix("predis-ring-").rand_bytes(16).tempfile_in("/dev/shm")?;
        // Allocated now: later a full file system would end the consumer with SIGBUS.
        for offset in (0..bytes).step_by(STEP_BYTES as usize) {
            fallocate(&file, FallocateFlags::empty(), offset, STEP_BYTES.min(bytes - offset))
                .map_err(io::Error::from)?;
            tokio::task::yield_now().await;
        }
        let mut handle = file.path().as_os_str().as_bytes().to_vec();
        handle.resize(size_of::<Handle>(), 0);
        Ok((Ring { id, bytes, memory: Memory::Host(file), _share }, handle.into()))
    }
}

impl Ring {
    /// The longest row: one has to fit a batch.
    pub const MAX_ROW_BYTES: u32 = 8 << 20;

    /// Its size.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether kernels can write to it.
    pub fn is_on_device(&self) -> bool {
        matches!(self.memory, Memory::Device(_))
    }

    /// So many rows from an offset on, if it has them.
    pub fn rows(&self, offset: u64, row_bytes: u32, count: usize) -> Option<Rows> {
        Some(Rows { ring: self.id, offset, row_bytes }).filter(|rows| rows.start(count) <= self.bytes)
    }

    /// Writes values from the host to some of its [rows](Ring::rows), ascending.
    ///
    /// # Errors
    /// See [`RingError`].
    pub async fn fill(&self, rows: Rows, values: &[(usize, Bytes)]) -> Result<(), RingError> {
        let row_bytes = rows.row_bytes as usize;
        for some in values.chunks(BATCH_BYTES.div_ceil(row_bytes.max(64))) {
            match &self.memory {
                Memory::Device(device) => {
                    let mut batch = Box::<Batch>::default();
                    some.iter().for_each(|(row, value)| batch.fill(rows, *row, value));
                    device.redeem(&device.with(|backlog| backlog.push(Job::Batch(batch), 0..0))).await?;
                }
                Memory::Host(file) => {
                    for run in some.chunk_by(|one, next| one.0 + 1 == next.0) {
                        let mut bytes = Vec::with_capacity(run.len() * row_bytes);
                        for (count, (_, value)) in (1..).zip(run) {
                            bytes.extend_from_slice(&value[..value.len().min(row_bytes)]);
                            bytes.resize(count * row_bytes, 0);
                        }
                        file.as_file().write_all_at(&bytes, rows.start(run[0].0))?;
                    }
                    tokio::task::yield_now().await;
                }
            }
        }
        Ok(())
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        if let Memory::Device(device) = &self.memory {
            device.with(|backlog| backlog.push(Job::CloseRing(self.id), 0..0));
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.0.used_bytes.fetch_sub(self.1, Relaxed);
    }
}
