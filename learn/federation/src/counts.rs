//! A model as whole numbers that can be added up, and their sum as a model again. Does not know who adds.

use predis_policy::Model;
use predis_types::Rng;

/// A length of 1, as a whole number.
const SCALE: f64 = (1u64 << 32) as f64;

/// A sum that is so many deviations above nothing is no noise, in any of the cells.
const CLEAR: f64 = 5.0;

/// The cells with a Euclidean length of 1: no participant moves the sum further than that.
fn unit(model: &Model) -> impl Iterator<Item = f64> {
    let length = model.cells().map(|cell| f64::from(cell).powi(2)).sum::<f64>().sqrt();
    model.cells().map(move |cell| f64::from(cell) / length)
}

/// A draw of the standard normal distribution (Box and Muller).
fn normal(rng: &mut dyn Rng) -> f64 {
    let mut uniform = || (rng.next_u64() | 1) as f64 / u64::MAX as f64;
    (-2.0 * uniform().ln()).sqrt() * (std::f64::consts::TAU * uniform()).cos()
}

/// What a participant adds. The noise is rounded by itself, so that its lowest bits say nothing of the cell.
pub(crate) fn contribution(model: &Model, deviation: f64, rng: &mut dyn Rng) -> Vec<i64> {
    unit(model).map(|cell| (cell * SCALE) as i64 + (normal(rng) * deviation * SCALE).round() as i64).collect()
}

/// The mean of so many contributions. Where a cell drowns in their noise, it leans on the model that every cache begins with.
pub(crate) fn mean(sum: &[i64], count: usize, deviation: f64) -> Option<Model> {
    let (start, noise) = (Model::start(), deviation.powi(2) / count as f64);
    let cells = sum.iter().zip(unit(&start)).map(|(sum, usual)| {
        let seen = *sum as f64 / SCALE / count as f64;
        let trust = if seen >= CLEAR * noise.sqrt() {
            1.0
        } else {
            usual.powi(2) / (usual.powi(2) + CLEAR * CLEAR * noise)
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
