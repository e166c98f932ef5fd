//! What processors do that the language has no word for: fetching memory ahead, and comparing or adding many bytes at once. Knows
//! nothing of what lies there.

/// The size of a line.
const LINE_BYTES: usize = 64;

/// Has the line of a cache fetched in which a value begins.
#[inline]
pub(crate) fn prefetch<T>(value: &T) {
    prefetch_address(std::ptr::from_ref(value).addr());
}

/// Has the line of a cache fetched in which an address is, whatever is there, or whether anything is.
#[inline]
#[allow(unsafe_code)]
pub(crate) fn prefetch_address(address: usize) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: a prefetch reads nothing and never faults; the instruction is part of every x86-64.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(std::ptr::without_provenance(address));
    }
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    let _ = address;
}

/// Some lines of a cache, by addresses in them. A processor that takes or releases a lock waits until it knows where everything
/// lies that is to be fetched: so they are found under the lock, and fetched after it.
#[derive(Clone, Copy, Debug)]
pub struct Lines([usize; 3]);

impl Lines {
    /// The first ones of so many bytes.
    #[inline]
    pub(crate) fn of(bytes: &[u8], size_bytes: usize) -> Lines {
        let start = bytes.as_ptr().addr();
        let last = size_bytes.min(bytes.len()).saturating_sub(1);
        Lines([0, LINE_BYTES, 2 * LINE_BYTES].map(|offset| start + last.min(offset)))
    }

    /// Has them fetched.
    #[inline]
    pub fn fetch(self) {
        self.0.into_iter().for_each(prefetch_address);
    }
}

/// Which bytes are this one, a bit for each.
#[inline]
#[allow(unsafe_code)]
pub(crate) fn equal(bytes: &[u8; 16], byte: u8) -> u32 {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: the instructions are part of every x86-64.
    unsafe {
        use std::arch::x86_64::{_mm_cmpeq_epi8, _mm_movemask_epi8, _mm_set_epi64x, _mm_set1_epi8};
        let all = u128::from_le_bytes(*bytes);
        let all = _mm_set_epi64x((all >> 64) as i64, all as i64);
        _mm_movemask_epi8(_mm_cmpeq_epi8(all, _mm_set1_epi8(byte as i8))) as u32
    }
    #[cfg(not(target_arch = "x86_64"))]
    bytes.iter().rev().fold(0, |bits, one| bits << 1 | u32::from(*one == byte))
}

/// The sum of some bytes, eight at a time.
#[inline]
pub(crate) fn sum(bytes: &[u8]) -> usize {
    const EVEN: u64 = 0x00ff_00ff_00ff_00ff;
    let add =
        |word: u64| (((word & EVEN) + (word >> 8 & EVEN)).wrapping_mul(0x0001_0001_0001_0001) >> 48) as usize;
    let (words, rest) = bytes.as_chunks::<8>();
    let last = match bytes.last_chunk() {
        // Two shifts: one by 64 would be none.
        Some(last) => u64::from_le_bytes(*last) >> 8 >> (56 - 8 * rest.len()),
        None => rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    words.iter().map(|word| add(u64::from_le_bytes(*word))).sum::<usize>() + add(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_is_added_once() {
        let bytes: Vec<u8> = (0..40).map(|index| 255 - index).collect();
        for some in (0..=40).map(|len| &bytes[..len]) {
            assert_eq!(sum(some), some.iter().map(|byte| usize::from(*byte)).sum());
        }
    }

    #[test]
    fn equal_bytes_have_their_bits() {
        let bytes: [u8; 16] = std::array::from_fn(|index| if index % 5 == 0 { 200 } else { index as u8 });
        assert_eq!(equal(&bytes, 200), 0b1000_0100_0010_0001);
        assert_eq!((equal(&bytes, 7), equal(&bytes, 201), equal(&[0; 16], 0)), (1 << 7, 0, 0xffff));
    }
}
