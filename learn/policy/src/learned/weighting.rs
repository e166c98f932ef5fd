//! Weighs an entry's expected hits by the cost of missing it: the factor is `(cost / typical cost) ^ exponent`.

use crate::miss_cost::MissCost;

/// Returns the factor for an entry's expected hits. It is exactly 1 for an unknown cost, and for an exponent of 0.
#[inline(always)]
pub(super) fn factor(cost: MissCost, typical: MissCost, exponent_percent: u8) -> f32 {
    let levels = i32::from(cost.or(typical).level()) - i32::from(typical.level());
    // A level is an eighth of an octave, and so is this step in the bits of a float. That is precise enough to rank by.
    let step = (1 << 23) / i32::from(MissCost::LEVELS_PER_OCTAVE) / 100;
    f32::from_bits(1f32.to_bits().wrapping_add_signed(levels * i32::from(exponent_percent) * step))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_factor_is_the_ratio_of_the_costs_raised_to_the_exponent() {
        let typical = MissCost::from_micros(20_000);
        for micros in [10, 300, 20_000, 2_000_000, 3_600_000_000] {
            for percent in [0, 50, 100] {
                let expected = (micros as f32 / 20_000.0).powf(f32::from(percent) / 100.0);
                let found = factor(MissCost::from_micros(micros), typical, percent);
                assert!((0.8..1.25).contains(&(found / expected)), "{found} for {expected}");
            }
        }
        assert_eq!(factor(MissCost::UNKNOWN, typical, 100), 1.0);
        assert_eq!(factor(MissCost::from_micros(5), typical, 0), 1.0);
    }
}
