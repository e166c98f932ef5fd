//! Integers as few bytes that sort as the integers do, none being the beginning of another.
//!
//! ```text
//!   0 to 111: 0x80 + n        others: 0xf0 + how many bytes follow, the highest first        -1 - n: the bytes of n, inverted
//! ```
//! Bytes that are no such number are read as some number.

use smallvec::SmallVec;

/// Bytes that are put together, mostly few.
pub(super) type Short = SmallVec<[u8; 48]>;

const SMALL: u8 = 0x80;
const LARGE: u8 = 0xf0;

pub(super) fn put(number: u64, out: &mut Short) {
    if number < u64::from(LARGE - SMALL) {
        return out.push(SMALL + number as u8);
    }
    let bytes = &number.to_be_bytes()[number.leading_zeros() as usize / 8..];
    out.push(LARGE + bytes.len() as u8);
    out.extend_from_slice(bytes);
}

pub(super) fn take(bytes: &mut &[u8]) -> u64 {
    take_inverted_by(0, bytes)
}

fn take_inverted_by(mask: u8, bytes: &mut &[u8]) -> u64 {
    let first = bytes.split_off_first().map_or(SMALL, |first| first ^ mask);
    let Some(len) = first.checked_sub(LARGE) else { return (first & !SMALL).into() };
    let rest = bytes.split_off(..usize::from(len)).unwrap_or_default();
    rest.iter().fold(0, |number, byte| number << 8 | u64::from(byte ^ mask))
}

pub(super) fn signed(number: i64) -> Short {
    let (mask, mut out) = (number >> 63, Short::new());
    put((number ^ mask) as u64, &mut out);
    out.iter_mut().for_each(|byte| *byte ^= mask as u8);
    out
}

pub(super) fn take_signed(bytes: &mut &[u8]) -> i64 {
    let mask = -i64::from(bytes.first() < Some(&SMALL));
    take_inverted_by(mask as u8, bytes) as i64 ^ mask
}

/// The bytes of a number of fixed width without the zeros at their end, which sort as all of them do.
pub(super) fn trimmed(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)]
}

/// The other way.
pub(super) fn padded<const N: usize>(bytes: &[u8]) -> [u8; N] {
    std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0))
}
