//! What an entry costs against a budget. Knows no policy and no budget.

use crate::collection::{Order, Table};
use crate::entry::Entry;
use crate::record;

/// A longer value has an allocation of its own, and is not stored in the key's record. Most records thus stay short enough to
/// share a block, which matters because there can be fewer blocks than entries.
pub const INLINE_BYTES: usize = 3 * 1024 + 512;

/// A place in the index, which is two thirds full on average.
const INDEX_BYTES: u64 = 8;

/// What eviction takes for an entry once the budget is used up: who is next, and who left a short while ago.
const EVICTION_BYTES: u64 = 13;

/// One extra byte is charged per this many bytes, for dead records that await compaction and for partly filled blocks.
const SLACK_SHARE: u64 = 10;

/// A node packs values up to this size next to each other, each in a multiple of [`PACKED_UNIT_BYTES`]. See
/// `cli/runtime/src/allocator/heap.rs`.
const MAX_PACKED_BYTES: u64 = 1 << 20;
pub(crate) const PACKED_UNIT_BYTES: u64 = 64;

/// One extra byte is charged per this many bytes of packed values, for the fragmentation of the heap.
const GAP_SHARE: u64 = 32;

/// What a value takes that lies apart, besides its bytes: its number in the record, its place in the list, a count of
/// who shares it, and what the allocator adds.
const APART_BYTES: u64 = 112;

/// What the keys of a tenant in a partition take besides, as soon as there is one: counts, an index, a first block.
const KEYSPACE_BYTES: u64 = 1024;

/// What the table of a collection takes besides its fields: an index, and a block that is not full.
const TABLE_BYTES: u64 = 3 * 1024;

/// How the cost of an entry is counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Cost {
    /// The memory it takes, in bytes: key, value and overhead. What a node uses.
    #[default]
    Memory,
    /// The length of its value in bytes: a replay of a trace that declares object sizes.
    Value,
    /// One: a replay that counts objects.
    Object,
}

/// Returns the memory that an out-of-line value of `size_bytes` takes.
fn out_of_line_bytes(size_bytes: u64) -> u64 {
    if size_bytes <= MAX_PACKED_BYTES {
        return size_bytes.next_multiple_of(PACKED_UNIT_BYTES) + size_bytes / GAP_SHARE + APART_BYTES;
    }
    // The allocator has four sizes between a power of two and the next.
    with_slack(size_bytes.next_multiple_of(size_bytes.next_power_of_two() / 8) + APART_BYTES)
}

fn with_slack(size_bytes: u64) -> u64 {
    size_bytes * (SLACK_SHARE + 1) / SLACK_SHARE
}

fn memory(record_bytes: usize, apart_bytes: usize) -> u64 {
    let apart = if apart_bytes == 0 { 0 } else { out_of_line_bytes(apart_bytes as u64) };
    with_slack(record_bytes as u64) + apart + INDEX_BYTES + EVICTION_BYTES
}

/// What an entry takes that is a record of so many bytes and no more.
#[inline]
pub(crate) fn of_record(size_bytes: usize) -> u64 {
    memory(size_bytes, 0)
}

/// What a field takes in the table of a collection. In an index as a key does, but that it is not evicted by itself.
pub(crate) fn of_field(order: Order, name_bytes: usize, value_bytes: usize) -> u64 {
    let in_index = || Cost::Memory.of(name_bytes, value_bytes, false) - EVICTION_BYTES;
    // With two lengths, a share of its leaf, and what the allocator rounds that up by.
    let in_tree = |value_bytes: usize| (name_bytes + value_bytes + 4) as u64 * 9 / 8;
    match order {
        Order::Arrival => in_index(),
        Order::Name => in_tree(value_bytes),
        Order::Score | Order::Expiry => in_index() + in_tree(8),
    }
}

/// Returns what a field takes in a compact table: itself, two lengths, and the spare space of its leaf.
pub(crate) fn of_compact_field(name_bytes: usize, value_bytes: usize) -> u64 {
    (name_bytes + value_bytes + 2) as u64 * 9 / 8
}

/// Returns what the table of a collection takes besides its fields.
pub(crate) fn of_table(has_index: bool) -> u64 {
    if has_index { TABLE_BYTES } else { APART_BYTES }
}

impl Cost {
    /// The cost of an entry with these sizes in bytes.
    #[inline]
    pub fn of(self, key_bytes: usize, value_bytes: usize, expires: bool) -> u64 {
        match self {
            Cost::Memory => {
                let (inline, apart) =
                    if value_bytes > INLINE_BYTES { (4, value_bytes) } else { (value_bytes, 0) };
                memory(record::size_bytes(key_bytes, inline, expires), apart)
            }
            Cost::Value => value_bytes as u64,
            Cost::Object => 1,
        }
    }

    /// The cost of a keyspace that has entries, besides theirs.
    pub fn of_keyspace(self) -> u64 {
        match self {
            Cost::Memory => KEYSPACE_BYTES,
            Cost::Value | Cost::Object => 0,
        }
    }

    /// The cost of a stored entry.
    pub(crate) fn of_entry(self, entry: &Entry<'_>) -> u64 {
        match self {
            Cost::Memory => {
                self.of(entry.key().len(), entry.value_memory_bytes(), entry.has_expiry_room())
                    + entry.table().map_or(0, Table::cost)
            }
            Cost::Value => entry.value().len() as u64,
            Cost::Object => 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_model_counts_its_own() {
        // A record of 9 + 2 + 3 + 10 bytes.
        assert_eq!(Cost::Memory.of(3, 10, false), 24 + 2 + INDEX_BYTES + EVICTION_BYTES);
        assert_eq!(Cost::Memory.of(3, 10, true) - Cost::Memory.of(3, 10, false), 8 + 1);
        assert!(Cost::Memory.of(3, INLINE_BYTES + 1, true) > INLINE_BYTES as u64 + APART_BYTES);
        assert_eq!(Cost::Value.of(3, 10, true), 10);
        assert_eq!(Cost::Object.of(3, 10, true), 1);
    }

    #[test]
    fn a_packed_value_costs_little_more_than_its_length() {
        for value_bytes in (INLINE_BYTES + 1..=MAX_PACKED_BYTES as usize).step_by(61) {
            let overhead = Cost::Memory.of(16, value_bytes, false) as usize - value_bytes;
            assert!((128..=240 + value_bytes / 32).contains(&overhead), "{overhead} for {value_bytes}");
        }
    }
}
