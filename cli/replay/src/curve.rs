//! Computes miss ratio curves, with one pass over the trace for each cache size.

use super::args::ReplayArgs;
use super::error::ReplayError;
use super::survey::Survey;
use super::{Run, pass};

/// The sizes, in thousandths of a percent of the footprint: four for each power of ten, as far apart from each other on a
/// logarithmic scale.
const SIZES: [u64; 13] =
    [100, 178, 316, 562, 1_000, 1_778, 3_162, 5_623, 10_000, 17_783, 31_623, 56_234, 100_000];

/// One policy's.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Curve {
    /// The policy's name.
    pub(super) name: &'static str,
    /// Its points, from left to right.
    pub(super) points: Vec<(f64, f64)>,
}

/// All policies' curves: the cache size in percent of the footprint, and the share of requests that missed.
pub(super) fn curves(args: &ReplayArgs, survey: &Survey) -> Result<Vec<Curve>, ReplayError> {
    let footprint = survey.footprint.unwrap_or(0);
    let empty = |contender: super::Contender| Curve { name: contender.name(), points: Vec::new() };
    let mut curves: Vec<Curve> = args.contenders().into_iter().map(empty).collect();
    let mut before = 0;
    for (at, size) in SIZES.into_iter().enumerate() {
        let share = u128::from(footprint) * u128::from(size) / u128::from(SIZES[SIZES.len() - 1]);
        let cache_size = u64::try_from(share).unwrap_or(footprint);
        // Shares of a small footprint may come to the same.
        if cache_size == before {
            continue;
        }
        before = cache_size;
        let doing = format!("size {} of {}", at + 1, SIZES.len());
        let (runs, _) = pass(args, cache_size, survey, doing)?;
        let percent = 100.0 * cache_size as f64 / footprint as f64;
        let miss_ratios = runs.iter().map(Run::tally).map(|tally| 1.0 - tally.hit_ratio());
        curves.iter_mut().zip(miss_ratios).for_each(|(curve, ratio)| curve.points.push((percent, ratio)));
    }
    Ok(curves)
}
