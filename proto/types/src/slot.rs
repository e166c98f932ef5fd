//! Redis hash slots and the partitions they are cut into.
//!
//! ```text
//! key --hash tag--> CRC16/XMODEM mod 16384 = slot --/ (16384 / P)--> partition
//! ```
//! Knows nothing of which node holds a partition.

use crc::{CRC_16_XMODEM, Crc, Table};
use serde::{Deserialize, Serialize};
use std::{fmt, ops::Range};

/// How many hash slots a Redis Cluster has.
pub const SLOTS: u16 = 16384;

// The sixteen-lane table costs 8 KiB and hashes several times faster than one byte a step.
const CRC: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_XMODEM);

/// A Redis hash slot, always below [`SLOTS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Slot(u16);

impl Slot {
    /// The slot with this number, or `None` when there is no such slot.
    pub fn new(number: u16) -> Option<Slot> {
        (number < SLOTS).then_some(Slot(number))
    }

    /// The slot's number, below [`SLOTS`].
    pub fn number(self) -> u16 {
        self.0
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The slot of a key as Redis Cluster computes it: only the first non-empty `{...}` counts, if there is one.
#[inline]
pub fn key_slot(key: &[u8]) -> Slot {
    Slot(crc16(hash_tag(key)) % SLOTS)
}

/// Returns the CRC16/XMODEM of `bytes`. It is compiled here, where the algorithm's parameters are constants.
#[inline(never)]
pub(crate) fn crc16(bytes: &[u8]) -> u16 {
    // Only whole blocks use all lanes. The CRC starts at 0, so leading zeros do not change it.
    let mut block = [0; 16];
    let input = match bytes.len() {
        len @ 8..16 => {
            block[16 - len..].copy_from_slice(bytes);
            &block
        }
        _ => bytes,
    };
    CRC.checksum(input)
}

#[inline]
fn hash_tag(key: &[u8]) -> &[u8] {
    // Most keys have none: eight bytes are looked at at once, for one that the brace makes zero.
    let has_brace = |some: &[u8; 8]| {
        let word = u64::from_ne_bytes(*some) ^ u64::from_ne_bytes([b'{'; 8]);
        word.wrapping_sub(u64::from_ne_bytes([1; 8])) & !word & u64::from_ne_bytes([0x80; 8]) != 0
    };
    if key.last_chunk().is_some_and(|last| !has_brace(last) && !key.as_chunks().0.iter().any(has_brace)) {
        return key;
    }
    let Some(open) = key.iter().position(|&b| b == b'{') else { return key };
    let inner = &key[open + 1..];
    match inner.iter().position(|&b| b == b'}') {
        Some(close) if close > 0 => &inner[..close],
        _ => key,
    }
}

/// One of the equal, contiguous ranges of slots that are placed, replicated and moved as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PartitionId(pub u16);

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// How many partitions a cluster has: a power of two from 1 to [`SLOTS`], fixed when it is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "u16", into = "u16")]
pub struct PartitionCount(u16);

impl PartitionCount {
    /// The count, or `None` unless it is a power of two from 1 to 16384.
    pub fn new(count: u16) -> Option<PartitionCount> {
        (count.is_power_of_two() && count <= SLOTS).then_some(PartitionCount(count))
    }

    /// The number itself.
    pub fn get(self) -> u16 {
        self.0
    }

    /// The partition that a slot lies in.
    #[inline]
    pub fn partition_of(self, slot: Slot) -> PartitionId {
        PartitionId((u32::from(slot.0) * u32::from(self.0) / u32::from(SLOTS)) as u16)
    }

    /// The slots of a partition, as numbers.
    pub fn slots_of(self, partition: PartitionId) -> Range<u16> {
        let width = SLOTS / self.0;
        partition.0 * width..(partition.0 + 1) * width
    }

    /// Every partition, ascending.
    pub fn iter(self) -> impl ExactSizeIterator<Item = PartitionId> + Clone {
        (0..self.0).map(PartitionId)
    }
}

impl Default for PartitionCount {
    /// 256.
    fn default() -> Self {
        PartitionCount(256)
    }
}

impl TryFrom<u16> for PartitionCount {
    type Error = String;

    fn try_from(count: u16) -> Result<Self, Self::Error> {
        PartitionCount::new(count)
            .ok_or_else(|| format!("partitions must be a power of two from 1 to {SLOTS}, got {count}"))
    }
}

impl From<PartitionCount> for u16 {
    fn from(count: PartitionCount) -> u16 {
        count.0
    }
}

/// Tells an operator how to keep keys that begin with `prefix`, which ends in a colon or is empty, on one node.
pub fn hash_tag_advice(prefix: &str) -> String {
    let tag = match prefix.strip_suffix(':').filter(|name| !name.is_empty() && !name.contains('{')) {
        Some(name) => format!("Change the key prefix {prefix} to the hash tag {{{name}}}:"),
        None => "Give its keys a common {tag}".to_owned(),
    };
    format!(
        "{tag}, or give the application a colocated tenant: predis ctl tenants create NAME --placement colocated"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_found_wherever_it_stands() {
        for (before, after) in (0..30).flat_map(|before| (0..30).map(move |after| (before, after))) {
            assert_eq!(
                hash_tag(format!("{}{{t}}{}", "z".repeat(before), "|".repeat(after)).as_bytes()),
                b"t"
            );
        }
    }

    #[test]
    fn slots_agree_with_the_cluster_specification() {
        // Values from the Redis Cluster specification and from CLUSTER KEYSLOT of a Redis server.
        for (key, slot) in [
            (&b"123456789"[..], 0x31C3 % SLOTS),
            (b"foo", 12182),
            (b"bar", 5061),
            (b"", 0),
            (b"{user1000}.following", key_slot(b"user1000").number()),
            (b"foo{}{bar}", key_slot(b"foo{}{bar}").number()),
            (b"foo{{bar}}zap", key_slot(b"{bar").number()),
            (b"foo{bar}{zap}", key_slot(b"bar").number()),
        ] {
            assert_eq!(key_slot(key).number(), slot, "{}", String::from_utf8_lossy(key));
        }
        assert_ne!(key_slot(b"foo{}{bar}"), key_slot(b"bar"), "an empty tag is no tag");
    }

    #[test]
    fn partitions_tile_the_slots() {
        for bits in 0..=14 {
            let count = PartitionCount::new(1 << bits).unwrap();
            let mut next = 0;
            for partition in count.iter() {
                let slots = count.slots_of(partition);
                assert_eq!(slots.start, next);
                next = slots.end;
                assert_eq!(count.partition_of(Slot(slots.start)), partition);
                assert_eq!(count.partition_of(Slot(slots.end - 1)), partition);
            }
            assert_eq!(next, SLOTS);
        }
        assert!(PartitionCount::new(0).is_none() && PartitionCount::new(3).is_none());
        assert!(PartitionCount::new(32768).is_none());
    }

    #[test]
    fn padding_does_not_change_the_crc() {
        let bytes: Vec<u8> = (200..240).collect();
        for len in 0..bytes.len() {
            assert_eq!(crc16(&bytes[..len]), CRC.checksum(&bytes[..len]));
        }
    }
}
