//! A seeded mutation fuzzer for everything that reads a log. `PREDIS_FUZZ_SECONDS` makes it run for that long.

use super::*;
use crate::frame::{Header, Location};
use predis_types::{Rng, SplitMix64};
use std::time::{Duration, Instant};

fn mutate(bytes: &mut Vec<u8>, rng: &mut SplitMix64) {
    for _ in 0..=rng.below(3) {
        let start = rng.below(bytes.len() as u64) as usize;
        let end = bytes.len().min(start + 1 + rng.below(40) as usize);
        match rng.below(7) {
            0 => bytes.truncate(start),
            1 => drop(bytes.drain(start..end)),
            2 => bytes.extend_from_within(start..end),
            3 => bytes[start..end].fill(0),
            // This turns a varint into one of the largest.
            4 => drop(bytes.splice(start..start, vec![0xff; 8 + rng.below(2) as usize])),
            5 => bytes[start..end.min(start + 1)].fill(rng.below(16) as u8),
            _ => bytes[start..end.min(start + 1)].fill(rng.next_u64() as u8),
        }
    }
}

/// Returns a segment of reordered and mutated records. Its checksums are valid, so the mutations reach the decoder.
fn segment(salt: u32, rng: &mut SplitMix64) -> Vec<u8> {
    let records = every_kind();
    let mut segment = Vec::new();
    for mut index in 0..records.len() {
        if rng.below(12) == 0 {
            index = rng.below(records.len() as u64) as usize;
        }
        let mut payload = Vec::new();
        records[index].clone().encode(ID, &mut payload).unwrap_or_default().encode_into(&mut payload);
        if rng.below(8) == 0 {
            mutate(&mut payload, rng);
        }
        let offset = segment.len() as u64;
        let header = Header {
            payload_bytes: if rng.below(100) == 0 { u64::MAX >> rng.below(64) } else { payload.len() as u64 },
            synced_bytes: rng.below(offset + 1),
            payload_checksum: crc32fast::hash(&payload),
        };
        segment.extend(header.encode(Location { salt, segment: 1, offset }));
        segment.extend(payload);
    }
    segment
}

/// Reads and repairs one mutated log, and returns whether it was damaged.
async fn run_case(seed: u64) -> bool {
    let mut rng = SplitMix64::new(seed);
    let (directory, mut files) = empty_log().await;
    files.set_wall_ahead_ms([0, 5_000, i64::MIN][rng.below(3) as usize]).await.unwrap();
    let salt = Manifest::read(&directory).await.unwrap().unwrap().salt;
    directory.replace(FIRST_SEGMENT, segment(salt, &mut rng)).await.unwrap();
    for (name, mut content) in directory.files() {
        if rng.below(4) == 0 {
            mutate(&mut content, &mut rng);
            directory.replace(&name, content).await.unwrap();
        }
    }
    let is_damaged = load(&directory).await.is_err();
    let mode = if rng.below(2) == 0 { RepairMode::Cut } else { RepairMode::SkipDamaged };
    match repair_now(&directory, mode).await {
        Ok(repair) => {
            assert_eq!(!repair.damage.is_empty(), is_damaged, "seed {seed}");
            let (repaired, _) = load(&directory).await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            reopen(&directory).await.close().await.unwrap();
            assert_eq!(load(&directory).await.unwrap().0.by_partition, repaired.by_partition, "seed {seed}");
        }
        Err(ReadError::UnknownFormat { .. }) => {}
        // A panic of the reading task would arrive here too.
        Err(error) => assert!(error.to_string().ends_with("has no append-only log"), "seed {seed}: {error}"),
    }
    is_damaged
}

#[tokio::test]
async fn no_log_causes_a_panic_and_every_repaired_one_loads() {
    let seconds = std::env::var("PREDIS_FUZZ_SECONDS").map_or(0, |seconds| seconds.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut cases = 0;
    let mut damaged = 0;
    while cases < 1000 || Instant::now() < end {
        damaged += u64::from(run_case(cases).await);
        cases += 1;
    }
    eprintln!("{cases} logs, of which {damaged} were damaged");
    assert!((cases / 2..cases * 19 / 20).contains(&damaged));
}
