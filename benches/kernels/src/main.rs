//! The kernels as shares of the copy bandwidth, and their twins beside a hash map. Every row that is timed is checked.
//!
//! Times are the kernels' own, between two events: keys and records are on the device by then.

use anyhow::{Context, Result, ensure};
use clap::Parser;
use predis_kernels::{
    Address, Batch, Cuda, Device, Done, Keys, Layout, MISSING, Query, Record, RingId, Rows, Scope, Slots,
    Twin, lengths,
};
use predis_types::{Rng, SplitMix64, parse_size};
use serde_json::json;
use std::{collections::HashMap, hint::black_box, ops::Range, time::Instant};

const VALUES: [usize; 4] = [64, 512, 4 << 10, 64 << 10];
const RING: RingId = RingId(0);
const ROUNDS: usize = 5;

/// Check and time the kernels, and print a table.
#[derive(Parser)]
struct Arguments {
    /// How much the records take; sizes that the GPU has no room for are left out
    #[arg(long, value_delimiter = ',', value_parser = parse_size, default_value = "4gb,32gb,120gb")]
    sizes: Vec<u64>,
    /// How full the table is
    #[arg(long, value_delimiter = ',', default_value = "0.5,0.8,0.95")]
    loads: Vec<f64>,
    /// How much the records take on the host
    #[arg(long, value_parser = parse_size, default_value = "256mb")]
    host_size: u64,
    /// Measure the twins alone
    #[arg(long)]
    no_gpu: bool,
    /// One JSON object a line
    #[arg(long)]
    json: bool,
}

/// Records of one size with the keys 0, 1, 2 and so on; a value repeats its key.
struct Case {
    value_bytes: usize,
    keys: u64,
    /// Keys of one batch.
    batch: u64,
    layout: Layout,
}

fn run(device: &mut dyn Device, batch: &Batch) -> Result<(Done, f64)> {
    let begun = Instant::now();
    device.submit(batch)?;
    loop {
        if let Some(done) = device.poll()? {
            let took = done.took.unwrap_or_else(|| begun.elapsed());
            return Ok((done, took.as_secs_f64()));
        }
    }
}

fn median(mut seconds: impl FnMut() -> Result<f64>) -> Result<f64> {
    let mut all = (0..ROUNDS).map(|_| seconds()).collect::<Result<Vec<f64>>>()?;
    all.sort_by(f64::total_cmp);
    Ok(all[ROUNDS / 2])
}

impl Case {
    fn new(bytes: u64, value_bytes: usize, load: f64) -> Case {
        let slot_bytes = Slots::slot_bytes(Record::size_bytes(8, value_bytes));
        let (keys, batch_bytes) = (bytes / slot_bytes, (bytes / 8).min(512 << 20));
        let buckets = (keys as f64 / load / Layout::WAYS as f64).ceil() as u32;
        let layout = Layout {
            arena_bytes: bytes + slot_bytes,
            buckets,
            staging_bytes: batch_bytes as usize + (1 << 20),
            seed: 1,
        };
        Case { value_bytes, keys, batch: batch_bytes / slot_bytes, layout }
    }

    fn address(&self, key: u64) -> Address {
        Address(
            (1 + key * Slots::slot_bytes(Record::size_bytes(8, self.value_bytes)) / Slots::slot_bytes(1))
                as u32,
        )
    }

    fn puts(&self, keys: Range<u64>) -> Batch {
        let (mut batch, mut value) = (Batch::default(), vec![[0; 8]; self.value_bytes / 8]);
        for number in keys {
            value.fill(number.to_le_bytes());
            let record = Record {
                tenant: 0,
                partition: 0,
                space: 1,
                expire_at_ms: u64::MAX,
                key: &value[0],
                value: value.as_flattened(),
            };
            batch.put(self.address(number), &record);
        }
        batch
    }

    fn draw(&self, rng: &mut SplitMix64, count: u64) -> Vec<[u8; 8]> {
        (0..count).map(|_| rng.below(self.keys).to_le_bytes()).collect()
    }

    /// Keys a second of contains, lookup, put and mixed (a tenth puts); and the share of keys that the table lacks.
    fn measure<D: Device>(
        &self,
        device: &mut D,
        ring: impl Fn(&mut D) -> Result<Vec<u8>>,
    ) -> Result<([f64; 4], f64)> {
        device.open_ring(RING, self.batch * self.value_bytes as u64)?;
        for first in (0..self.keys).step_by(self.batch as usize) {
            run(device, &self.puts(first..self.keys.min(first + self.batch)))?;
        }
        let (mut rng, mut lacking) = (SplitMix64::new(1), 0.0);
        let rows = Some(Rows { ring: RING, offset: 0, row_bytes: self.value_bytes as u32 });
        let mut rate = |puts: u64, reads: u64, rows: Option<Rows>| -> Result<f64> {
            let seconds = median(|| {
                let mut removes = Batch::default();
                (0..puts).for_each(|key| removes.remove(self.address(key)));
                run(device, &removes)?;
                let (mut batch, keys) = (self.puts(0..puts), self.draw(&mut rng, reads));
                let found = batch.look_up(
                    Query { keys: Keys::of(&keys), scope: Scope { tenant: 0, spaces: vec![1], now_ms: 0 } },
                    rows,
                );
                let (done, seconds) = run(device, &batch)?;
                let found: Vec<i32> = lengths(&done.output[found]).collect();
                let missing = found.iter().filter(|length| **length != self.value_bytes as i32).count();
                lacking = f64::max(lacking, missing as f64 / reads.max(1) as f64);
                let written = if rows.is_some() { ring(device)? } else { Vec::new() };
                for ((key, length), row) in keys.iter().zip(found).zip(written.chunks(self.value_bytes)) {
                    ensure!(
                        length == MISSING || row.chunks(8).all(|word| word == key),
                        "a wrong value for key {key:?}"
                    );
                }
                Ok(seconds)
            })?;
            Ok((puts + reads) as f64 / seconds)
        };
        let (all, tenth) = (self.batch, self.batch / 10);
        let rates = [
            rate(0, self.layout.staging_bytes as u64 / 128, None)?,
            rate(0, all, rows)?,
            rate(all, 0, None)?,
            rate(tenth, all - tenth, rows)?,
        ];
        ensure!(lacking < 0.05, "{lacking} of the keys were not found");
        Ok((rates, lacking))
    }

    /// The same of the standard library's hash map.
    fn measure_map(&self) -> Result<[f64; 4]> {
        let entry = |key: u64| (key.to_le_bytes(), key.to_le_bytes().repeat(self.value_bytes / 8));
        let mut map: HashMap<[u8; 8], Vec<u8>> = (0..self.keys).map(entry).collect();
        let (mut rng, mut rows) = (SplitMix64::new(1), Vec::new());
        let mut rate = |puts: u64, reads: u64, row_bytes: usize| -> Result<f64> {
            let seconds = median(|| {
                let taken: Vec<_> =
                    (0..puts).filter_map(|key| map.remove_entry(&key.to_le_bytes())).collect();
                let (keys, begun) = (self.draw(&mut rng, reads), Instant::now());
                map.extend(taken.iter().cloned());
                keys.iter().for_each(|key| rows.extend_from_slice(&black_box(&map[key])[..row_bytes]));
                black_box(&mut rows).clear();
                Ok(begun.elapsed().as_secs_f64())
            })?;
            Ok((puts + reads) as f64 / seconds)
        };
        let (all, tenth, bytes) = (self.batch, self.batch / 10, self.value_bytes);
        Ok([
            rate(0, self.layout.staging_bytes as u64 / 128, 0)?,
            rate(0, all, bytes)?,
            rate(all, 0, 0)?,
            rate(tenth, all - tenth, bytes)?,
        ])
    }

    /// `copy` is the bandwidth of a copy, reads and writes together.
    fn print(
        &self,
        json: bool,
        (on, load): (&str, Option<f64>),
        (rates, unlisted): ([f64; 4], f64),
        copy: f64,
    ) {
        let (mib, value_bytes, [contains, lookup, put, mixed]) =
            (self.layout.arena_bytes >> 20, self.value_bytes, rates);
        if json {
            let rates = json!({"contains": contains, "lookup": lookup, "put": put, "mixed": mixed});
            let line = json!({"on": on, "mib": mib, "value_bytes": value_bytes, "load": load, "unlisted": unlisted,
                "keys_per_second": rates, "copy_bytes_per_second": copy});
            return println!("{line}");
        }
        let cells = [lookup, put, mixed]
            .map(|rate| format!("{:.2} ({:.2})", rate / 1e6, 2.0 * rate * value_bytes as f64 / copy));
        let load = load.map(|load| format!("{load} ({unlisted:.4})")).unwrap_or_default();
        println!(
            "| {on} | {:.1} | {mib} | {value_bytes} | {load} | {:.2} | {} |",
            copy / 1e9,
            contains / 1e6,
            cells.join(" | ")
        );
    }
}

fn on_host(&Arguments { host_size, json, .. }: &Arguments) -> Result<()> {
    let mut memory = vec![1u8; host_size as usize];
    let seconds = median(|| {
        let (begun, half) = (Instant::now(), memory.len() / 2);
        black_box(&mut memory).copy_within(..half, half);
        Ok(begun.elapsed().as_secs_f64())
    })?;
    for case in VALUES.map(|value_bytes| Case::new(host_size, value_bytes, 1.0)) {
        let twin = case.measure(&mut Twin::new(case.layout), |twin| {
            Ok(twin.read_ring(RING).context("no ring")?.to_vec())
        })?;
        case.print(json, ("host twin", None), twin, host_size as f64 / seconds);
        case.print(json, ("hash map", None), (case.measure_map()?, 0.0), host_size as f64 / seconds);
    }
    Ok(())
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let Arguments { sizes, loads, host_size, no_gpu, json } = &arguments;
    ensure!(
        sizes.iter().chain([host_size]).all(|size| Layout::BYTES.contains(size)),
        "a size must be 1mb to 256gb"
    );
    ensure!(loads.iter().all(|load| (0.01..=1.0).contains(load)), "a load must be 0.01 to 1");
    if !json {
        println!("Millions of keys a second; in brackets, the values' bytes as a share of a plain copy's.\n");
        println!(
            "| on | copy, GB/s | MiB | value, B | load (unlisted) | contains | lookup | put | mixed |\n{}|",
            "|---".repeat(9)
        );
    }
    on_host(&arguments)?;
    for &size in sizes.iter().filter(|_| !no_gpu) {
        for (value_bytes, &load) in
            VALUES.into_iter().flat_map(|bytes| loads.iter().map(move |load| (bytes, load)))
        {
            let case = Case::new(size, value_bytes, load);
            let mut cuda = match Cuda::open(0, |_| case.layout) {
                Err(why @ predis_kernels::Unusable::NoMemory(..)) => {
                    eprintln!("left out: {why}");
                    continue;
                }
                opened => opened?.timed()?,
            };
            let copied = case.layout.staging_bytes as u64;
            let copy = 2.0 * copied as f64 / median(|| Ok(cuda.time_copy(copied)?.as_secs_f64()))?;
            let measured = case.measure(&mut cuda, |cuda| cuda.read_ring(RING)?.context("no ring"))?;
            case.print(*json, (&cuda.about().name, Some(load)), measured, copy);
        }
    }
    Ok(())
}
