//! The inner loops of the distances. `pulp` chooses the vector instructions when the program runs.

use pulp::{Arch, Simd, WithSimd};

const CACHE_LINE_BYTES: usize = 64;

/// Starts loading a slice into the processor's cache, so that several misses overlap.
#[inline]
pub(super) fn prefetch<T>(items: &[T]) {
    let lines = items.as_ptr_range().start.addr() / CACHE_LINE_BYTES
        ..items.as_ptr_range().end.addr().div_ceil(CACHE_LINE_BYTES);
    #[cfg(target_arch = "x86_64")]
    if let Some(sse) = pulp::core_arch::x86::Sse::try_new() {
        for line in lines {
            sse._mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(std::ptr::without_provenance(
                line * CACHE_LINE_BYTES,
            ));
        }
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = lines;
}

/// Returns the dot product of `query` and each row.
pub(super) fn dot_products<const N: usize>(arch: Arch, query: &[f32], rows: [&[f32]; N]) -> [f32; N] {
    arch.dispatch(Sums::<N, false> { query, rows })
}

/// Returns the square of the Euclidean distance between `query` and each row.
pub(super) fn squared_distances<const N: usize>(arch: Arch, query: &[f32], rows: [&[f32]; N]) -> [f32; N] {
    arch.dispatch(Sums::<N, true> { query, rows })
}

/// Returns the dot product of two rows of bytes. It cannot overflow within the limit on dimensions.
#[inline]
pub(super) fn byte_dot_product(arch: Arch, left: &[i8], right: &[i8]) -> i32 {
    arch.dispatch(ByteSum(left, right))
}

struct ByteSum<'a>(&'a [i8], &'a [i8]);

impl WithSimd for ByteSum<'_> {
    type Output = i32;

    // The compiler vectorizes this loop with the chosen instructions.
    #[inline(always)]
    fn with_simd<S: Simd>(self, _: S) -> i32 {
        let mut sum = 0;
        for (left, right) in self.0.iter().zip(self.1) {
            sum += i32::from(*left) * i32::from(*right);
        }
        sum
    }
}

/// Reading several rows at once lets their cache misses overlap. A row's result does not depend on `N`.
struct Sums<'a, const N: usize, const OF_DIFFERENCES: bool> {
    query: &'a [f32],
    rows: [&'a [f32]; N],
}

impl<const N: usize, const OF_DIFFERENCES: bool> WithSimd for Sums<'_, N, OF_DIFFERENCES> {
    type Output = [f32; N];

    // A closure would not be compiled with the chosen instructions, so the arithmetic is in plain loops.
    #[inline(always)]
    fn with_simd<S: Simd>(self, simd: S) -> [f32; N] {
        let pairs = S::as_simd_f32s(self.query).0.as_chunks::<2>().0;
        let mut row_pairs = [pairs; N];
        for (row_pairs, row) in row_pairs.iter_mut().zip(self.rows) {
            *row_pairs = &S::as_simd_f32s(row).0.as_chunks::<2>().0[..pairs.len()];
        }
        // Two sums for each row hide the latency of an addition.
        let mut sums = [[simd.splat_f32s(0.0); 2]; N];
        for (at, pair) in pairs.iter().enumerate() {
            for row in 0..N {
                for half in 0..2 {
                    let mut factors = [pair[half], row_pairs[row][at][half]];
                    if OF_DIFFERENCES {
                        factors = [simd.sub_f32s(factors[0], factors[1]); 2];
                    }
                    sums[row][half] = simd.mul_add_e_f32s(factors[0], factors[1], sums[row][half]);
                }
            }
        }
        let done = size_of_val(pairs) / size_of::<f32>();
        let mut totals = [0.0; N];
        for row in 0..N {
            totals[row] = simd.reduce_sum_f32s(simd.add_f32s(sums[row][0], sums[row][1]));
            for (left, right) in self.query[done..].iter().zip(&self.rows[row][done..]) {
                totals[row] += if OF_DIFFERENCES { (left - right) * (left - right) } else { left * right };
            }
        }
        totals
    }
}
