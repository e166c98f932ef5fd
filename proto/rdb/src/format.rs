//! The numbers of the format: versions, types of values, marks between them. Does not know what follows one.

use crc::{CRC_64_REDIS, Crc, Table};
use std::ops::RangeInclusive;

pub(crate) static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// The versions of payloads that are accepted. Up to Redis 8.8; Valkey 7 and 8 write 11.
pub(crate) const REDIS_VERSIONS: RangeInclusive<u16> = 1..=14;
/// Valkey 9. Types from 22 on and marks below 244 mean something else than in Redis.
pub(crate) const VALKEY_VERSION: u16 = 80;

/// Whose encoding is used where Redis and Valkey differ, which is only for hashes with expiring fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    /// That of Redis 7.4 and later.
    #[default]
    Redis,
    /// That of Valkey 9.
    Valkey,
}

/// Types of values.
pub(crate) mod kind {
    pub(crate) const STRING: u8 = 0;
    pub(crate) const LIST: u8 = 1;
    pub(crate) const SET: u8 = 2;
    pub(crate) const SORTED_TEXT: u8 = 3;
    pub(crate) const HASH: u8 = 4;
    pub(crate) const SORTED: u8 = 5;
    pub(crate) const MODULE: u8 = 7;
    pub(crate) const HASH_ZIPMAP: u8 = 9;
    pub(crate) const LIST_ZIPLIST: u8 = 10;
    pub(crate) const SET_INTSET: u8 = 11;
    pub(crate) const SORTED_ZIPLIST: u8 = 12;
    pub(crate) const HASH_ZIPLIST: u8 = 13;
    pub(crate) const LIST_OF_ZIPLISTS: u8 = 14;
    pub(crate) const STREAM: u8 = 15;
    pub(crate) const HASH_LISTPACK: u8 = 16;
    pub(crate) const SORTED_LISTPACK: u8 = 17;
    pub(crate) const LIST_OF_LISTPACKS: u8 = 18;
    /// Each later type of stream has all that the one before it has.
    pub(crate) const STREAM_COUNTERS: u8 = 19;
    pub(crate) const SET_LISTPACK: u8 = 20;
    pub(crate) const STREAM_ACTIVE: u8 = 21;
    pub(crate) const VALKEY_EXPIRING: u8 = 22;
    /// Hashes with expiry as the candidates for Redis 7.4 wrote them.
    pub(crate) const EARLY_EXPIRING: u8 = 22;
    pub(crate) const EARLY_EXPIRING_LISTPACK: u8 = 23;
    pub(crate) const EXPIRING: u8 = 24;
    pub(crate) const EXPIRING_LISTPACK: u8 = 25;
    pub(crate) const STREAM_PRODUCERS: u8 = 26;
    pub(crate) const STREAM_RELEASED: u8 = 27;
    pub(crate) const ARRAY: u8 = 28;
}

/// What may stand where a type does.
pub(crate) mod mark {
    pub(crate) const VALKEY_SLOT_IMPORT: u8 = 243;
    pub(crate) const KEY_METADATA: u8 = 243;
    pub(crate) const SLOT_SIZES: u8 = 244;
    pub(crate) const LIBRARY: u8 = 245;
    pub(crate) const MODULE_DATA: u8 = 247;
    pub(crate) const IDLE: u8 = 248;
    pub(crate) const FREQUENCY: u8 = 249;
    pub(crate) const AUX: u8 = 250;
    pub(crate) const SIZES: u8 = 251;
    pub(crate) const EXPIRY_MS: u8 = 252;
    pub(crate) const EXPIRY_SECONDS: u8 = 253;
    pub(crate) const DATABASE: u8 = 254;
    pub(crate) const END: u8 = 255;
}

/// Flags of an entry of a stream.
pub(crate) mod flag {
    pub(crate) const DELETED: i64 = 1;
    /// Its names are those at the head of its node.
    pub(crate) const SAME_NAMES: i64 = 2;
}

/// The integer that is written exactly so.
pub(crate) fn integer_of(text: &[u8]) -> Option<i64> {
    if text.len() > 20 || !matches!(text, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]) {
        return None;
    }
    std::str::from_utf8(text).ok()?.parse().ok()
}
