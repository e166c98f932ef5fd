//! Entries as an iteration over a partition hands them out. Does not know how they are found.

use bytes::Bytes;

use crate::hashing::HashPosition;
use crate::value::Value;

/// A key as an iteration hands it out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageEntry {
    /// The key.
    pub key: Bytes,
    /// Its value; a long string shares its bytes with the shard.
    pub value: Value,
    /// When it expires, in milliseconds since the Unix epoch; `None`: never. May have passed.
    pub expire_at_ms: Option<u64>,
}

/// Entries in hash order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// In hash order.
    pub entries: Vec<PageEntry>,
    /// Where to go on; `None`: the partition is done.
    pub next: Option<HashPosition>,
}
