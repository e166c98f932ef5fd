//! Rings: memory that a consumer on this machine shares with the node, to pass ids and rows in both directions.
//!
//! The consumer decides where in its ring everything goes. A ring is freed when it is dropped, which happens when its
//! connection ends. The consumer can change the ring at any time, so the node trusts nothing that it reads there.

mod host;
mod writer;

pub use writer::RowWriter;

use crate::backlog::{Job, Lane};
use crate::queue::DeviceQueue;
use crate::strings::MAX_STRING_BYTES;
use crate::ticket::Ticket;
use bytes::Bytes;
use host::HostMemory;
use predis_kernels::{Handle, MAX_VALUE_BYTES, RingId, RingSlice, Rows};
use std::{
    io,
    os::fd::OwnedFd,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

/// Rings are accounted in multiples of this size, because a device allocates them so.
const STEP_BYTES: u64 = 2 << 20;

/// The reason that a ring cannot be created or used.
#[derive(Debug, thiserror::Error)]
pub enum RingError {
    /// The requested size, and the size that is still available.
    #[error("a ring of {0} bytes does not fit: only {1} bytes of the node's ring_memory are free")]
    Full(u64, u64),
    /// The device reported an error.
    #[error(transparent)]
    Device(#[from] predis_kernels::Error),
    /// The operating system cannot provide the memory.
    #[error("cannot create a ring in {0}: {1}")]
    Create(&'static str, io::Error),
    /// The consumer has truncated the ring's file.
    #[error("cannot access the ring: {0}")]
    Access(#[from] io::Error),
    /// An event was requested for a ring in host memory.
    #[error("only a ring in GPU memory can have an event")]
    NotOnDevice,
    /// A second event was requested.
    #[error("the ring already has an event")]
    HasEvent,
}

/// The kind of memory that a new ring gets.
#[derive(Clone, Copy)]
pub enum Placement<'a> {
    /// The memory of this device.
    Device(&'a Arc<DeviceQueue>),
    /// A sealed memfd, which the node can map safely.
    Memfd,
    /// A file in `/dev/shm`, for consumers that cannot receive a file descriptor.
    File,
}

/// What a consumer needs to map a ring.
pub struct RingHandle {
    /// A CUDA IPC handle, or the path of a file padded with zeros. It is all zeros for a memfd.
    pub bytes: Bytes,
    /// The descriptor of a memfd.
    pub descriptor: Option<OwnedFd>,
}

/// Accounts for all rings of a node.
pub struct Rings {
    max_bytes: u64,
    used_bytes: AtomicU64,
    next_id: AtomicU64,
}

/// A ring's part of [`Rings::used_bytes`], which is returned when this is dropped.
struct Reservation(Arc<Rings>, u64);

enum Memory {
    Device(Arc<DeviceQueue>),
    Host(HostMemory),
}

/// The ring of one consumer.
pub struct Ring {
    id: RingId,
    bytes: u64,
    memory: Memory,
    /// The device whose kernels can access the ring, although it is in host memory.
    registered_with: Option<Arc<DeviceQueue>>,
    has_event: AtomicBool,
    _reservation: Reservation,
}

impl Rings {
    /// Creates the account for rings of at most `max_bytes` in total.
    pub fn new(max_bytes: u64) -> Arc<Rings> {
        Arc::new(Rings { max_bytes, used_bytes: AtomicU64::new(0), next_id: AtomicU64::new(0) })
    }

    /// Returns the total size of the open rings.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Relaxed)
    }

    /// Creates a ring of zeros.
    ///
    /// # Errors
    /// See [`RingError`].
    pub async fn open(
        self: &Arc<Self>,
        bytes: u64,
        placement: Placement<'_>,
    ) -> Result<(Ring, RingHandle), RingError> {
        let counted = bytes.checked_next_multiple_of(STEP_BYTES).unwrap_or(u64::MAX);
        let reserve = |used: u64| used.checked_add(counted).filter(|sum| *sum <= self.max_bytes);
        self.used_bytes
            .try_update(Relaxed, Relaxed, reserve)
            .map_err(|used| RingError::Full(counted, self.max_bytes - used))?;
        let _reservation = Reservation(self.clone(), counted);
        let id = RingId(self.next_id.fetch_add(1, Relaxed));
        let ring = |memory| Ring {
            id,
            bytes,
            memory,
            registered_with: None,
            has_event: AtomicBool::new(false),
            _reservation,
        };
        let (memory, handle) = match placement {
            Placement::Device(device) => {
                // The ring exists before the wait, so that its memory is freed if this future is dropped.
                let ticket = device.push(Lane::Main, Job::OpenRing(id, bytes), 0..size_of::<Handle>());
                let ring = ring(Memory::Device(device.clone()));
                return Ok((ring, RingHandle { bytes: device.redeem(ticket).await?, descriptor: None }));
            }
            Placement::Memfd => {
                HostMemory::memfd(bytes).await.map_err(|error| RingError::Create("host memory", error))?
            }
            Placement::File => {
                HostMemory::file(bytes).await.map_err(|error| RingError::Create("/dev/shm", error))?
            }
        };
        Ok((ring(Memory::Host(memory)), handle))
    }
}

impl Ring {
    /// The size of the longest row.
    pub const MAX_ROW_BYTES: u32 = MAX_STRING_BYTES as u32;

    /// Returns the name by which the device knows the ring.
    pub fn id(&self) -> RingId {
        self.id
    }

    /// Returns the size of the ring.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the device that holds the ring, or `None` if it is in host memory.
    pub fn device(&self) -> Option<&DeviceQueue> {
        if let Memory::Device(device) = &self.memory { Some(device) } else { None }
    }

    /// Returns the device that can copy strings to and from the ring by itself.
    pub fn copying_device(&self) -> Option<&DeviceQueue> {
        self.device().or(self.registered_with.as_deref())
    }

    /// Lets a device access a memfd directly, so that its strings are not copied on the host. Does nothing for other rings.
    ///
    /// # Errors
    /// The memory cannot be pinned. The ring remains usable.
    pub async fn register(&mut self, device: &Arc<DeviceQueue>) -> Result<(), RingError> {
        let Memory::Host(HostMemory::Mapped(mapping)) = &self.memory else { return Ok(()) };
        let ticket = device.push(Lane::Main, Job::RegisterRing(self.id, mapping.0.clone()), 0..0);
        // This is set before the wait, so that the memory is released if this future is dropped.
        self.registered_with = Some(device.clone());
        device.redeem(ticket).await.inspect_err(|_| self.registered_with = None)?;
        Ok(())
    }

    /// Returns `count` rows from `offset` on, or `None` if they reach beyond the ring.
    pub fn rows(&self, offset: u64, row_bytes: u32, count: usize) -> Option<Rows> {
        Some(Rows { ring: self.id, offset, row_bytes }).filter(|rows| rows.start(count) <= self.bytes)
    }

    /// Returns true if the device's own search can write `rows`. A longer row than a record would occupy the device for too
    /// long, even if it only has to be filled with zeros.
    pub fn is_searchable(&self, rows: Rows) -> bool {
        self.device().is_some() && rows.row_bytes as usize <= MAX_VALUE_BYTES
    }

    /// Creates the ring's event, and returns its CUDA IPC handle.
    ///
    /// # Errors
    /// See [`RingError`].
    pub async fn open_event(&self) -> Result<Bytes, RingError> {
        let device = self.device().ok_or(RingError::NotOnDevice)?;
        if self.has_event.load(Relaxed) {
            return Err(RingError::HasEvent);
        }
        let ticket = device.push(Lane::Main, Job::OpenEvent(self.id), 0..size_of::<Handle>());
        let handle = device.redeem(ticket).await?;
        self.has_event.store(true, Relaxed);
        Ok(handle)
    }

    /// Waits until the work that the consumer has recorded last in the ring's event is complete, however long that takes.
    /// Returns at once if the ring has no event.
    ///
    /// # Errors
    /// See [`RingError`].
    pub async fn wait_for_consumer(&self) -> Result<(), RingError> {
        if let Some(device) = self.device().filter(|_| self.has_event.load(Relaxed)) {
            device.redeem(device.await_event(self.id)).await?;
        }
        Ok(())
    }

    /// Copies parts of the ring into host memory, each into an allocation of its own. They must be within the ring.
    ///
    /// # Errors
    /// See [`RingError`].
    pub async fn read(&self, slices: impl Iterator<Item = RingSlice>) -> Result<Vec<Bytes>, RingError> {
        let mut contents = Vec::new();
        match &self.memory {
            Memory::Device(device) => {
                let tickets: Vec<Ticket> = slices.map(|slice| device.read_ring(slice)).collect();
                for ticket in tickets {
                    contents.push(device.redeem_owned(ticket).await?);
                }
            }
            Memory::Host(memory) => {
                for slice in slices {
                    contents.push(memory.read(slice).await?);
                }
            }
        }
        Ok(contents)
    }
}

impl Drop for Ring {
    fn drop(&mut self) {
        if let Some(device) = self.copying_device() {
            // This lane overtakes nothing, so all work on the ring comes first.
            device.push(Lane::Transfers, Job::CloseRing(self.id), 0..0);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.0.used_bytes.fetch_sub(self.1, Relaxed);
    }
}
