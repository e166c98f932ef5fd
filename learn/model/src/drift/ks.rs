//! The two-sample Kolmogorov-Smirnov test, with the exact p-value.

/// With more samples, the exact p-value takes too long.
pub const MAX_SAMPLES: usize = 10_000;

/// The result of the test.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct KolmogorovSmirnov {
    /// The distance between the distributions, from 0 to 1.
    pub statistic: f64,
    /// The probability that samples of one distribution are this far apart.
    pub p_value: f64,
}

/// Compares two samples. Returns `None` if one is empty, has more than [`MAX_SAMPLES`], or contains NaN.
pub fn kolmogorov_smirnov(one: &[f64], other: &[f64]) -> Option<KolmogorovSmirnov> {
    let statistic = distance(one, other)?;
    let (m, n) = (one.len() as u64, other.len() as u64);
    let furthest = (statistic * (m * n) as f64).round() as u64;
    Some(KolmogorovSmirnov { statistic, p_value: chance(m.max(n), m.min(n), furthest) })
}

/// Returns only the statistic, which is quick to compute.
pub fn distance(one: &[f64], other: &[f64]) -> Option<f64> {
    let fits = |samples: &[f64]| {
        (1..=MAX_SAMPLES).contains(&samples.len()) && !samples.iter().any(|sample| sample.is_nan())
    };
    (fits(one) && fits(other)).then(|| furthest(one, other) as f64 / (one.len() * other.len()) as f64)
}

/// Like [`distance`], but a value counts as equal to any other within a factor of `tolerance`. It is 0 for an empty sample.
pub(super) fn distance_beyond(tolerance: f64, one: &[f64], other: &[f64]) -> f64 {
    if one.is_empty() || other.is_empty() {
        return 0.0;
    }
    let [one, other] = [one, other].map(sorted);
    let share_up_to = |samples: &[f64], limit: f64| {
        samples.partition_point(|sample| *sample <= limit) as f64 / samples.len() as f64
    };
    let excess = |lower: &[f64], higher: &[f64]| {
        let at = |value: &f64| share_up_to(lower, *value) - share_up_to(higher, value * tolerance);
        lower.iter().map(at).fold(0.0, f64::max)
    };
    excess(&one, &other).max(excess(&other, &one))
}

fn sorted(samples: &[f64]) -> Vec<f64> {
    let mut samples = samples.to_vec();
    samples.sort_unstable_by(f64::total_cmp);
    samples
}

/// Returns the largest distance between the distributions, multiplied by the sizes of both samples.
fn furthest(one: &[f64], other: &[f64]) -> u64 {
    let (one, other) = (sorted(one), sorted(other));
    let (mut below, mut others, mut furthest) = (0, 0, 0);
    while below < one.len() && others < other.len() {
        let next = one[below].min(other[others]);
        below += one[below..].iter().take_while(|sample| **sample <= next).count();
        others += other[others..].iter().take_while(|sample| **sample <= next).count();
        furthest = furthest.max((below * other.len()).abs_diff(others * one.len()));
    }
    furthest as u64
}

/// Returns the p-value. Samples of one distribution are a random path between opposite corners of a grid, and the p-value is
/// the share of paths that get this far from the diagonal. Of the paths to a point, the share `x / (x + y)` comes from the
/// left.
fn chance(m: u64, n: u64, furthest: u64) -> f64 {
    if furthest == 0 {
        return 1.0;
    }
    // For each point of the last column that is near the diagonal, the share of the paths to it that have been far from it.
    let mut far = vec![1.0; n as usize + 1];
    for x in 0..=m {
        let lowest = (x * n + 1).saturating_sub(furthest).div_ceil(m).min(n + 1);
        let highest = ((x * n + furthest - 1) / m).min(n);
        let mut below = 1.0;
        for y in lowest..=highest {
            let at = &mut far[y as usize];
            below = if x + y == 0 { 0.0 } else { (x as f64 * *at + y as f64 * below) / (x + y) as f64 };
            *at = below;
        }
        if lowest > highest {
            return 1.0;
        }
    }
    far[n as usize].clamp(0.0, 1.0)
}
