//! One batch on its way: a stream, and staging for both directions.
//!
//! ```text
//!   pinned --upload--> | after the kernels of the batch before: its kernels | --download--> pinned
//! ```
//! So copies overlap with other batches' kernels, and kernels never with each other.

use super::driver::{Called, Event, Memory, Pinned, Stream};
use super::launch::{Kernels, List, StagedQuery, Table};
use crate::batch::{Batch, Query, Size};
use crate::device::Done;
use crate::record::WIDE_BYTES;
use bytes::Bytes;
use std::marker::PhantomData;
use zerocopy::{Immutable, IntoBytes};

/// Up to so many bytes kernels use pinned memory itself, which spares a lone request two copies.
const DIRECT_BYTES: usize = 4096;

/// Staging for one direction.
struct Staging {
    host: Pinned,
    device: Memory,
}

impl Staging {
    fn new(bytes: usize) -> Called<Staging> {
        Ok(Staging { host: Pinned::new(bytes)?, device: Memory::new(bytes as u64)? })
    }

    /// Where kernels find so many bytes of it.
    fn start(&self, bytes: usize) -> u64 {
        if bytes <= DIRECT_BYTES { self.host.start() } else { self.device.start }
    }
}

/// Lays lists one behind the other.
struct Packer<'a> {
    bytes: &'a mut [u8],
    used: usize,
    start: u64,
}

impl Packer<'_> {
    fn list<T: IntoBytes + Immutable>(&mut self, items: &[T]) -> List<T> {
        let (at, bytes) = (self.used, items.as_bytes());
        self.bytes[at..][..bytes.len()].copy_from_slice(bytes);
        self.used += bytes.len().next_multiple_of(WIDE_BYTES);
        List { start: self.start + at as u64, count: items.len() as u32, of: PhantomData }
    }

    fn query(&mut self, Query { keys, tenant, spaces, now_ms }: &Query) -> StagedQuery {
        StagedQuery {
            keys: self.list(&keys.padded).start,
            key_bytes: self.list(&keys.lengths).start,
            spaces: self.list(spaces).start,
            now_ms: *now_ms,
            partitions: spaces.len() as u32,
            tenant: *tenant,
            stride_words: (keys.stride / size_of::<u64>()) as u32,
            count: keys.count() as u32,
        }
    }
}

/// Carries one batch at a time.
pub(super) struct Flight {
    pub(super) stream: Stream,
    input: Staging,
    output: Staging,
    /// Before its kernels, if they are timed; behind them; behind the download.
    begun: Option<Event>,
    ran: Event,
    landed: Event,
    pub(super) size: Size,
}

impl Flight {
    pub(super) fn new(staging_bytes: usize) -> Called<Flight> {
        Ok(Flight {
            stream: Stream::new()?,
            input: Staging::new(staging_bytes)?,
            output: Staging::new(staging_bytes)?,
            begun: None,
            ran: Event::new(false)?,
            landed: Event::new(false)?,
            size: Size::default(),
        })
    }

    pub(super) fn time(&mut self) -> Called {
        (self.begun, self.ran) = (Some(Event::new(true)?), Event::new(true)?);
        Ok(())
    }

    /// Sends a batch off, behind another that is unfinished. `ring` is where the batch's ring starts.
    ///
    /// # Safety
    /// The batch is checked against this staging, the table and the ring, which outlive it; the last one has landed.
    pub(super) unsafe fn start(
        &mut self,
        batch: &Batch,
        (kernels, table, ring): (&Kernels, Table, u64),
        behind: Option<&Flight>,
    ) -> Called {
        self.size = batch.size();
        let (start, output) =
            (self.input.start(batch.input_bytes()), self.output.start(batch.output_bytes()));
        // SAFETY: the last batch has landed.
        let mut input = Packer { bytes: unsafe { self.input.host.bytes() }, used: 0, start };
        let expiries: Vec<[u64; 2]> = batch.expiries.iter().map(|(at, ms)| [at.0.into(), *ms]).collect();
        let (moves, puts, staged) =
            (input.list(&batch.moves), input.list(&batch.puts), input.list(&batch.staged));
        let (expiries, removes) = (input.list(&expiries), input.list(&batch.removes));
        let (gets, fills) = (input.list(&batch.gets), input.list(&batch.fills));
        let lookup = batch.lookup.as_ref().map(|lookup| (lookup, input.query(&lookup.query)));
        let used = input.used;
        if start == self.input.device.start {
            // SAFETY: so much was just written there, and both sides have one size.
            unsafe { self.stream.upload(&self.input.host, &self.input.device, used) }?;
        }
        behind.map_or(Ok(()), |other| self.stream.wait_for(&other.ran))?;
        self.begun.as_ref().map_or(Ok(()), |begun| self.stream.record(begun))?;
        // SAFETY: the caller's promise.
        let launch = unsafe { kernels.on(&self.stream, table) };
        launch.relocate(&moves, batch.moved_bytes)?;
        launch.put(&puts, &staged)?;
        launch.expire(&expiries)?;
        launch.remove(&removes)?;
        launch.get(&gets, table.arena, output, batch.output_bytes())?;
        launch.get(
            &fills,
            staged.start,
            ring,
            batch.fills.iter().map(|span| span.padded_bytes as usize).sum(),
        )?;
        if let Some((lookup, query)) = lookup {
            let lengths = output + lookup.output as u64;
            match lookup.rows {
                Some(rows) => launch.lookup(&query, lengths, ring + rows.offset, rows.row_bytes)?,
                None => launch.contains(&query, lengths)?,
            }
        }
        self.stream.record(&self.ran)?;
        if output == self.output.device.start {
            // SAFETY: the batch is checked.
            unsafe { self.stream.download(&self.output.device, &self.output.host, batch.output_bytes()) }?;
        }
        self.stream.record(&self.landed)
    }

    /// What came of its batch, once that has landed.
    pub(super) fn poll(&mut self) -> Called<Option<Done>> {
        if !self.landed.is_reached()? {
            return Ok(None);
        }
        // SAFETY: nothing follows that event in the stream.
        let output = Bytes::copy_from_slice(&unsafe { self.output.host.bytes() }[..self.size.output_bytes]);
        Ok(Some(Done { output, took: self.begun.as_ref().map(|begun| self.ran.since(begun)).transpose()? }))
    }
}
