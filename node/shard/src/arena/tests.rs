//! Compaction, and addressing across narrow and wide blocks. A low `max_narrow` stands in for the first 8 GiB.

use std::collections::BTreeMap;

use predis_types::{Rng, SplitMix64};

use super::*;
use crate::cost;
use crate::record::Form;

fn add(arena: &mut Arena, key: u32, payload_bytes: usize, expire_at_ms: Option<u64>) -> Place {
    arena.add(&Parts {
        miss_cost: Default::default(),
        rank: Rank::default(),
        key: &key.to_le_bytes(),
        payload: &vec![key as u8; payload_bytes],
        is_apart: false,
        form: Form::STRING,
        expire_at_ms,
    })
}

fn decode_key(key: &[u8]) -> u32 {
    u32::from_le_bytes(key.try_into().unwrap())
}

fn key_at(arena: &Arena, at: Place) -> u32 {
    decode_key(arena.record(at).key())
}

#[test]
fn records_of_any_size_survive_compaction_in_both_kinds_of_block() {
    let mut arena = Arena::with_narrow_blocks(3);
    let mut rng = SplitMix64::new(1);
    let mut model: BTreeMap<u32, (Place, usize)> = BTreeMap::new();
    let mut moved_from_wide = 0;
    for key in 0..30_000 {
        let payload_bytes = match rng.below(2000) {
            0 => WIDE_BYTES / 2,
            1 => WIDE_BYTES + 1,
            2..20 => 2 * SHARED_BYTES,
            _ => rng.below(200) as usize,
        };
        model.insert(key, (add(&mut arena, key, payload_bytes, None), payload_bytes));
        if let Some((at, _)) = model.remove(&(rng.below(u64::from(key) + 1) as u32)) {
            arena.kill(at);
        }
        if arena.is_wasteful() {
            arena.empty_one(|key, from, to| {
                let (at, _) = model.get_mut(&decode_key(key)).unwrap();
                assert_eq!(std::mem::replace(at, to), from);
                moved_from_wide += usize::from(from.block() >= 3);
            });
        }
    }
    assert!(moved_from_wide > 1000, "{moved_from_wide}");
    for (key, (at, payload_bytes)) in &model {
        assert_eq!(key_at(&arena, *at), *key);
        assert_eq!(arena.record(*at).payload(), vec![*key as u8; *payload_bytes]);
    }
    let live_bytes: usize = model.values().map(|(at, _)| arena.record(*at).size_bytes()).sum();
    assert_eq!(arena.used_bytes - arena.dead_bytes, live_bytes as u64);
}

#[test]
fn the_charge_for_records_covers_their_memory_under_random_replacement() {
    const RECORDS: u32 = 2000;
    let mut arena = Arena::default();
    let mut rng = SplitMix64::new(1);
    let mut places: Vec<Place> = (0..RECORDS).map(|key| add(&mut arena, key, 1000, None)).collect();
    let charged_bytes = u64::from(RECORDS) * cost::of_record(arena.record(places[0]).size_bytes());
    for _ in 0..5 * RECORDS {
        let key = rng.below(RECORDS.into()) as usize;
        arena.kill(places[key]);
        places[key] = add(&mut arena, key as u32, 1000, None);
        if arena.is_wasteful() {
            arena.empty_one(|key, _, to| places[decode_key(key) as usize] = to);
        }
        // The charge also has to cover the index and the eviction policy.
        assert!(arena.allocated_bytes() as u64 <= charged_bytes - u64::from(RECORDS) * cost::of_record(0));
    }
}

#[test]
fn moved_records_still_expire() {
    let mut arena = Arena::default();
    let first = add(&mut arena, 0, 10, None);
    for key in 1..1000 {
        add(&mut arena, key, 10, (key == 2).then_some(5));
    }
    arena.kill(first);
    let mut moved = BTreeMap::new();
    arena.empty_one(|key, _, to| assert!(moved.insert(decode_key(key), to).is_none()));
    assert_eq!(arena.due(10, usize::MAX, |at| at < 10), [moved[&2]]);
}

#[test]
fn dead_records_in_the_open_block_ask_for_no_compaction() {
    let mut arena = Arena::with_narrow_blocks(3);
    for key in 0..1000 {
        let at = add(&mut arena, key, 20, None);
        arena.kill(at);
        assert!(!arena.is_wasteful(), "after {key} records");
    }
}

#[test]
fn expired_records_are_found_in_wide_blocks() {
    let mut arena = Arena::with_narrow_blocks(1);
    for key in 0..10_000 {
        add(&mut arena, key, 10, Some(if key % 1000 == 999 { 5 } else { 50 }));
    }
    let due = arena.due(10, usize::MAX, |at| at < 10);
    let keys: Vec<u32> = due.into_iter().map(|at| key_at(&arena, at)).collect();
    assert_eq!(keys, (0..10).map(|thousand| thousand * 1000 + 999).collect::<Vec<_>>());
    assert_eq!(arena.first_expiry_ms(), Some(50));
}

#[test]
fn an_arena_that_has_shrunk_frees_its_wide_blocks() {
    let mut arena = Arena::with_narrow_blocks(2);
    let places: Vec<Place> = (0..20_000).map(|key| add(&mut arena, key, 100, None)).collect();
    assert!(arena.allocated_bytes() > 2 * WIDE_BYTES);
    places.into_iter().for_each(|at| arena.kill(at));
    assert!(add(&mut arena, 0, 100, None).block() < 2);
    assert!(arena.allocated_bytes() < BLOCK_BYTES && !arena.is_wasteful());
}

#[test]
fn blocks_beyond_the_real_boundary_hold_far_more_than_15_gib() {
    // Blocks without memory take the numbers that a full keyspace would have used.
    let mut arena = Arena::default();
    while arena.blocks() < MAX_BLOCKS / 16 * 15 - 3 {
        arena.add_block();
    }
    arena.open = NARROW_BLOCKS - 1;
    let mut places = Vec::new();
    while arena.has_room() {
        places.push(add(&mut arena, places.len() as u32, 100, None));
    }
    assert!(places.iter().enumerate().all(|(key, at)| key_at(&arena, *at) == key as u32));
    assert_eq!(places[0].block(), NARROW_BLOCKS - 1);
    let full_block = places[places.len() - 2].block();
    assert_eq!(places.iter().filter(|at| at.block() == full_block).count(), WIDE_RECORDS);
    assert!(arena.block(full_block).len() * arena.wide.len() > 200 << 30);
}

#[test]
fn little_is_allocated_beyond_the_records_of_any_size_and_number() {
    for payload_bytes in [8, 64, 512, 1_500, 3_000, 3_500] {
        let mut arena = Arena::default();
        for key in 0.. {
            add(&mut arena, key, payload_bytes, None);
            let used_bytes = arena.used_bytes as usize;
            let open_bytes = (used_bytes / 8).max(8 * payload_bytes).clamp(SMALL_BYTES, BLOCK_BYTES);
            let unused_bytes = arena.allocated_bytes() - used_bytes;
            assert!(
                unused_bytes <= open_bytes + payload_bytes + 512 + used_bytes / 32,
                "{unused_bytes} bytes beside {key} records of {payload_bytes}"
            );
            if used_bytes > 1 << 20 {
                break;
            }
        }
    }
}

#[test]
fn records_of_similar_sizes_leave_little_of_their_blocks_unused() {
    let mut rng = SplitMix64::new(1);
    for payload_bytes in (500..3_500).step_by(28) {
        let mut arena = Arena::default();
        for key in 0..(4 << 20) / payload_bytes {
            // One record in four is a unit longer, as if it had a miss cost.
            add(&mut arena, key as u32, payload_bytes + UNIT_BYTES * usize::from(rng.below(4) == 0), None);
        }
        let used_bytes = arena.used_bytes as usize;
        let unused_bytes = arena.allocated_bytes() - used_bytes;
        assert!(unused_bytes <= used_bytes / 50, "{unused_bytes} bytes beside records of {payload_bytes}");
    }
}

#[test]
fn a_block_is_a_multiple_of_its_records_that_the_allocator_hardly_rounds() {
    assert_eq!(fitted_block_bytes(BLOCK_BYTES, 512), BLOCK_BYTES);
    // 30 records would be rounded up by 56 bytes, and 27 are by 12.
    assert_eq!(fitted_block_bytes(BLOCK_BYTES, 540), 27 * 540);
    assert_eq!(fitted_block_bytes(SMALL_BYTES, 900), 4 * 900);
    assert_eq!(fitted_block_bytes(SMALL_BYTES, 840), 4 * 840);
}
