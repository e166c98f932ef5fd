//! [`RowWriter`] brings strings from either tier into the rows of a ring in either kind of memory.

use super::host::{HostMemory, Mapping, YIELD_AFTER_BYTES};
use super::{Memory, Ring, RingError};
use crate::backlog::{Job, Lane, is_full};
use crate::queue::DeviceQueue;
use crate::ticket::Ticket;
use bytes::Bytes;
use predis_kernels::{Batch, RingSlice, Rows};
use predis_shard::{Resident, StoredString};

/// Rows up to this size are copied at once. Longer ones are copied later, when no partition is locked.
const MAX_IMMEDIATE_BYTES: usize = 16 << 10;

/// Writes rows of a ring. [`RowWriter::write`] never waits, so it may be called under a partition's lock. The rows are
/// complete after [`RowWriter::flush`], which must also come between two writes to the same row.
pub struct RowWriter<'r> {
    ring: &'r Ring,
    rows: Rows,
    /// The row of each key, unless that is the key's index.
    selection: Option<&'r [usize]>,
    /// The ring's memory, if rows are written to it at once.
    mapping: Option<&'r Mapping>,
    /// Short strings on their way from the host to a ring on the device.
    uploads: Box<Batch>,
    /// The device's writes to the ring that have been queued.
    queued: Ticket,
    /// The strings that are being read from a device that cannot access the ring.
    downloads: Vec<(RingSlice, &'r DeviceQueue, Ticket)>,
    /// The strings in host memory that have yet to be written.
    deferred: Vec<(RingSlice, Bytes)>,
}

impl<'r> RowWriter<'r> {
    /// Creates a writer for `rows`, which must be within the ring. With a `selection`, the key at index `i` goes to row
    /// `selection[i]`, and otherwise to row `i`.
    pub fn new(ring: &'r Ring, rows: Rows, selection: Option<&'r [usize]>) -> RowWriter<'r> {
        let mapping = match &ring.memory {
            Memory::Host(HostMemory::Mapped(mapping)) if rows.row_bytes as usize <= MAX_IMMEDIATE_BYTES => {
                Some(mapping)
            }
            _ => None,
        };
        RowWriter {
            ring,
            rows,
            selection,
            mapping,
            uploads: Box::default(),
            queued: Ticket::default(),
            downloads: Vec::new(),
            deferred: Vec::new(),
        }
    }

    /// Returns the size of a row.
    pub fn row_bytes(&self) -> usize {
        self.rows.row_bytes as usize
    }

    /// Returns the rows if the device's own search can write them: they are consecutive, on the device, and no longer than
    /// a record.
    pub fn searchable_rows(&self) -> Option<Rows> {
        let is_searchable = self.selection.is_none() && self.ring.is_searchable(self.rows);
        is_searchable.then_some(self.rows)
    }

    /// Prefetches the row of the key at `index`, because the processor reads a cache line before it writes to it.
    #[inline]
    pub fn prefetch(&self, index: usize) {
        if let Some(mapping) = self.mapping {
            mapping.prefetch(self.row(index));
        }
    }

    /// Writes the row of the key at `index`. A missing string gives a row of zeros. `device` is the node's device, if it has
    /// one.
    #[inline]
    pub fn write(&mut self, index: usize, string: Option<StoredString<'_>>, device: Option<&'r DeviceQueue>) {
        let row = self.row(index);
        match (self.mapping, string.unwrap_or(StoredString::Inline(&[]))) {
            (Some(mapping), StoredString::Inline(value)) => mapping.write(row, value),
            (_, StoredString::Inline(value)) => self.write_from_host(row, value, None),
            (_, StoredString::Shared(value)) => self.write_from_host(row, &value, Some(&value)),
            (_, StoredString::Device(resident)) => self.write_from_device(
                row,
                resident,
                device.expect("only a node with a device has strings there"),
            ),
        }
    }

    /// Waits until all rows have been written.
    ///
    /// # Errors
    /// See [`RingError`].
    pub async fn flush(&mut self) -> Result<(), RingError> {
        let mut deferred = std::mem::take(&mut self.deferred);
        match &self.ring.memory {
            Memory::Device(device) => {
                self.queue_uploads(device);
                self.queued
                    .append(deferred.into_iter().map(|(row, value)| device.write_ring(row, value)).collect());
            }
            Memory::Host(memory) => {
                for (row, device, ticket) in std::mem::take(&mut self.downloads) {
                    let value = device.redeem(ticket).await?;
                    if row.bytes > MAX_IMMEDIATE_BYTES {
                        // Written at once, so that only one long string is held in host memory.
                        memory.write(row, &value).await?;
                    } else {
                        deferred.push((row, value));
                    }
                }
                deferred.sort_unstable_by_key(|(row, _)| row.offset);
                self.write_to_host(memory, &deferred).await?;
            }
        }
        if let Some(device) = self.ring.copying_device() {
            device.redeem(std::mem::take(&mut self.queued)).await?;
        }
        Ok(())
    }

    #[inline]
    fn row(&self, index: usize) -> RingSlice {
        self.rows.row(self.selection.map_or(index, |selection| selection[index]))
    }

    /// `shared` holds the same bytes as `value`, if they can be kept without copying them.
    fn write_from_host(&mut self, row: RingSlice, value: &[u8], shared: Option<&Bytes>) {
        let value = &value[..value.len().min(row.bytes)];
        match (self.mapping, self.ring.device()) {
            (Some(mapping), _) => mapping.write(row, value),
            (_, Some(device)) if row.bytes <= MAX_IMMEDIATE_BYTES => {
                self.uploads.fill(row, value);
                if is_full(&self.uploads) {
                    self.queue_uploads(device);
                }
            }
            _ => {
                // A short row is copied, because a slice would keep a whole long string in memory.
                let shared = shared.filter(|_| row.bytes > MAX_IMMEDIATE_BYTES);
                let value =
                    shared.map_or_else(|| Bytes::copy_from_slice(value), |shared| shared.slice_ref(value));
                self.deferred.push((row, value));
            }
        }
    }

    fn write_from_device(&mut self, row: RingSlice, resident: Resident, device: &'r DeviceQueue) {
        if self.ring.copying_device().is_some() {
            self.queued.append(device.copy_to_ring(resident, row));
        } else {
            self.downloads.push((row, device, device.fetch_start(resident, row.bytes)));
        }
    }

    fn queue_uploads(&mut self, device: &DeviceQueue) {
        if self.uploads.operations() > 0 {
            self.queued.append(device.push(Lane::Main, Job::Batch(std::mem::take(&mut self.uploads)), 0..0));
        }
    }

    /// Writes rows, which are in ascending order, to host memory.
    async fn write_to_host(&self, memory: &HostMemory, rows: &[(RingSlice, Bytes)]) -> Result<(), RingError> {
        let row_bytes = self.row_bytes();
        for some in rows.chunks(YIELD_AFTER_BYTES.div_ceil(row_bytes.max(64))) {
            // Neighboring short rows are joined, because each write to a file is a system call.
            let is_joined = |(first, _): &(RingSlice, _), (second, _): &(RingSlice, _)| {
                row_bytes <= MAX_IMMEDIATE_BYTES && first.offset + row_bytes as u64 == second.offset
            };
            for run in some.chunk_by(is_joined) {
                let (first, value) = &run[0];
                if run.len() == 1 {
                    memory.write(*first, value).await?;
                    continue;
                }
                let mut joined = vec![0; run.len() * row_bytes];
                for ((_, value), row) in run.iter().zip(joined.chunks_mut(row_bytes)) {
                    row[..value.len()].copy_from_slice(value);
                }
                memory.write(RingSlice { bytes: joined.len(), ..*first }, &joined).await?;
            }
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}
