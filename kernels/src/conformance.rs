//! Runs seeded random batches on a device and on the CPU reference implementation, and compares the results.
//!
//! Tests run it on the emulator, and `predis doctor --gpu` on a real GPU.

use crate::{
    Address, Batch, Device, Error, IN_FLIGHT, IdBatch, IdQuery, Keys, Layout, Location, MAX_VALUE_BYTES,
    Query, Record, RingId, RingSlice, Rows, Scope, Slots, Tally, Twin, misses,
};
use bytes::Bytes;
use predis_types::{Rng, SplitMix64};
use std::{collections::BTreeMap, ops::Range};
use zerocopy::IntoBytes;

const KEYS: u64 = 400;
const ROUNDS: usize = 10;
const STEPS_PER_ROUND: usize = 12;

const RING: RingId = RingId(u64::MAX);
/// Searches write their rows to the start of the ring. These other regions follow.
const IDS_OFFSET: u64 = 2 << 20;
const MASK_OFFSET: u64 = IDS_OFFSET + (64 << 10);
const VALUES_OFFSET: u64 = MASK_OFFSET + (64 << 10);
const VALUES_BYTES: u64 = 64 << 10;
const RING_BYTES: u64 = VALUES_OFFSET + VALUES_BYTES;

/// The reason that a device failed the comparison.
#[derive(Debug, thiserror::Error)]
pub enum Disagreement {
    /// The device reported an error.
    #[error(transparent)]
    Failed(#[from] Error),
    /// The device produced a wrong result.
    #[error("{what} differs from the CPU reference in round {round}")]
    Differs {
        /// The kind of result.
        what: &'static str,
        /// The round of batches in which it occurred.
        round: usize,
    },
}

/// A part of a batch's output, by how it is compared.
enum Output {
    /// It is the same on every device.
    Exact(&'static str, Range<usize>),
    /// A tally. Which wrong size it names depends on the order of the threads.
    Tally(Range<usize>),
    /// A list of misses with this capacity. Their order depends on the order of the threads.
    Misses(Range<usize>, usize),
}

impl Output {
    /// Returns the name of the result if the two outputs disagree about it.
    fn difference(&self, outputs: [&Bytes; 2]) -> Option<&'static str> {
        let (what, is_same) = match self {
            Output::Exact(what, range) => (*what, outputs[0][range.clone()] == outputs[1][range.clone()]),
            Output::Tally(range) => {
                let tallies = outputs.map(|output| Tally::read(&output[range.clone()]));
                let [first, second] = tallies.map(|tally| (tally.missing, tally.wrong_size.is_some()));
                ("the tally of a lookup by id", first == second)
            }
            Output::Misses(range, capacity) => {
                let lists = outputs.map(|output| misses(&output[range.clone()], *capacity));
                let [first, second] = lists.map(BTreeMap::from_iter);
                ("a list of missing ids", first == second)
            }
        };
        (!is_same).then_some(what)
    }
}

/// Keys 2n and 2n + 1 belong to different tenants and are equal: a prefix of varying length, and the id n - 100.
fn prefix_and_id(number: u64) -> (String, i64) {
    ("p".repeat((number / 2 % 5 * 9) as usize), (number / 2) as i64 - 100)
}

fn key(number: u64) -> Vec<u8> {
    let (prefix, id) = prefix_and_id(number);
    format!("{prefix}{id}").into_bytes()
}

/// Builds batches as a node does.
struct Workload {
    rng: SplitMix64,
    slots: Slots,
    /// The address and value length of each stored key.
    stored: BTreeMap<u64, (Address, usize)>,
    batches: Vec<(Batch, Vec<Output>)>,
}

impl Workload {
    fn bytes(&mut self, count: usize) -> Vec<u8> {
        std::iter::repeat_with(|| self.rng.next_u64().to_le_bytes()).flatten().take(count).collect()
    }

    fn value(&mut self) -> Vec<u8> {
        let most = 1 << self.rng.below(13);
        let bytes = if self.rng.below(500) == 0 { MAX_VALUE_BYTES } else { self.rng.below(most) as usize };
        self.bytes(bytes)
    }

    fn take_slot(&mut self, record_bytes: usize) -> Address {
        self.slots.take(record_bytes).expect("the arena is much larger than the workload")
    }

    fn scope(&mut self) -> Scope {
        let tenant = self.rng.below(2) as u32;
        Scope { tenant, spaces: vec![0, 1 + tenant], now_ms: self.rng.below(9) }
    }

    /// Returns rows of any alignment, or sometimes none.
    fn rows(&mut self) -> Option<Rows> {
        let align = 1 << self.rng.below(5);
        let offset = self.rng.below(60_000) * align;
        let row_bytes = (self.rng.below(30) * align) as u32;
        (self.rng.below(4) > 0).then_some(Rows { ring: RING, offset, row_bytes })
    }

    /// Stores a key, with a value from the host or from the ring.
    fn put(&mut self, batch: &mut Batch, number: u64) {
        let (key, value, tenant) = (&key(number), &self.value()[..], number as u32 % 2);
        let record = Record { tenant, partition: 1, space: 1 + tenant, expire_at_ms: 7, key, value };
        let address = self.take_slot(Record::size_bytes(key.len(), value.len()));
        match VALUES_BYTES.checked_sub(value.len() as u64).filter(|_| self.rng.below(3) == 0) {
            Some(slack) => {
                let offset = VALUES_OFFSET + self.rng.below(slack + 1);
                batch.put_from_ring(
                    address,
                    &record.with_value(RingSlice { ring: RING, offset, bytes: value.len() }),
                );
            }
            None => batch.put(address, &record),
        }
        if let Some((old, _)) = self.stored.insert(number, (address, value.len())) {
            batch.remove(old);
        }
    }

    /// Adds a batch of changes and reads that ends with a search by key.
    fn add_mixed_batch(&mut self) {
        let (mut batch, mut outputs) = (Batch::default(), Vec::new());
        for (number, (address, bytes)) in self.stored.clone() {
            if self.rng.below(100) == 0 {
                let record_bytes = Record::size_bytes(key(number).len(), bytes);
                let to = self.take_slot(record_bytes);
                batch.relocate(address, to, record_bytes);
                self.stored.insert(number, (to, bytes));
            }
        }
        for _ in 0..1 << self.rng.below(9) {
            let number = self.rng.below(KEYS);
            match (self.rng.below(5), self.stored.get(&number).copied()) {
                (0, Some((address, _))) => batch.expire(address, self.rng.below(10)),
                (1, Some((address, _))) => {
                    self.stored.remove(&number);
                    batch.remove(address);
                }
                (2 | 3, Some((address, bytes))) => {
                    outputs
                        .push(Output::Exact("a value", batch.read(address.value(key(number).len()), bytes)));
                }
                _ => self.put(&mut batch, number),
            }
        }
        let keys: Vec<Vec<u8>> = (0..1 << self.rng.below(12)).map(|_| key(self.rng.below(KEYS))).collect();
        let rows = self.rows();
        if let Some(rows) = rows {
            batch.fill(rows.row(keys.len()), &self.value());
        }
        let lengths = batch.look_up(Query { keys: Keys::of(&keys), scope: self.scope() }, rows);
        outputs.push(Output::Exact("the length of a value", lengths));
        batch.freed().for_each(|address| self.slots.free(address));
        self.batches.push((batch, outputs));
    }

    /// Adds the batches of a search by id: one writes the ids, one searches, and one lists the misses.
    fn add_id_batches(&mut self) {
        let count = 1 << self.rng.below(12);
        let mut id = || {
            if self.rng.below(10) == 0 {
                self.rng.next_u64() as i64
            } else {
                prefix_and_id(self.rng.below(KEYS)).1
            }
        };
        let ids: Vec<i64> = (0..count).map(|_| id()).collect();
        let batch = IdBatch {
            ring: RING,
            count,
            ids_offset: IDS_OFFSET,
            mask_offset: MASK_OFFSET,
            rows: self.rows(),
        };
        let [mut write, mut search, mut collect] = std::array::from_fn(|_| Batch::default());
        write.write(batch.ids(0..count).start(), Bytes::copy_from_slice(ids.as_bytes()));
        let prefix = prefix_and_id(self.rng.below(KEYS)).0.into();
        let tally = search.look_up_ids(IdQuery { prefix, batch, scope: self.scope() });
        let mask = search.read(batch.mask(0..count).start(), count);
        let misses = collect.collect_misses(batch, count);
        self.batches.extend([
            (write, Vec::new()),
            (search, vec![Output::Tally(tally), Output::Exact("the mask of a lookup by id", mask)]),
            (collect, vec![Output::Misses(misses, count)]),
        ]);
    }

    /// Returns the batches of one round. The first fills the ring's values, and the last reads the whole ring.
    fn round(&mut self) -> Vec<(Batch, Vec<Output>)> {
        let mut first = Batch::default();
        first.write(Location::Ring(RING, VALUES_OFFSET), self.bytes(VALUES_BYTES as usize).into());
        self.batches.push((first, Vec::new()));
        for step in 0..STEPS_PER_ROUND {
            self.add_mixed_batch();
            if step % 4 == 0 {
                self.add_id_batches();
            }
        }
        let mut last = Batch::default();
        let ring = last.read(Location::Ring(RING, 0), RING_BYTES as usize);
        self.batches.push((last, vec![Output::Exact("a row", ring)]));
        std::mem::take(&mut self.batches)
    }
}

/// Runs batches with as many in flight as the device takes, and returns their outputs.
fn run(device: &mut dyn Device, batches: &[Batch]) -> Result<Vec<Bytes>, Error> {
    let mut outputs = Vec::new();
    let mut submitted = 0;
    while outputs.len() < batches.len() {
        while submitted < batches.len().min(outputs.len() + IN_FLIGHT) {
            device.submit(&batches[submitted])?;
            submitted += 1;
        }
        outputs.extend(device.poll()?.map(|done| done.output));
    }
    Ok(outputs)
}

/// Compares every kernel of an empty, idle device with the CPU reference, and returns the number of operations that were
/// compared. The device needs an arena of at least 200 MiB, and is empty again afterwards. With a table of few buckets, the
/// comparison also covers collisions.
///
/// # Errors
/// See [`Disagreement`].
pub fn compare_with_reference(device: &mut dyn Device, seed: u64) -> Result<usize, Disagreement> {
    let layout: Layout = device.about().layout;
    let mut reference = Twin::new(layout);
    device.open_ring(RING, RING_BYTES)?;
    reference.open_ring(RING, RING_BYTES)?;
    let mut workload = Workload {
        rng: SplitMix64::new(seed),
        slots: Slots::new(layout.arena_bytes),
        stored: BTreeMap::new(),
        batches: Vec::new(),
    };
    let mut operations = 0;
    for round in 0..ROUNDS {
        let (batches, outputs): (Vec<_>, Vec<_>) = workload.round().into_iter().unzip();
        operations += batches.iter().map(Batch::operations).sum::<usize>();
        let results = run(device, &batches)?.into_iter().zip(run(&mut reference, &batches)?);
        for ((actual, expected), outputs) in results.zip(outputs) {
            if let Some(what) = outputs.iter().find_map(|output| output.difference([&actual, &expected])) {
                return Err(Disagreement::Differs { what, round });
            }
        }
    }
    let mut cleanup = Batch::default();
    workload.stored.into_values().for_each(|(address, _)| cleanup.remove(address));
    run(device, &[cleanup])?;
    device.close_ring(RING)?;
    Ok(operations)
}
