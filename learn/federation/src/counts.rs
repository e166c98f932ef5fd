//! Converts a model to integers that can be added up, and their sum back to a model.

use predis_policy::Model;
use predis_types::Rng;

/// The integer that stands for a length of 1.
const SCALE: f64 = (1u64 << 32) as f64;

/// A sum of this many standard deviations is not noise, in any of the cells.
const SIGNIFICANT_DEVIATIONS: f64 = 5.0;

/// Returns the cells scaled to a Euclidean length of 1, which bounds a participant's influence on the sum.
fn unit(model: &Model) -> impl Iterator<Item = f64> {
    let length = model.cells().map(|cell| f64::from(cell).powi(2)).sum::<f64>().sqrt();
    model.cells().map(move |cell| f64::from(cell) / length)
}

/// Draws from the standard normal distribution (Box and Muller).
fn normal(rng: &mut dyn Rng) -> f64 {
    let mut uniform = || (rng.next_u64() | 1) as f64 / u64::MAX as f64;
    (-2.0 * uniform().ln()).sqrt() * (std::f64::consts::TAU * uniform()).cos()
}

/// Returns a participant's contribution. The noise is rounded separately, so that the lowest bits reveal nothing about the
/// cell.
pub(crate) fn contribution(model: &Model, deviation: f64, rng: &mut dyn Rng) -> Vec<i64> {
    unit(model).map(|cell| (cell * SCALE) as i64 + (normal(rng) * deviation * SCALE).round() as i64).collect()
}

/// Returns the mean of `count` contributions. A cell that is lost in their noise tends towards the built-in model.
pub(crate) fn mean(sum: &[i64], count: usize, deviation: f64) -> Option<Model> {
    let (start, noise) = (Model::start(), deviation.powi(2) / count as f64);
    let cells = sum.iter().zip(unit(&start)).map(|(sum, usual)| {
        let seen = *sum as f64 / SCALE / count as f64;
        let trust = if seen >= SIGNIFICANT_DEVIATIONS * noise.sqrt() {
            1.0
        } else {
            usual.powi(2) / (usual.powi(2) + SIGNIFICANT_DEVIATIONS * SIGNIFICANT_DEVIATIONS * noise)
        };
        (usual + trust * (seen - usual)).max(0.0) as f32
    });
    Model::from_cells(cells.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use predis_types::SplitMix64;

    #[test]
    fn a_contribution_is_bounded_and_has_the_noise_that_is_accounted() {
        let squares = |deviation| -> f64 {
            let cells = contribution(&Model::start(), deviation, &mut SplitMix64::new(1));
            cells.iter().map(|cell| (*cell as f64 / SCALE).powi(2)).sum()
        };
        assert!((0.999..=1.0).contains(&squares(0.0)));
        assert!(((squares(3.0) / Model::BYTES as f64).sqrt() - 3.0).abs() < 0.05);
    }
}
