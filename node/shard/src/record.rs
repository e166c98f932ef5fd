//! How one key lies in memory: a run of bytes, read in place.
//!
//! ```text
//!   flags 1 | rank 8 | key length | value length | [expiry 8] | key | value | [miss cost 2] | up to 3 bytes of room
//! ```
//! Lengths are variable: one byte below 128. A value that is too long to be moved around lies elsewhere, and its number
//! stands here instead, or its place on the device. Knows neither where records are nor what a rank means.

use predis_policy::{MissCost, Rank};

use crate::tier::Resident;
use crate::types::Kind;

/// Records begin and end at multiples of this.
pub(crate) const UNIT_BYTES: usize = 4;

/// Flags and rank.
pub(crate) const HEAD_BYTES: usize = 9;
const EXPIRY_BYTES: usize = 8;
const MISS_COST_BYTES: usize = 2;

/// Nobody's any more.
const DEAD: u8 = 1;
/// There is room for an expiry.
const EXPIRES: u8 = 2;
/// The value lies elsewhere.
const APART: u8 = 4;
/// The value is followed by the cost of a miss.
const HAS_MISS_COST: u8 = 8;
/// From this bit on, the flags hold the form: 0 and 1 for strings, and the number of a collection's type plus 1.
const FORM_SHIFT: u32 = 4;
const FORM: u8 = u8::MAX << FORM_SHIFT;

/// What a record's value is, as its flags have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Form(u8);

impl Form {
    pub(crate) const STRING: Form = Form(0);
    /// A string that was changed in place since it was set.
    pub(crate) const CHANGED: Form = Form(1 << FORM_SHIFT);

    pub(crate) fn of(kind: Kind) -> Form {
        Form((kind.number() as u8 + 1) << FORM_SHIFT)
    }

    #[inline]
    pub(crate) fn is_string(self) -> bool {
        self.0 <= Form::CHANGED.0
    }

    /// The type of a collection.
    pub(crate) fn kind(self) -> Option<Kind> {
        Kind::numbered((self.0 >> FORM_SHIFT).saturating_sub(1).into())
    }
}

/// In place of an expiry: never.
const NEVER: u64 = u64::MAX;

/// What a record is made of.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Parts<'a> {
    pub(crate) rank: Rank,
    pub(crate) key: &'a [u8],
    /// The value, or the number of one that lies elsewhere.
    pub(crate) payload: &'a [u8],
    pub(crate) is_apart: bool,
    pub(crate) form: Form,
    /// In milliseconds since the Unix epoch.
    pub(crate) expire_at_ms: Option<u64>,
    pub(crate) miss_cost: MissCost,
}

fn length_bytes(length: usize) -> usize {
    (64 - (length as u64 | 1).leading_zeros() as usize).div_ceil(7)
}

/// Returns the size of a record without a miss cost, given the lengths of its key and its payload.
pub(crate) fn size_bytes(key: usize, payload: usize, expires: bool) -> usize {
    unpadded_bytes(key, payload, expires).next_multiple_of(UNIT_BYTES)
}

fn unpadded_bytes(key: usize, payload: usize, expires: bool) -> usize {
    let expiry = if expires { EXPIRY_BYTES } else { 0 };
    HEAD_BYTES + length_bytes(key) + length_bytes(payload) + expiry + key + payload
}

/// Puts something at the front of `out`, which then begins behind it.
#[inline]
fn put<'o>(bytes: &[u8], out: &'o mut [u8]) -> &'o mut [u8] {
    let (here, behind) = out.split_at_mut(bytes.len());
    here.copy_from_slice(bytes);
    behind
}

/// The length that stands there, and where it ends.
#[cold]
fn length_at(bytes: &[u8], mut at: usize) -> (usize, usize) {
    let (mut length, mut shift) = (0, 0);
    loop {
        length |= usize::from(bytes[at] & 0x7f) << shift;
        if bytes[at] < 0x80 {
            return (length, at + 1);
        }
        (at, shift) = (at + 1, shift + 7);
    }
}

fn put_length(mut length: usize, mut out: &mut [u8]) -> &mut [u8] {
    while length >= 0x80 {
        out = put(&[length as u8 | 0x80], out);
        length >>= 7;
    }
    put(&[length as u8], out)
}

impl Parts<'_> {
    /// What it takes, in bytes.
    pub(crate) fn size_bytes(&self) -> usize {
        let size_bytes = unpadded_bytes(self.key.len(), self.payload.len(), self.expire_at_ms.is_some());
        (size_bytes + usize::from(!self.miss_cost.is_empty()) * MISS_COST_BYTES).next_multiple_of(UNIT_BYTES)
    }

    /// Writes the record; `out` has its size.
    pub(crate) fn write(&self, out: &mut [u8]) {
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        let flags = flag(self.expire_at_ms.is_some(), EXPIRES)
            | flag(self.is_apart, APART)
            | flag(!self.miss_cost.is_empty(), HAS_MISS_COST)
            | self.form.0;
        let out = put(&[flags], out);
        let out = put(&self.rank.bits().to_le_bytes(), out);
        let out = put_length(self.key.len(), out);
        let mut out = put_length(self.payload.len(), out);
        if let Some(at) = self.expire_at_ms {
            out = put(&at.to_le_bytes(), out);
        }
        let out = put(self.key, out);
        let mut padding = put(self.payload, out);
        if !self.miss_cost.is_empty() {
            padding = put(&self.miss_cost.to_bytes(), padding);
        }
        padding.fill(0);
    }
}

fn word(bytes: &[u8]) -> u64 {
    bytes.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// A record as it lies; `bytes` may go on behind it.
#[derive(Clone, Copy)]
pub(crate) struct Record<'a> {
    bytes: &'a [u8],
    /// Where the expiry stands, if there is room for one, and otherwise the key.
    body: usize,
    key: usize,
    payload: usize,
}

impl<'a> Record<'a> {
    #[inline]
    pub(crate) fn new(bytes: &'a [u8]) -> Record<'a> {
        // Most are short: then each length is a byte.
        match bytes[HEAD_BYTES..] {
            [key @ ..0x80, payload @ ..0x80, ..] => {
                Record { bytes, body: HEAD_BYTES + 2, key: key.into(), payload: payload.into() }
            }
            [key @ ..0x80, low, high @ ..0x80, ..] => {
                let payload = usize::from(low & 0x7f) | usize::from(high) << 7;
                Record { bytes, body: HEAD_BYTES + 3, key: key.into(), payload }
            }
            _ => {
                let (key, body) = length_at(bytes, HEAD_BYTES);
                let (payload, body) = length_at(bytes, body);
                Record { bytes, body, key, payload }
            }
        }
    }

    fn has(self, flag: u8) -> bool {
        self.bytes[0] & flag != 0
    }

    pub(crate) fn is_dead(self) -> bool {
        self.has(DEAD)
    }

    pub(crate) fn is_apart(self) -> bool {
        self.has(APART)
    }

    /// Where its string lies, if that is on the device.
    #[inline]
    pub(crate) fn resident(self) -> Option<Resident> {
        if self.is_apart() { Resident::of(self.key(), self.payload()) } else { None }
    }

    pub(crate) fn form(self) -> Form {
        Form(self.bytes[0] & FORM)
    }

    pub(crate) fn has_expiry_room(self) -> bool {
        self.has(EXPIRES)
    }

    pub(crate) fn rank(self) -> Rank {
        rank(self.bytes)
    }

    fn key_at(self) -> usize {
        self.body + if self.has(EXPIRES) { EXPIRY_BYTES } else { 0 }
    }

    #[inline]
    pub(crate) fn key(self) -> &'a [u8] {
        let at = self.key_at();
        &self.bytes[at..at + self.key]
    }

    #[inline]
    pub(crate) fn payload(self) -> &'a [u8] {
        let at = self.key_at() + self.key;
        &self.bytes[at..at + self.payload]
    }

    #[inline]
    pub(crate) fn expire_at_ms(self) -> Option<u64> {
        let at = if self.has(EXPIRES) { word(&self.bytes[self.body..]) } else { NEVER };
        Some(at).filter(|at| *at != NEVER)
    }

    fn payload_end(self) -> usize {
        self.key_at() + self.key + self.payload
    }

    #[inline]
    pub(crate) fn miss_cost(self) -> MissCost {
        if self.has(HAS_MISS_COST) {
            let at = self.payload_end();
            MissCost::from_bytes([self.bytes[at], self.bytes[at + 1]])
        } else {
            MissCost::UNKNOWN
        }
    }

    pub(crate) fn size_bytes(self) -> usize {
        (self.payload_end() + usize::from(self.has(HAS_MISS_COST)) * MISS_COST_BYTES)
            .next_multiple_of(UNIT_BYTES)
    }

    /// Returns the encoded record, including its padding.
    #[inline]
    pub(crate) fn as_bytes(self) -> &'a [u8] {
        &self.bytes[..self.size_bytes()]
    }

    /// Returns the size without the miss cost. Budgets charge this, so a key takes the same of them on every node.
    pub(crate) fn charged_bytes(self) -> usize {
        self.payload_end().next_multiple_of(UNIT_BYTES)
    }

    /// As it was written.
    pub(crate) fn parts(self) -> Parts<'a> {
        Parts {
            rank: self.rank(),
            key: self.key(),
            payload: self.payload(),
            is_apart: self.is_apart(),
            form: self.form(),
            // With the room for one where there is none now: it counts in what the entry costs.
            expire_at_ms: self.has(EXPIRES).then(|| word(&self.bytes[self.body..])),
            miss_cost: self.miss_cost(),
        }
    }
}

/// A record's rank.
pub(crate) fn rank(bytes: &[u8]) -> Rank {
    Rank::from_bits(word(&bytes[1..]))
}

/// Marks a record as nobody's.
pub(crate) fn kill(bytes: &mut [u8]) {
    bytes[0] |= DEAD;
}

/// Changes a record's rank.
#[inline]
pub(crate) fn set_rank(bytes: &mut [u8], rank: Rank) {
    bytes[1..HEAD_BYTES].copy_from_slice(&rank.bits().to_le_bytes());
}

/// Sets a record's miss cost if it fits. Returns false if the record has to grow for it.
pub(crate) fn set_miss_cost(bytes: &mut [u8], cost: MissCost) -> bool {
    debug_assert!(!cost.is_empty(), "the record would no longer have the size of its parts");
    let record = Record::new(bytes);
    let at = record.payload_end();
    let fits = at + MISS_COST_BYTES <= record.size_bytes();
    if fits {
        bytes[0] |= HAS_MISS_COST;
        put(&cost.to_bytes(), &mut bytes[at..]);
    }
    fits
}

/// Returns true if the record stores a miss cost.
#[inline]
pub(crate) fn has_miss_cost(bytes: &[u8]) -> bool {
    bytes[0] & HAS_MISS_COST != 0
}

/// Returns true if the record has a field for an expiry time.
#[inline]
pub(crate) fn may_expire(bytes: &[u8]) -> bool {
    bytes[0] & EXPIRES != 0
}

/// A record's value, to be changed where it lies.
#[inline]
pub(crate) fn payload_mut(bytes: &mut [u8]) -> &mut [u8] {
    let record = Record::new(bytes);
    let (at, len) = (record.key_at() + record.key, record.payload);
    &mut bytes[at..at + len]
}

/// Puts a string in place of a value of the same length that lies here, if the expiry fits, too; whether it did.
#[inline(always)]
pub(crate) fn overwrite(bytes: &mut [u8], payload: &[u8], expire_at_ms: Option<u64>) -> bool {
    let record = Record::new(bytes);
    let (body, at) = (record.body, record.key_at() + record.key);
    if record.payload != payload.len() || record.is_apart() || record.has(EXPIRES) != expire_at_ms.is_some() {
        return false;
    }
    bytes[0] &= !FORM;
    if let Some(expire_at_ms) = expire_at_ms {
        bytes[body..body + EXPIRY_BYTES].copy_from_slice(&expire_at_ms.to_le_bytes());
    }
    bytes[at..at + payload.len()].copy_from_slice(payload);
    true
}

/// Changes a record's expiry if there is room for one; whether there was.
pub(crate) fn set_expiry(bytes: &mut [u8], at: Option<u64>) -> bool {
    let record = Record::new(bytes);
    let (has_room, body) = (record.has(EXPIRES), record.body);
    if has_room {
        bytes[body..body + EXPIRY_BYTES].copy_from_slice(&at.unwrap_or(NEVER).to_le_bytes());
    }
    has_room || at.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn what_is_written_is_read(
            key in prop::collection::vec(any::<u8>(), 0..300),
            payload in prop::collection::vec(any::<u8>(), 0..300),
            (is_apart, form, rank) in any::<(bool, u8, u64)>(),
            miss_cost in prop_oneof![Just(0), any::<u8>()].prop_map(MissCost::from_level),
            expire_at_ms in prop::option::of(0..u64::MAX),
        ) {
            let (rank, form) = (Rank::from_bits(rank), Form(form & FORM));
            let parts = Parts { rank, key: &key, payload: &payload, is_apart, form, expire_at_ms, miss_cost };
            let mut bytes = vec![7; parts.size_bytes()];
            parts.write(&mut bytes);
            bytes.extend_from_slice(b"the next one");
            let bytes = &mut bytes[..];
            let record = Record::new(bytes);
            prop_assert_eq!(record.size_bytes(), parts.size_bytes());
            prop_assert_eq!((record.key(), record.payload(), record.rank()), (&key[..], &payload[..], rank));
            prop_assert_eq!((record.is_apart(), record.form(), record.is_dead()), (is_apart, form, false));
            prop_assert_eq!(record.expire_at_ms(), expire_at_ms);
            prop_assert_eq!(set_expiry(bytes, Some(5)), expire_at_ms.is_some());
            let other = vec![1; payload.len()];
            prop_assert!(!overwrite(bytes, b"x".repeat(payload.len() + 1).as_slice(), expire_at_ms));
            let fits = !is_apart && expire_at_ms.is_some();
            prop_assert_eq!(overwrite(bytes, &other, Some(6)), fits);
            if fits {
                let record = Record::new(bytes);
                prop_assert_eq!((record.payload(), record.expire_at_ms()), (&other[..], Some(6)));
                prop_assert!(record.form() == Form::STRING && record.key() == key && set_expiry(bytes, Some(5)));
            }
            prop_assert_eq!(Record::new(bytes).miss_cost(), miss_cost);
            let stated = MissCost::from_micros(500);
            let expected = if set_miss_cost(bytes, stated) { stated } else { MissCost::UNKNOWN };
            prop_assert_eq!(Record::new(bytes).miss_cost(), expected);
            prop_assert_eq!(Record::new(bytes).size_bytes(), parts.size_bytes());
            set_rank(bytes, Rank::default());
            kill(bytes);
            let record = Record::new(bytes);
            prop_assert_eq!(record.expire_at_ms(), expire_at_ms.map(|_| 5));
            prop_assert!(record.is_dead() && record.rank() == Rank::default() && record.key() == key);
            prop_assert!(set_expiry(bytes, None) && Record::new(bytes).expire_at_ms().is_none());
        }
    }
}
