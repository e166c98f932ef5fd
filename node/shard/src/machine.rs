//! Processor-level helpers: memory prefetching, vector instructions, and comparing or summing many bytes at once.

use std::ops::RangeInclusive;

/// The size of a cache line.
pub(crate) const LINE_BYTES: usize = 64;

/// How much of a value is worth prefetching. The processor's own prefetcher fetches the rest of a longer one.
pub const MAX_PREFETCHED_BYTES: usize = 1024;

/// Returns the address of `value`, for [`prefetch_address`].
#[inline]
pub(crate) fn address_of<T>(value: &T) -> usize {
    std::ptr::from_ref(value).addr()
}

/// Prefetches the cache line that holds the start of `value`.
#[inline]
pub fn prefetch<T>(value: &T) {
    prefetch_address(address_of(value));
}

/// Prefetches the cache line that holds `address`. The address need not be valid.
#[inline]
#[allow(unsafe_code)]
pub(crate) fn prefetch_address(address: usize) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: A prefetch does not access memory observably and never faults. Every x86-64 processor has the
    // instruction.
    unsafe {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        _mm_prefetch::<_MM_HINT_T0>(std::ptr::without_provenance(address));
    }
    #[cfg(not(all(target_arch = "x86_64", not(miri))))]
    let _ = address;
}

/// Prefetches the `bytes` bytes at address `start` into the second-level cache, which can have more misses outstanding than
/// the first. The addresses need not be valid.
#[inline]
#[allow(unsafe_code)]
pub fn prefetch_range(start: usize, bytes: usize) {
    for address in (start & !(LINE_BYTES - 1)..start + bytes).step_by(LINE_BYTES) {
        #[cfg(all(target_arch = "x86_64", not(miri)))]
        // SAFETY: As in `prefetch_address`.
        unsafe {
            use std::arch::x86_64::{_MM_HINT_T1, _mm_prefetch};
            _mm_prefetch::<_MM_HINT_T1>(std::ptr::without_provenance(address));
        }
        #[cfg(not(all(target_arch = "x86_64", not(miri))))]
        let _ = address;
    }
}

/// Prefetches the cache line that holds most of element `index` of the array of `T` at address `array`.
#[inline]
pub(crate) fn prefetch_middle_of<T>(array: usize, index: usize) {
    prefetch_address(array + index * size_of::<T>() + size_of::<T>() / 2);
}

/// Up to three cache lines to prefetch, each identified by an address within it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CacheLines([usize; 3]);

impl CacheLines {
    /// Returns the first cache lines of `bytes`, limited to the first `size_bytes` bytes.
    #[inline]
    pub(crate) fn of(bytes: &[u8], size_bytes: usize) -> CacheLines {
        CacheLines::at(bytes.as_ptr().addr(), size_bytes.min(bytes.len()))
    }

    /// Returns the first cache lines of the `size_bytes` bytes at address `start`.
    #[inline]
    pub(crate) fn at(start: usize, size_bytes: usize) -> CacheLines {
        let last = size_bytes.saturating_sub(1);
        CacheLines([0, LINE_BYTES, 2 * LINE_BYTES].map(|offset| start + last.min(offset)))
    }

    /// Returns the address at which the bytes start.
    #[cfg(test)]
    pub(crate) fn start(self) -> usize {
        self.0[0]
    }

    /// Prefetches the cache lines.
    #[inline]
    pub(crate) fn prefetch(self) {
        self.0.into_iter().for_each(prefetch_address);
    }
}

/// Returns a mask in which bit `i` is set if byte `i` of the little-endian `words` equals `byte`.
#[inline]
#[allow(unsafe_code)]
pub(crate) fn match_mask(words: [u64; 2], byte: u8) -> u32 {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: Every x86-64 processor has these SSE2 instructions.
    unsafe {
        use std::arch::x86_64::{_mm_cmpeq_epi8, _mm_movemask_epi8, _mm_set_epi64x, _mm_set1_epi8};
        let all = _mm_set_epi64x(words[1] as i64, words[0] as i64);
        _mm_movemask_epi8(_mm_cmpeq_epi8(all, _mm_set1_epi8(byte as i8))) as u32
    }
    #[cfg(not(target_arch = "x86_64"))]
    words
        .into_iter()
        .flat_map(u64::to_le_bytes)
        .rev()
        .fold(0, |bits, other| bits << 1 | u32::from(other == byte))
}

/// Like [`match_mask`], for the bytes that are in a range, which must not be empty.
#[inline]
pub(crate) fn range_mask(words: [u64; 2], range: RangeInclusive<u8>) -> u32 {
    let width = range.end() - range.start();
    let excess = |word: u64| {
        u64::from_le_bytes(
            word.to_le_bytes().map(|byte| byte.wrapping_sub(*range.start()).saturating_sub(width)),
        )
    };
    match_mask(words.map(excess), 0)
}

/// Returns the sum of `bytes`, adding eight bytes at a time.
#[inline]
pub(crate) fn sum(bytes: &[u8]) -> usize {
    const EVEN_BYTES: u64 = 0x00ff_00ff_00ff_00ff;
    // Add adjacent bytes into four 16-bit lanes. The multiplication then sums the lanes into the top one.
    let sum_word = |word: u64| {
        (((word & EVEN_BYTES) + (word >> 8 & EVEN_BYTES)).wrapping_mul(0x0001_0001_0001_0001) >> 48) as usize
    };
    let (words, rest) = bytes.as_chunks::<8>();
    let last = match bytes.last_chunk() {
        // Shift out the bytes that `words` already covers. This takes two shifts because a single shift by 64 would
        // overflow.
        Some(last) => u64::from_le_bytes(*last) >> 8 >> (56 - 8 * rest.len()),
        None => rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    words.iter().map(|word| sum_word(u64::from_le_bytes(*word))).sum::<usize>() + sum_word(last)
}

/// Runs `work` with the widest vector instructions that this processor has. Only code that is inlined into it gets them, so it
/// must be marked `#[inline(always)]`, and use plain loops.
#[inline]
pub(crate) fn vectorized<R>(work: impl FnOnce() -> R) -> R {
    pulp::Arch::new().dispatch(work)
}

/// Returns the number of bits that are set.
pub(crate) fn count_ones(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    vectorized(
        #[inline(always)]
        || {
            let mut count = 0;
            for word in words {
                count += u64::from(u64::from_ne_bytes(*word).count_ones());
            }
            for byte in rest {
                count += u64::from(byte.count_ones());
            }
            count
        },
    )
}

/// Returns how many bytes at the start equal `byte`.
#[inline]
pub(crate) fn count_leading(bytes: &[u8], byte: u8) -> usize {
    const BLOCK_BYTES: usize = 128;
    let count_in = |bytes: &[u8]| {
        let (words, rest) = bytes.as_chunks::<8>();
        let equal = words.iter().take_while(|word| **word == [byte; 8]).count();
        let rest = words.get(equal).map_or(rest, |word| word);
        8 * equal + rest.iter().take_while(|other| **other == byte).count()
    };
    // Most runs are short, and would not repay the choice of instructions.
    let count = count_in(&bytes[..bytes.len().min(BLOCK_BYTES)]);
    if count < BLOCK_BYTES {
        return count;
    }
    let skipped = vectorized(
        #[inline(always)]
        || {
            let mut skipped = 0;
            for block in bytes.as_chunks::<BLOCK_BYTES>().0 {
                let mut differences = 0;
                for other in block {
                    differences |= other ^ byte;
                }
                if differences != 0 {
                    break;
                }
                skipped += BLOCK_BYTES;
            }
            skipped
        },
    );
    skipped + count_in(&bytes[skipped..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_and_leading_bytes_are_counted_at_every_length() {
        for len in 0..600 {
            let mut bytes = vec![0xf1; len];
            assert_eq!((count_ones(&bytes), count_leading(&bytes, 0xf1)), (5 * len as u64, len));
            bytes.push(0xf0);
            bytes.resize(700, 0xf1);
            assert_eq!((count_leading(&bytes, 0xf1), count_leading(&bytes, 0)), (len, 0));
        }
    }

    #[test]
    fn every_byte_is_added_once() {
        let bytes: Vec<u8> = (0..40).map(|index| 255 - index).collect();
        for prefix in (0..=40).map(|len| &bytes[..len]) {
            assert_eq!(sum(prefix), prefix.iter().map(|byte| usize::from(*byte)).sum());
        }
    }

    #[test]
    fn equal_bytes_have_their_bits() {
        let bytes: [u8; 16] = std::array::from_fn(|index| if index % 5 == 0 { 200 } else { index as u8 });
        let words = [0, 1].map(|index| u64::from_le_bytes(bytes.as_chunks().0[index]));
        assert_eq!(match_mask(words, 200), 0b1000_0100_0010_0001);
        assert_eq!(range_mask(words, 13..=200), 0b1110_0100_0010_0001);
        assert_eq!(
            (match_mask(words, 7), match_mask(words, 201), match_mask([0; 2], 0)),
            (1 << 7, 0, 0xffff)
        );
    }
}
