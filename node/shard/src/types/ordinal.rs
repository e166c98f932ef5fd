//! Integers as few bytes that sort as the integers do, none being the beginning of another.
//!
//! ```text
//!   0 to 111: 0x80 + n        others: 0xf0 + how many bytes follow, the highest first        -1 - n: the bytes of n, inverted
//! ```
//! Bytes that are no such number are read as some number.

use std::ops::Deref;

use smallvec::SmallVec;

/// Bytes that are put together, mostly few.
pub(super) type Short = SmallVec<u8, 48>;

const SMALL: u8 = 0x80;
const LARGE: u8 = 0xf0;

/// The longest encoding of one number.
const MAX_BYTES: usize = 9;

/// The encodings of `N` numbers, one after the other, on the stack.
pub(super) struct Encoded<const N: usize> {
    bytes: [[u8; MAX_BYTES]; N],
    len: usize,
}

impl<const N: usize> Deref for Encoded<N> {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes.as_flattened()[..self.len]
    }
}

#[inline]
pub(super) fn encode<const N: usize>(numbers: [u64; N]) -> Encoded<N> {
    let mut bytes = [[0; MAX_BYTES]; N];
    let mut len = 0;
    for number in numbers {
        let out = &mut bytes.as_flattened_mut()[len..][..MAX_BYTES];
        if number < u64::from(LARGE - SMALL) {
            out[0] = SMALL + number as u8;
            len += 1;
        } else {
            // All eight bytes are written, because a copy of fixed size is faster. The next number overwrites the excess.
            let zero_bytes = number.leading_zeros() / 8;
            out[0] = LARGE + 8 - zero_bytes as u8;
            out[1..].copy_from_slice(&(number << (8 * zero_bytes)).to_be_bytes());
            len += MAX_BYTES - zero_bytes as usize;
        }
    }
    Encoded { bytes, len }
}

#[inline]
pub(super) fn put(number: u64, out: &mut Short) {
    encode([number]).iter().for_each(|byte| out.push(*byte));
}

#[inline]
pub(super) fn take(bytes: &mut &[u8]) -> u64 {
    take_inverted_by(0, bytes)
}

#[inline]
fn take_inverted_by(mask: u8, bytes: &mut &[u8]) -> u64 {
    let first = bytes.split_off_first().map_or(SMALL, |first| first ^ mask);
    let Some(len) = first.checked_sub(LARGE) else { return (first & !SMALL).into() };
    let rest = bytes.split_off(..usize::from(len)).unwrap_or_default();
    rest.iter().fold(0, |number, byte| number << 8 | u64::from(byte ^ mask))
}

#[inline]
pub(super) fn signed(number: i64) -> Encoded<1> {
    let mask = number >> 63;
    let Encoded { bytes: [bytes], len } = encode([(number ^ mask) as u64]);
    Encoded { bytes: [bytes.map(|byte| byte ^ mask as u8)], len }
}

#[inline]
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_encoding_is_the_one_that_backups_have() {
        assert_eq!(*encode([0, 111, 112, 256]), [0x80, 0xef, 0xf1, 112, 0xf2, 1, 0]);
        assert_eq!(*encode([u64::MAX; 2]), [[0xf8, 255, 255, 255, 255, 255, 255, 255, 255]; 2].concat());
        assert_eq!([&*signed(-1), &*signed(-257)], [&[0x7f][..], &[0x0d, 0xfe, 0xff]]);
    }

    #[test]
    fn numbers_of_every_length_keep_their_order_and_come_back() {
        let around_powers = (0..63).flat_map(|bits| [(1 << bits) - 1, 1 << bits]).chain([111, 112, i64::MAX]);
        let mut numbers: Vec<i64> = around_powers.flat_map(|number| [number, !number]).collect();
        numbers.sort_unstable();
        assert!(numbers.iter().map(|number| signed(*number).to_vec()).is_sorted());
        for number in numbers {
            assert_eq!(take_signed(&mut &*signed(number)), number);
        }
    }
}
