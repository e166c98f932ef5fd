//! A bounded, lock-free table of the misses whose keys have not been written yet.
//!
//! ```text
//!   a slot:  | fingerprint 16 | is repeated 1 | time of the last miss 31 | time since the first miss 8 | sharers 8 |
//! ```
//! Threads that race for a slot may lose a measurement, which does no harm.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use predis_types::mix64;

use super::MissCost;

/// A write that comes later than this after a miss is not taken for its result.
pub(super) const MAX_WAIT_US: u64 = 30_000_000;

/// The table is allocated in chunks, so that a tenant with few misses pays for few.
const CHUNKS: usize = 16;
const BUCKETS_PER_CHUNK: usize = 128;
const WAYS: usize = 4;

/// The resolution of the stored time, which wraps around after 9 hours.
const TIME_UNIT_US: u64 = 16;
const TIME_MASK: u32 = u32::MAX >> 1;

const EMPTY: u64 = 0;

type Bucket = [AtomicU64; WAYS];

/// The contents of a slot.
#[derive(Clone, Copy)]
struct Slot {
    fingerprint: u16,
    missed_at: u32,
    /// The time from the first miss to the last. It is unknown if there was only one.
    lead: MissCost,
    is_repeated: bool,
    sharers: u8,
}

impl Slot {
    fn unpack(bits: u64) -> Slot {
        Slot {
            fingerprint: (bits >> 48) as u16,
            is_repeated: bits >> 47 & 1 == 1,
            missed_at: (bits >> 16) as u32 & TIME_MASK,
            lead: MissCost::from_level((bits >> 8) as u8),
            sharers: bits as u8,
        }
    }

    fn pack(self) -> u64 {
        u64::from(self.fingerprint) << 48
            | u64::from(self.is_repeated) << 47
            | u64::from(self.missed_at) << 16
            | u64::from(self.lead.level()) << 8
            | u64::from(self.sharers)
    }

    /// Returns the time since the last miss, unless that is too long ago.
    fn waited_us(self, now_us: u64) -> Option<u64> {
        let waited_us = u64::from(time(now_us).wrapping_sub(self.missed_at) & TIME_MASK) * TIME_UNIT_US;
        (waited_us <= MAX_WAIT_US).then_some(waited_us)
    }
}

fn time(now_us: u64) -> u32 {
    (now_us / TIME_UNIT_US) as u32 & TIME_MASK
}

/// Adds `extra_us` to a time. Less than one level is rounded up or down by `chance`, so that many short times still add up.
fn extend(time: MissCost, extra_us: u64, chance: u64) -> MissCost {
    let next = MissCost::from_level(time.level().saturating_add(1));
    let step_us = next.micros() - time.micros();
    if extra_us >= step_us {
        MissCost::from_micros(time.micros() + extra_us)
    } else if chance % step_us < extra_us {
        next
    } else {
        time
    }
}

/// Returns the bits of the hash that identify a key within its bucket. They are never those of an empty slot.
fn fingerprint(hash: u64) -> u16 {
    ((hash >> 24) as u16).max(1)
}

/// How long a key has been missed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    pub(super) since_first_miss_us: u64,
    pub(super) since_last_miss_us: u64,
    /// Whether the key was missed more than twice. A second miss is often the writer's own check, as in GETSET.
    pub(super) is_repeated: bool,
    /// The number of keys that were computed together with this one, including itself.
    pub(super) sharers: u64,
}

#[derive(Debug, Default)]
pub(super) struct PendingMisses([OnceLock<Box<[Bucket]>>; CHUNKS]);

impl PendingMisses {
    fn chunk(&self, hash: u64) -> &OnceLock<Box<[Bucket]>> {
        &self.0[hash as usize / BUCKETS_PER_CHUNK % CHUNKS]
    }

    #[inline]
    fn find(&self, hash: u64) -> Option<(&AtomicU64, Slot)> {
        let bucket = &self.chunk(hash).get()?[hash as usize % BUCKETS_PER_CHUNK];
        let mut slots = bucket.iter().map(|cell| (cell, Slot::unpack(cell.load(Relaxed))));
        slots.find(|(_, slot)| slot.fingerprint == fingerprint(hash))
    }

    /// Records a miss. If the key's bucket is full, it displaces another miss.
    pub(super) fn insert(&self, hash: u64, now_us: u64) {
        let mut new = Slot {
            fingerprint: fingerprint(hash),
            missed_at: time(now_us),
            lead: MissCost::UNKNOWN,
            is_repeated: false,
            sharers: 1,
        };
        if let Some((cell, earlier)) = self.find(hash) {
            if let Some(waited_us) = earlier.waited_us(now_us) {
                new.lead = extend(earlier.lead, waited_us, mix64(hash ^ now_us));
                new.is_repeated = earlier.lead.is_known();
            }
            return cell.store(new.pack(), Relaxed);
        }
        let chunk =
            self.chunk(hash).get_or_init(|| (0..BUCKETS_PER_CHUNK).map(|_| Bucket::default()).collect());
        let bucket = &chunk[hash as usize % BUCKETS_PER_CHUNK];
        let is_free = |cell: &&AtomicU64| {
            let bits = cell.load(Relaxed);
            bits == EMPTY || Slot::unpack(bits).waited_us(now_us).is_none()
        };
        // Displacing the oldest would never let a slow origin be measured beside many keys that are never written.
        let displaced = &bucket[usize::from(new.fingerprint) % WAYS];
        bucket.iter().find(is_free).unwrap_or(displaced).store(new.pack(), Relaxed);
    }

    /// Returns true if the key was missed recently.
    pub(super) fn contains(&self, hash: u64, now_us: u64) -> bool {
        self.find(hash).is_some_and(|(_, slot)| slot.waited_us(now_us).is_some())
    }

    /// Records that a missed key is computed in a batch of `keys`.
    pub(super) fn share(&self, hash: u64, keys: usize) {
        if let Some((cell, slot)) = self.find(hash) {
            let sharers = slot.sharers.max(u8::try_from(keys).unwrap_or(u8::MAX));
            cell.store(Slot { sharers, ..slot }.pack(), Relaxed);
        }
    }

    /// Removes a key's miss, and returns how long it has waited.
    #[inline]
    pub(super) fn take(&self, hash: u64, now_us: u64) -> Option<Wait> {
        let (cell, slot) = self.find(hash)?;
        cell.store(EMPTY, Relaxed);
        let since_last_miss_us = slot.waited_us(now_us)?;
        Some(Wait {
            since_first_miss_us: since_last_miss_us + slot.lead.micros(),
            since_last_miss_us,
            is_repeated: slot.is_repeated,
            sharers: slot.sharers.into(),
        })
    }
}
