//! One batch on its way: a stream, and staging for both directions.
//!
//! ```text
//!   pinned --upload--> | after the kernels of the batch before: its kernels | --download--> pinned
//! ```
//! So copies overlap with other batches' kernels, and kernels never with each other.

use super::driver::{Called, Event, Memory, Pinned, Stream};
use super::launch::{Kernels, Launch, List, StagedIdQuery, StagedQuery, StagedScope, Table};
use super::ring::RingMemory;
use crate::batch::{Area, Batch, Size, Span};
use crate::device::{Done, RingId};
use crate::location::Rows;
use crate::record::WIDE_BYTES;
use crate::search::{IdBatch, IdQuery, Query, Scope, Search};
use bytes::Bytes;
use std::collections::BTreeMap;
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
        List::at(self.start + at as u64, items.len())
    }

    fn scope(&mut self, Scope { tenant, spaces, now_ms }: &Scope) -> StagedScope {
        let spaces = self.list(spaces);
        StagedScope { spaces: spaces.start, now_ms: *now_ms, partitions: spaces.count, tenant: *tenant }
    }

    fn search(&mut self, search: &Search, areas: &Areas<'_>) -> StagedSearch {
        match *search {
            Search::Keys { query: Query { ref keys, ref scope }, rows, lengths } => {
                let query = StagedQuery {
                    keys: self.list(&keys.padded).start,
                    key_bytes: self.list(&keys.lengths).start,
                    scope: self.scope(scope),
                    stride_words: (keys.stride / size_of::<u64>()) as u32,
                    count: keys.count() as u32,
                };
                StagedSearch::Keys { query, rows, lengths }
            }
            Search::Ids(IdQuery { ref prefix, batch, ref scope }) => {
                let mut padded = prefix.to_vec();
                padded.resize((prefix.len() + 1).next_multiple_of(size_of::<u64>()), 0);
                let query = StagedIdQuery {
                    ids: areas.ring(batch.ring) + batch.ids_offset,
                    prefix: self.list(&padded).start,
                    scope: self.scope(scope),
                    prefix_bytes: prefix.len() as u32,
                    count: batch.count as u32,
                };
                StagedSearch::Ids { query, batch }
            }
            Search::Misses { batch, capacity, ids, items } => {
                StagedSearch::Misses { batch, capacity, ids, items }
            }
        }
    }

    fn copies<'b>(
        &mut self,
        copies: impl Iterator<Item = ((Area, Area), &'b [Span])>,
        areas: &Areas<'_>,
    ) -> Vec<StagedCopies> {
        let stage = |((target, source), spans): (_, &[Span])| StagedCopies {
            spans: self.list(spans),
            source: areas.start(source),
            target: areas.start(target),
            bytes: spans.iter().map(|span| span.padded_bytes as usize).sum(),
        };
        copies.map(stage).collect()
    }
}

/// The device addresses of the areas that a batch uses.
struct Areas<'a> {
    arena: u64,
    staged: u64,
    attached: u64,
    output: u64,
    rings: &'a BTreeMap<RingId, RingMemory>,
}

impl Areas<'_> {
    fn start(&self, area: Area) -> u64 {
        match area {
            Area::Arena => self.arena,
            Area::Staged => self.staged,
            Area::Attached => self.attached,
            Area::Output => self.output,
            Area::Ring(ring) => self.ring(ring),
        }
    }

    fn ring(&self, ring: RingId) -> u64 {
        self.rings[&ring].start()
    }

    fn first_row(&self, rows: Rows) -> u64 {
        self.ring(rows.ring) + rows.offset
    }
}

/// The spans of one launch of `get`.
struct StagedCopies {
    spans: List<Span>,
    source: u64,
    target: u64,
    bytes: usize,
}

/// A [`Search`] whose lists are in staging.
enum StagedSearch {
    Keys { query: StagedQuery, rows: Option<Rows>, lengths: usize },
    Ids { query: StagedIdQuery, batch: IdBatch },
    Misses { batch: IdBatch, capacity: usize, ids: usize, items: usize },
}

impl StagedSearch {
    fn launch(&self, launch: &Launch<'_>, areas: &Areas<'_>) -> Called {
        let output = |offset: &usize| areas.output + *offset as u64;
        let mask = |batch: &IdBatch| areas.ring(batch.ring) + batch.mask_offset;
        match self {
            StagedSearch::Keys { query, rows: None, lengths } => launch.contains(query, output(lengths)),
            StagedSearch::Keys { query, rows: Some(rows), lengths } => {
                launch.lookup(query, output(lengths), areas.first_row(*rows), rows.row_bytes)
            }
            StagedSearch::Ids { query, batch } => match batch.rows {
                None => launch.contains_ids(query, mask(batch)),
                Some(rows) => launch.lookup_ids(query, mask(batch), areas.first_row(rows), rows.row_bytes),
            },
            StagedSearch::Misses { batch, capacity, ids, items } => {
                let all_ids = List::at(areas.ring(batch.ring) + batch.ids_offset, batch.count);
                let missing_ids = List::at(output(ids), *capacity);
                launch.collect_misses(&all_ids, mask(batch), batch.mark(false), &missing_ids, output(items))
            }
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

    /// Sends a batch off, behind another that is unfinished.
    ///
    /// # Safety
    /// The batch is checked against this staging, the table and the rings, which outlive it; the last one has landed.
    pub(super) unsafe fn start(
        &mut self,
        batch: &Batch,
        (kernels, table, rings): (&Kernels, Table, &BTreeMap<RingId, RingMemory>),
        behind: Option<&Flight>,
    ) -> Called {
        self.size = batch.size();
        // A search reads its prefix and its partition table once for each key, which would cross the bus each time.
        let has_tables = matches!(batch.search, Some(Search::Keys { .. } | Search::Ids(_)));
        let start = if has_tables { self.input.device.start } else { self.input.start(batch.input_bytes()) };
        let output = self.output.start(batch.output_bytes());
        // SAFETY: the last batch has landed.
        let mut input = Packer { bytes: unsafe { self.input.host.bytes() }, used: 0, start };
        let expiries: Vec<[u64; 2]> = batch.expiries.iter().map(|(at, ms)| [at.0.into(), *ms]).collect();
        let (moves, puts, staged) =
            (input.list(&batch.moves), input.list(&batch.puts), input.list(&batch.staged));
        let (expiries, removes) = (input.list(&expiries), input.list(&batch.removes));
        let attached = input.list(&batch.attached).start;
        let areas = Areas { arena: table.arena, staged: staged.start, attached, output, rings };
        let copies_into_arena = input.copies(batch.copies_into_arena(), &areas);
        let other_copies = input.copies(batch.other_copies(), &areas);
        let search = batch.search.as_ref().map(|search| input.search(search, &areas));
        let used = input.used;
        if start == self.input.device.start {
            // SAFETY: so much was just written there, and both sides have one size.
            unsafe { self.stream.upload(&self.input.host, &self.input.device, used) }?;
        }
        behind.map_or(Ok(()), |other| self.stream.wait_for(&other.ran))?;
        self.begun.as_ref().map_or(Ok(()), |begun| self.stream.record(begun))?;
        // SAFETY: the caller's promise.
        let launch = unsafe { kernels.on(&self.stream, table) };
        let copy =
            |copies: &StagedCopies| launch.get(&copies.spans, copies.source, copies.target, copies.bytes);
        launch.relocate(&moves, batch.moved_bytes)?;
        launch.put(&puts, &staged)?;
        copies_into_arena.iter().try_for_each(copy)?;
        launch.expire(&expiries)?;
        launch.remove(&removes)?;
        search.map_or(Ok(()), |search| search.launch(&launch, &areas))?;
        other_copies.iter().try_for_each(copy)?;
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
