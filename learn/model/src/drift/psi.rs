//! The population stability index: how differently two samples fall into the same bins.

/// The minimum size of a sample.
pub const LEAST_SAMPLES: u64 = 500;

/// There are too few samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the population stability index needs at least {LEAST_SAMPLES} samples of each distribution, got {0}"
)]
pub struct TooFewSamples(pub u64);

/// Returns the index of two samples, given their counts in each bin. An empty bin counts as half a sample.
///
/// # Errors
/// Returns [`TooFewSamples`] if either is too small.
pub fn population_stability(one: &[u64], other: &[u64]) -> Result<f64, TooFewSamples> {
    let (all, all_others) = (one.iter().sum::<u64>(), other.iter().sum::<u64>());
    let fewest = all.min(all_others);
    if fewest < LEAST_SAMPLES {
        return Err(TooFewSamples(fewest));
    }
    let share = |count: u64, all: u64| if count == 0 { 0.5 / all as f64 } else { count as f64 / all as f64 };
    let bins = one.iter().zip(other).filter(|(one, other)| **one + **other > 0);
    let parts = bins.map(|(one, other)| {
        let (one, other) = (share(*one, all), share(*other, all_others));
        (other - one) * (other / one).ln()
    });
    Ok(parts.sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_samples_score_zero_and_small_ones_are_rejected() {
        assert_eq!(population_stability(&[300, 200, 0], &[600, 400, 0]), Ok(0.0));
        assert_eq!(population_stability(&[499], &[900]), Err(TooFewSamples(499)));
        assert_eq!(population_stability(&[], &[]), Err(TooFewSamples(0)));
        assert!(population_stability(&[500, 0], &[0, 500]).unwrap() > 10.0);
    }
}
