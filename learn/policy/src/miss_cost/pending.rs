//! A bounded table of the keys that are being rebuilt: those that have been missed, and those that have just been written.

use std::sync::Mutex;

use predis_types::lock;

use super::chunked::Chunked;
use super::clients::MissPosition;
use super::context::Share;
use super::{BURST_US, ClientId, Moment};

/// A write that comes later than this after a miss is not taken for its result.
pub(super) const MAX_WAIT_US: u64 = 30_000_000;

/// Other clients that compute a key may take this many times as long as the first to write it.
const DUPLICATE_FACTOR: u64 = 4;

const BUCKETS: usize = 2048;
const WAYS: usize = 4;

/// How far a key's rebuild has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The key has been missed.
    Missed,
    /// The client that missed it first has taken a lock since, so later misses come from clients that wait for it.
    Locked,
    /// The lock is the key itself, which holds a placeholder.
    Placeholder,
    /// The key has its value, and was last missed at `first_at`. Further writes until `last_at` still belong to the rebuild.
    Written,
}

/// What is known about one key's rebuild.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pending {
    fingerprint: u16,
    pub(super) stage: Stage,
    /// The number of keys that one command has missed or written together with this one, including itself.
    pub(super) sharers: u8,
    /// The number of misses, and how many of them came from `client`. Both saturate. Once the key has been written, `misses` is the
    /// number of other clients that may still be computing it.
    pub(super) misses: u8,
    pub(super) client_misses: u8,
    /// Once the key has been written, the part of its wait that was counted for it, out of 255.
    counted_part: u8,
    /// The client that missed the key first, and the position of that miss among its others.
    pub(super) client: Option<ClientId>,
    pub(super) position: MissPosition,
    pub(super) first_at: Moment,
    pub(super) last_at: Moment,
}

impl Pending {
    fn new(hash: u64, stage: Stage, first_at: Moment, last_at: Moment) -> Pending {
        Pending {
            fingerprint: fingerprint(hash),
            stage,
            sharers: 1,
            misses: 1,
            client_misses: 1,
            counted_part: u8::MAX,
            client: None,
            position: MissPosition::default(),
            first_at,
            last_at,
        }
    }

    /// Returns true if the key is still waiting for its value.
    pub(super) fn is_waiting(&self, now_us: u64) -> bool {
        self.stage != Stage::Written && self.last_at.elapsed_us(now_us) <= MAX_WAIT_US
    }

    /// Returns true if the key was written so recently that another write belongs to the same rebuild.
    pub(super) fn is_settling(&self, now_us: u64) -> bool {
        self.stage == Stage::Written
            && self.first_at.elapsed_us(now_us) <= self.first_at.until_us(self.last_at)
    }
}

/// The rebuild of a client that has computed a key although another has written it meanwhile.
#[derive(Clone, Copy, Debug)]
pub(super) struct Duplicate {
    pub(super) time_us: u64,
    /// The part that is not counted for the other keys of its batch or inside it, if it resembles the first rebuild.
    pub(super) own_us: u64,
}

fn fingerprint(hash: u64) -> u16 {
    (hash >> 24) as u16
}

type Bucket = [Option<Pending>; WAYS];

fn find(bucket: &mut Bucket, hash: u64) -> Option<&mut Pending> {
    bucket.iter_mut().flatten().find(|pending| pending.fingerprint == fingerprint(hash))
}

/// Returns a way of the bucket whose key is no longer waiting.
fn free_way(bucket: &Bucket, now_us: u64) -> Option<usize> {
    let is_unused =
        |way: &Option<Pending>| way.is_none_or(|old| !old.is_waiting(now_us) && !old.is_settling(now_us));
    let is_written = |way: &Option<Pending>| way.is_some_and(|old| old.stage == Stage::Written);
    bucket.iter().position(is_unused).or_else(|| bucket.iter().position(is_written))
}

#[derive(Debug, Default)]
pub(super) struct PendingKeys(Chunked<Mutex<Bucket>, BUCKETS>);

impl PendingKeys {
    /// Records a miss. If the key's bucket is full, it displaces another miss. Returns the key's state if it was
    /// waiting already.
    pub(super) fn insert(
        &self,
        hash: u64,
        client: Option<ClientId>,
        position: MissPosition,
        now_us: u64,
    ) -> Option<Pending> {
        let now = Moment::at(now_us);
        let new = Pending { client, position, ..Pending::new(hash, Stage::Missed, now, now) };
        let bucket = &mut *lock(self.0.get_or_init(hash as usize));
        match find(bucket, hash) {
            Some(earlier) if earlier.is_waiting(now_us) && earlier.stage != Stage::Placeholder => {
                earlier.last_at = now;
                earlier.misses = earlier.misses.saturating_add(1);
                earlier.client_misses =
                    earlier.client_misses.saturating_add((client == earlier.client).into());
                return Some(*earlier);
            }
            Some(earlier) => *earlier = new,
            None => {
                // Displacing the oldest would never let a slow origin be measured beside many keys that are never written.
                let way = free_way(bucket, now_us).unwrap_or(usize::from(new.fingerprint) % WAYS);
                bucket[way] = Some(new);
            }
        }
        None
    }

    /// Assigns a miss that has arrived without its client to that client, which has sent it at `sent_us`.
    pub(super) fn adopt(&self, hash: u64, client: ClientId, position: MissPosition, sent_us: u64) {
        let Some(bucket) = self.0.get(hash as usize) else { return };
        if let Some(miss) = find(&mut lock(bucket), hash).filter(|miss| miss.stage == Stage::Missed) {
            let sent_at = Moment::at(sent_us);
            *miss = Pending { client: Some(client), position, first_at: sent_at, last_at: sent_at, ..*miss };
        }
    }

    /// Records that a missed key has got its value.
    pub(super) fn mark_rebuilt(&self, hash: u64, miss: &Pending, share: Share, now_us: u64) {
        let wait_us = share.wait.time_us;
        let counted_part =
            (share.spent_us * u64::from(u8::MAX)).div_ceil(wait_us.max(1)).try_into().unwrap_or(u8::MAX);
        let duplicates = if miss.stage == Stage::Missed { miss.misses - 1 } else { 0 };
        let settle_us = wait_us.max(BURST_US) * if duplicates > 0 { DUPLICATE_FACTOR } else { 1 };
        let written =
            Pending::new(hash, Stage::Written, miss.last_at, Moment::at(now_us + settle_us.min(MAX_WAIT_US)));
        self.replace(hash, Pending { misses: duplicates, counted_part, ..written }, now_us);
    }

    /// Returns the rebuild since the last miss of a key that has just been written, if another client may have computed it too.
    pub(super) fn take_duplicate(&self, hash: u64, now_us: u64) -> Option<Duplicate> {
        let bucket = &mut *lock(self.0.get(hash as usize)?);
        let pending = find(bucket, hash).filter(|pending| pending.is_settling(now_us))?;
        pending.misses = pending.misses.checked_sub(1)?;
        let time_us = pending.first_at.elapsed_us(now_us);
        Some(Duplicate { time_us, own_us: time_us * u64::from(pending.counted_part) / u64::from(u8::MAX) })
    }

    /// Records that a key has got its value, and that further writes within `settle_us` belong to the same rebuild.
    pub(super) fn mark_written(&self, hash: u64, settle_us: u64, now_us: u64) {
        let written = Pending::new(hash, Stage::Written, Moment::at(now_us), Moment::at(now_us + settle_us));
        self.replace(hash, Pending { misses: 0, ..written }, now_us);
    }

    fn replace(&self, hash: u64, written: Pending, now_us: u64) {
        let bucket = &mut *lock(self.0.get_or_init(hash as usize));
        if let Some(pending) = find(bucket, hash) {
            *pending = written;
        } else if let Some(way) = free_way(bucket, now_us) {
            bucket[way] = Some(written);
        }
    }

    /// Returns what is known about a key.
    pub(super) fn get(&self, hash: u64) -> Option<Pending> {
        find(&mut lock(self.0.get(hash as usize)?), hash).copied()
    }

    /// Changes a key that is waiting for its value. Does nothing to any other key.
    pub(super) fn update(&self, hash: u64, now_us: u64, change: impl FnOnce(&mut Pending)) {
        if let Some(bucket) = self.0.get(hash as usize)
            && let Some(pending) = find(&mut lock(bucket), hash).filter(|pending| pending.is_waiting(now_us))
        {
            change(pending);
        }
    }
}
