//! The memory of a ring on the host.
//!
//! Touching a mapping beyond the end of its file kills a process. So the node maps only a memfd whose size is sealed, and
//! accesses an ordinary file, which the consumer could truncate, through system calls.

use super::{RingHandle, STEP_BYTES};
use bytes::Bytes;
use memmap2::{Advice, MmapRaw};
use predis_kernels::{Handle, RingSlice};
use rustix::fs::{
    FallocateFlags, MemfdFlags, SealFlags, fallocate, fcntl_add_seals, ftruncate, memfd_create,
};
use std::{
    io,
    os::unix::{ffi::OsStrExt, fs::FileExt},
    sync::Arc,
};
use tempfile::NamedTempFile;

/// A task yields to the others on its thread after it has copied this much.
pub(super) const YIELD_AFTER_BYTES: usize = 2 << 20;

pub(super) enum HostMemory {
    Mapped(Mapping),
    File(NamedTempFile),
}

/// Returns the offset and size of each step in which `bytes` are processed.
fn steps(bytes: usize, step_bytes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..bytes).step_by(step_bytes).map(move |offset| (offset, step_bytes.min(bytes - offset)))
}

impl HostMemory {
    pub(super) async fn memfd(bytes: u64) -> io::Result<(HostMemory, RingHandle)> {
        let file = memfd_create("predis-ring", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
        ftruncate(&file, bytes)?;
        fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
        let map = MmapRaw::map_raw(&file)?;
        // Both kinds of advice only make lookups faster, and older kernels reject them.
        let _ = map.advise(Advice::HugePage);
        for (offset, bytes) in steps(map.len(), STEP_BYTES as usize) {
            let _ = map.advise_range(Advice::PopulateWrite, offset, bytes);
            tokio::task::yield_now().await;
        }
        let handle = RingHandle { bytes: vec![0; size_of::<Handle>()].into(), descriptor: Some(file) };
        Ok((HostMemory::Mapped(Mapping(Arc::new(map))), handle))
    }

    pub(super) async fn file(bytes: u64) -> io::Result<(HostMemory, RingHandle)> {
        let file = tempfile::Builder::new().prefix("predis-ring-").rand_bytes(16).tempfile_in("/dev/shm")?;
        // The memory is allocated now, because later a full file system would kill the consumer with SIGBUS.
        for (offset, bytes) in steps(bytes as usize, STEP_BYTES as usize) {
            fallocate(&file, FallocateFlags::empty(), offset as u64, bytes as u64)?;
            tokio::task::yield_now().await;
        }
        let mut path = file.path().as_os_str().as_bytes().to_vec();
        path.resize(size_of::<Handle>(), 0);
        Ok((HostMemory::File(file), RingHandle { bytes: path.into(), descriptor: None }))
    }

    /// Copies a part of the ring into a new allocation.
    pub(super) async fn read(&self, slice: RingSlice) -> io::Result<Bytes> {
        let mut content = vec![0; slice.bytes];
        for (offset, bytes) in steps(slice.bytes, YIELD_AFTER_BYTES) {
            let (from, to) = (slice.offset + offset as u64, &mut content[offset..][..bytes]);
            match self {
                HostMemory::Mapped(mapping) => mapping.read(from, to),
                HostMemory::File(file) => file.as_file().read_exact_at(to, from)?,
            }
            if bytes == YIELD_AFTER_BYTES {
                tokio::task::yield_now().await;
            }
        }
        Ok(content.into())
    }

    /// Writes `value` to a part of the ring, truncated or padded with zeros to fit.
    pub(super) async fn write(&self, slice: RingSlice, value: &[u8]) -> io::Result<()> {
        for (offset, bytes) in steps(slice.bytes, YIELD_AFTER_BYTES) {
            let to = RingSlice { offset: slice.offset + offset as u64, bytes, ..slice };
            let part = &value[offset.min(value.len())..(offset + bytes).min(value.len())];
            match self {
                HostMemory::Mapped(mapping) => mapping.write(to, part),
                HostMemory::File(file) => {
                    file.as_file().write_all_at(part, to.offset)?;
                    file.as_file()
                        .write_all_at(&vec![0; bytes - part.len()], to.offset + part.len() as u64)?;
                }
            }
            if bytes == YIELD_AFTER_BYTES {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}

/// A mapped memfd. The consumer may write to it at any time, so no reference to its bytes is ever created.
pub(super) struct Mapping(pub(super) Arc<MmapRaw>);

#[expect(unsafe_code, reason = "accesses memory that is shared with another process")]
impl Mapping {
    /// Returns the address of `bytes` at `offset`. Panics if they are not within the mapping.
    #[inline]
    fn address(&self, offset: u64, bytes: usize) -> *mut u8 {
        assert!(offset.saturating_add(bytes as u64) <= self.0.len() as u64, "a slice is within its ring");
        self.0.as_mut_ptr().wrapping_add(offset as usize)
    }

    fn read(&self, offset: u64, to: &mut [u8]) {
        // SAFETY: The range is mapped, and its file cannot shrink. If the consumer writes meanwhile, it gets mixed bytes.
        unsafe { self.address(offset, to.len()).copy_to_nonoverlapping(to.as_mut_ptr(), to.len()) }
    }

    /// Writes `value` to `slice`, truncated or padded with zeros to fit.
    #[inline]
    pub(super) fn write(&self, slice: RingSlice, value: &[u8]) {
        let (to, bytes) = (self.address(slice.offset, slice.bytes), value.len().min(slice.bytes));
        // SAFETY: The slice is mapped, its file cannot shrink, and `value` is not in the mapping.
        unsafe {
            to.copy_from_nonoverlapping(value.as_ptr(), bytes);
            if bytes < slice.bytes {
                to.add(bytes).write_bytes(0, slice.bytes - bytes);
            }
        }
    }

    #[inline]
    pub(super) fn prefetch(&self, slice: RingSlice) {
        let start = self.0.as_ptr().addr() + slice.offset as usize;
        predis_shard::prefetch_range(start, slice.bytes.min(predis_shard::MAX_PREFETCHED_BYTES));
    }
}
