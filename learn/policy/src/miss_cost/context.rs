//! What a client's other commands say about one of its writes, and how that reaches the key's primary.
//!
//! A proxy forwards the commands of many clients on one connection, and to several primaries. So the proxy derives each write's
//! context, and *announces* it to the primary right before the write.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use predis_types::lock;

use super::totals::Wait;
use super::{MAX_BURST_US, MissCost};

/// An announcement is dropped if its write does not arrive within this time.
const VALID_US: u64 = 1_000_000;

/// The maximum number of announcements that wait for their writes.
const MAX_ANNOUNCEMENTS: usize = 4096;

/// A record has a key's hash, a byte for the role, a byte of flags, and five times in microseconds. All are little-endian.
const RECORD_BYTES: usize = 8 + 2 + 5 * 4;

/// A key's share of a rebuild.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Share {
    /// The time of the whole rebuild.
    pub(super) wait: Wait,
    /// The time that missing only this key would take.
    pub(super) time_us: u64,
    /// The time that has not been counted for another key yet.
    pub(super) spent_us: u64,
    /// The part of `spent_us` that is a guess, or that may have been counted after all.
    pub(super) uncertain_us: u64,
    /// Whether the key is one of a batch.
    pub(super) is_divided: bool,
    /// Whether the key only leads to another that holds the result.
    pub(super) is_index: bool,
}

impl Share {
    /// Attributes the key's part of `cost` to it. The rest of a nested key's time belongs to the keys inside it.
    pub(super) fn attribute(self, cost: MissCost) -> MissCost {
        if self.is_divided { cost } else { cost.with_own_part(self.spent_us, self.time_us) }.measured()
    }
}

/// The part that a key plays in a rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Its miss has caused the rebuild.
    Missed = 1,
    /// It holds the result, after its index key was missed.
    Result,
    /// It is written in the same burst.
    Companion,
}

/// The writer's last hit of the key that it writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EarlierRead {
    pub(super) elapsed_us: u64,
    /// Whether the client has taken a lock right after it.
    pub(super) is_locked: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct WriteContext {
    pub(super) rebuild: Option<(Role, Share)>,
    pub(super) read: Option<EarlierRead>,
}

impl WriteContext {
    /// Returns the key's share of the rebuild, if its own miss has caused that, and the time fits the `wait_us` that the primary has
    /// seen. A proxy does not learn that a key which its client has missed was written through another node.
    pub(super) fn own_share(&self, wait_us: u64) -> Option<Share> {
        let (role, share) = self.rebuild?;
        (role == Role::Missed && share.wait.time_us <= 2 * wait_us + MAX_BURST_US).then_some(share)
    }

    /// Returns the rebuild of another key, in whose burst this one is written.
    pub(super) fn burst(&self) -> Option<(Role, Share)> {
        self.rebuild.filter(|(role, _)| *role != Role::Missed)
    }

    pub(super) fn encode(&self, hash: u64, out: &mut Vec<u8>) {
        let (role, share) = self.rebuild.map_or((0, Share::default()), |(role, share)| (role as u8, share));
        let is_locked = self.read.is_some_and(|read| read.is_locked);
        let flags = [share.wait.is_guess, share.is_divided, share.is_index, self.read.is_some(), is_locked];
        let read_us = self.read.map_or(0, |read| read.elapsed_us);
        out.extend(hash.to_le_bytes());
        out.extend([role, flags.iter().rev().fold(0, |byte, flag| byte << 1 | u8::from(*flag))]);
        for time_us in [share.wait.time_us, share.time_us, share.spent_us, share.uncertain_us, read_us] {
            out.extend(u32::try_from(time_us).unwrap_or(u32::MAX).to_le_bytes());
        }
    }

    fn decode(record: &[u8]) -> Option<(u64, WriteContext)> {
        let (hash, [role, flags, times @ ..]) = record.split_first_chunk()? else { return None };
        let times: [[u8; 4]; 5] = times.as_chunks().0.try_into().ok()?;
        let [wait_us, time_us, spent_us, uncertain_us, elapsed_us] =
            times.map(|bytes| u64::from(u32::from_le_bytes(bytes)));
        let [is_guess, is_divided, is_index, was_read, is_locked] =
            std::array::from_fn(|bit| flags >> bit & 1 == 1);
        let spent_us = spent_us.min(wait_us);
        let share = Share {
            wait: Wait { time_us: wait_us, is_guess },
            time_us: time_us.min(wait_us),
            spent_us,
            uncertain_us: uncertain_us.min(spent_us),
            is_divided,
            is_index,
        };
        let role =
            [Role::Missed, Role::Result, Role::Companion].into_iter().find(|known| *known as u8 == *role);
        let context = WriteContext {
            rebuild: role.zip(Some(share)),
            read: was_read.then_some(EarlierRead { elapsed_us, is_locked }),
        };
        Some((u64::from_le_bytes(*hash), context))
    }
}

/// The contexts whose writes have not arrived yet.
#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// Each context with the time until which it is valid, by its key's hash.
    contexts: Mutex<BTreeMap<u64, (WriteContext, u64)>>,
    /// After this time none is valid, so a write needs no lookup.
    valid_until_us: AtomicU64,
}

impl Announcements {
    /// Adds encoded contexts. Returns false, and adds none, if `records` has an incomplete one.
    pub(super) fn add(&self, records: &[u8], now_us: u64) -> bool {
        if !records.len().is_multiple_of(RECORD_BYTES) {
            return false;
        }
        let until_us = now_us + VALID_US;
        let mut contexts = lock(&self.contexts);
        if contexts.len() + records.len() / RECORD_BYTES > MAX_ANNOUNCEMENTS {
            // Most are for the keys of other nodes. The margin keeps this search rare.
            contexts.retain(|_, (_, until_us)| now_us < *until_us);
            if contexts.len() > MAX_ANNOUNCEMENTS / 2 {
                contexts.clear();
            }
        }
        let decoded = records.chunks(RECORD_BYTES).take(MAX_ANNOUNCEMENTS).filter_map(WriteContext::decode);
        contexts.extend(decoded.map(|(hash, context)| (hash, (context, until_us))));
        self.valid_until_us.fetch_max(until_us, Relaxed);
        true
    }

    /// Removes the context of a key's write, and returns it.
    pub(super) fn take(&self, hash: u64, now_us: u64) -> Option<WriteContext> {
        if now_us >= self.valid_until_us.load(Relaxed) {
            return None;
        }
        lock(&self.contexts)
            .remove(&hash)
            .filter(|(_, until_us)| now_us < *until_us)
            .map(|(context, _)| context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_reaches_one_write_in_time() {
        let share = Share {
            wait: Wait { time_us: 9_000, is_guess: true },
            time_us: 4_000,
            spent_us: 3_000,
            uncertain_us: 2_000,
            is_divided: false,
            is_index: true,
        };
        let read = EarlierRead { elapsed_us: 700, is_locked: true };
        let contexts = [
            WriteContext { rebuild: Some((Role::Result, share)), read: None },
            WriteContext { rebuild: None, read: Some(read) },
            WriteContext::default(),
        ];
        let mut records = Vec::new();
        (0..).zip(&contexts).for_each(|(hash, context)| context.encode(hash, &mut records));
        let announcements = Announcements::default();
        assert!(!announcements.add(&records[1..], 0) && announcements.add(&records, 0));
        assert_eq!(
            [0, 1, 0].map(|hash| announcements.take(hash, 5)),
            [Some(contexts[0]), Some(contexts[1]), None]
        );
        assert_eq!(announcements.take(2, VALID_US), None);
    }

    #[test]
    fn announcements_without_writes_take_bounded_memory() {
        let announcements = Announcements::default();
        let mut records = Vec::new();
        for hash in 0..3 * MAX_ANNOUNCEMENTS as u64 {
            WriteContext::default().encode(hash, &mut records);
            announcements.add(&records[records.len() - RECORD_BYTES..], 0);
            assert!(lock(&announcements.contexts).len() <= MAX_ANNOUNCEMENTS);
        }
        announcements.add(&records, 0);
        assert!(lock(&announcements.contexts).len() <= MAX_ANNOUNCEMENTS / 2 * 3);
    }
}
