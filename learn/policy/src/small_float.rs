//! Stores an integer in a few bits, as a float with `MANTISSA` bits after its leading one.
//!
//! Codes are ordered like their values. Values below `2^(MANTISSA + 1)` are exact, and larger ones are rounded down.

/// Returns the code of a value.
#[inline]
pub(crate) fn encode<const MANTISSA: u32>(value: u64) -> u64 {
    let shift = value.max(1).ilog2().saturating_sub(MANTISSA);
    (u64::from(shift) << MANTISSA) + (value >> shift)
}

/// Returns the lowest value that has this code. A code that is too large for any value saturates.
#[inline]
pub(crate) fn decode<const MANTISSA: u32>(code: u64) -> u64 {
    let shift = (code >> MANTISSA).saturating_sub(1);
    (code - (shift << MANTISSA)).saturating_mul(1 << shift.min(63))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_rounded_down_by_less_than_one_step() {
        for value in (0..5_000).chain([1 << 20, u64::from(u32::MAX), u64::MAX]) {
            let code = encode::<3>(value);
            let decoded = decode::<3>(code);
            assert!(decoded <= value && decoded >= value - value / 8, "{value}: {decoded}");
            assert!(value >= 16 || decoded == value);
            assert!(value > u64::from(u32::MAX) || code < 256);
        }
        assert_eq!(decode::<3>(1 << 20), u64::MAX);
    }
}
