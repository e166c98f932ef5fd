//! The kernels under the real host code agree with their twins, with several batches in flight.
#![cfg(test)]

use bytes::Bytes;
use predis_kernels::{
    Address, Batch, Cuda, Device, IN_FLIGHT, Keys, Layout, MAX_VALUE_BYTES, MISSING, Query, Record, RingId,
    Rows, Slots, Twin, lengths,
};
use predis_types::{Rng, SplitMix64};
use std::{collections::BTreeMap, ops::Range, process::Command};

const RING: RingId = RingId(1);
const RING_BYTES: u64 = 2 << 20;
const KEYS: u64 = 400;

fn cuda(layout: Layout) -> Cuda {
    predis_emulator::install();
    Cuda::open(0, |_| layout).unwrap()
}

fn run(device: &mut dyn Device, batches: &[Batch]) -> Vec<Bytes> {
    let (mut outputs, mut next) = (Vec::new(), 0);
    while outputs.len() < batches.len() {
        while next < batches.len().min(outputs.len() + IN_FLIGHT) {
            device.submit(&batches[next]).unwrap();
            next += 1;
        }
        outputs.extend(device.poll().unwrap().map(|done| done.output));
    }
    outputs
}

/// Two tenants have the same keys.
fn key(number: u64) -> Vec<u8> {
    format!("{:0>1$}", number / 2, (number / 2 % 40) as usize).into_bytes()
}

/// Makes batches as a node does.
struct Host {
    rng: SplitMix64,
    slots: Slots,
    stored: BTreeMap<u64, (Address, usize)>,
}

impl Host {
    fn value(&mut self) -> Vec<u8> {
        let most = 1 << self.rng.below(13);
        let bytes = if self.rng.below(500) == 0 { MAX_VALUE_BYTES } else { self.rng.below(most) as usize };
        std::iter::repeat_with(|| self.rng.next_u64().to_le_bytes()).flatten().take(bytes).collect()
    }

    fn batch(&mut self) -> (Batch, Vec<Range<usize>>) {
        let (mut batch, mut reads) = (Batch::default(), Vec::new());
        for (number, (address, bytes)) in self.stored.iter_mut().filter(|_| self.rng.below(100) == 0) {
            let bytes = Record::size_bytes(key(*number).len(), *bytes);
            let to = self.slots.take(bytes).unwrap();
            batch.relocate(std::mem::replace(address, to), to, bytes);
        }
        for _ in 0..1 << self.rng.below(9) {
            let number = self.rng.below(KEYS);
            match (self.rng.below(5), self.stored.get(&number).copied()) {
                (0, Some((address, _))) => batch.expire(address, self.rng.below(10)),
                (1, Some(_)) => batch.remove(self.stored.remove(&number).unwrap().0),
                (2 | 3, Some((address, bytes))) => reads.push(batch.get(address, key(number).len(), bytes)),
                _ => {
                    let (key, value, tenant) = (&key(number), &self.value(), number as u32 % 2);
                    let address = self.slots.take(Record::size_bytes(key.len(), value.len())).unwrap();
                    batch.put(
                        address,
                        &Record { tenant, partition: 1, space: 1 + tenant, expire_at_ms: 7, key, value },
                    );
                    self.stored.insert(number, (address, value.len())).inspect(|(old, _)| batch.remove(*old));
                }
            }
        }
        let keys: Vec<Vec<u8>> = (0..1 << self.rng.below(12)).map(|_| key(self.rng.below(KEYS))).collect();
        let (tenant, align) = (self.rng.below(2) as u32, 1 << self.rng.below(5));
        let rows = Rows {
            ring: RING,
            offset: self.rng.below(60_000) * align,
            row_bytes: (self.rng.below(30) * align) as u32,
        };
        let query =
            Query { keys: Keys::of(&keys), tenant, spaces: vec![0, 1 + tenant], now_ms: self.rng.below(9) };
        batch.fill(rows, keys.len(), &self.value());
        reads.push(batch.look_up(query, Some(rows).filter(|_| self.rng.below(4) > 0)));
        batch.freed().for_each(|address| self.slots.free(address));
        (batch, reads)
    }
}

#[test]
fn kernels_agree_with_their_twins() {
    for seed in 0..4 {
        let layout = Layout { buckets: 28, ..Layout::within(256 << 20, seed) };
        let (mut cuda, mut twin) = (cuda(layout), Twin::new(layout));
        let mut host = Host {
            rng: SplitMix64::new(seed.into()),
            slots: Slots::new(layout.arena_bytes),
            stored: BTreeMap::new(),
        };
        cuda.open_ring(RING, RING_BYTES).and(twin.open_ring(RING, RING_BYTES)).unwrap();
        for round in 0..10 {
            let (batches, reads): (Vec<_>, Vec<_>) = (0..12).map(|_| host.batch()).unzip();
            for ((got, wanted), reads) in
                run(&mut cuda, &batches).iter().zip(run(&mut twin, &batches)).zip(reads)
            {
                assert!(
                    reads.into_iter().all(|read| got[read.clone()] == wanted[read]),
                    "seed {seed}, round {round}"
                );
            }
            assert!(
                cuda.read_ring(RING).unwrap().as_deref() == twin.read_ring(RING),
                "seed {seed}, round {round}"
            );
        }
    }
}

#[test]
fn a_batch_that_is_published_before_the_one_it_follows_is_caught() {
    let agrees = |emulator: &str| {
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.arg("kernels_agree").env("CUDA_EMULATOR", emulator).env_remove("PREDIS_TEST_GPU");
        test.output().unwrap().status.success()
    };
    assert!(agrees("seed=5") && !agrees("seed=5,unordered"));
}

#[test]
fn what_finds_no_room_in_the_table_is_counted_and_can_be_read() {
    let (mut cuda, mut batch) = (cuda(Layout { buckets: 1, ..Layout::within(1 << 20, 0) }), Batch::default());
    let keys: Vec<[u8; 1]> = (1..=30).map(|number| [number]).collect();
    let put = |key: &[u8; 1]| {
        batch.put(
            Address(key[0].into()),
            &Record { tenant: 0, partition: 0, space: 1, expire_at_ms: 0, key, value: key },
        );
        batch.get(Address(key[0].into()), 1, 1)
    };
    let gets: Vec<Range<usize>> = keys.iter().map(put).collect();
    let unlisted = batch.count_unlisted();
    let found = batch.look_up(Query { keys: Keys::of(&keys), tenant: 0, spaces: vec![1], now_ms: 0 }, None);
    let output = run(&mut cuda, &[batch]).remove(0);
    assert_eq!(output[unlisted], 6u32.to_le_bytes());
    assert_eq!(lengths(&output[found]).filter(|length| *length == MISSING).count(), 6);
    assert!(gets.into_iter().zip(keys).all(|(get, key)| output[get] == key));
}

#[test]
fn a_batch_that_would_leave_its_memory_is_refused() {
    let mut cuda = cuda(Layout::within(1 << 20, 0));
    cuda.open_ring(RING, RING_BYTES).unwrap();
    let mut cause = |add: fn(&mut Batch)| {
        let mut batch = Batch::default();
        add(&mut batch);
        cuda.submit(&batch).unwrap_err().cause
    };
    assert_eq!(cause(|batch| batch.remove(Address(1 << 14))), "it reaches beyond the arena");
    assert_eq!(
        cause(|batch| batch.fill(Rows { ring: RING, offset: RING_BYTES, row_bytes: 1 }, 0, b"")),
        "it reaches beyond its ring"
    );
    assert_eq!(
        cause(|batch| (0..200).for_each(|_| _ = batch.get(Address(1), 0, 100_000))),
        "it reaches beyond staging"
    );
}
