//! Accounts for what the rounds reveal about one participant: differential privacy of the Gaussian mechanism, composed
//! exactly.
//!
//! Gaussian mechanisms compose to one (Dong, Roth, Su: "Gaussian Differential Privacy"), whose epsilon for a given delta is
//! known (Balle, Wang: "Improving the Gaussian Mechanism for Differential Privacy").

use crate::FederationError;

/// A larger epsilon guarantees nothing, and counts as infinite.
const MAX_EPSILON: f64 = 500.0;

/// The noise of each round, and the budget of all.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Privacy {
    /// The deviation of the noise in a sum, where one participant's model has a length of 1.
    pub noise: f64,
    /// The privacy budget. A round that would exceed it is rejected.
    pub epsilon: f64,
    /// The probability that more is revealed.
    pub delta: f64,
}

impl Privacy {
    /// Returns the epsilon after one more round, given the noise of each earlier one.
    ///
    /// # Errors
    /// Returns an error if that exceeds the budget.
    pub fn spend(&self, before: impl Iterator<Item = f64>) -> Result<f64, FederationError> {
        let spent = epsilon(before.chain([self.noise]), self.delta);
        if spent <= self.epsilon {
            Ok(spent)
        } else {
            Err(FederationError::Spent { spent, budget: self.epsilon })
        }
    }
}

/// Returns the combined epsilon of rounds with these noises.
fn epsilon(noises: impl Iterator<Item = f64>, delta: f64) -> f64 {
    // Two models of length 1 without negative cells are the root of 2 apart at most.
    let mu = noises.map(|noise| 2.0 / noise.powi(2)).sum::<f64>().sqrt();
    let tail = |from: f64| 0.5 * libm::erfc(from / std::f64::consts::SQRT_2);
    let holds =
        |epsilon: f64| tail(epsilon / mu - mu / 2.0) - epsilon.exp() * tail(epsilon / mu + mu / 2.0) <= delta;
    if !holds(MAX_EPSILON) {
        return f64::INFINITY;
    }
    let halve = |(low, high): (f64, f64), _| {
        let middle = low.midpoint(high);
        if holds(middle) { (low, middle) } else { (middle, high) }
    };
    (0..60).fold((0.0, MAX_EPSILON), halve).1
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::iter::repeat_n;

    #[test]
    fn epsilon_is_that_of_a_reference_accountant() {
        // By the PLD accountant of the Python package dp-accounting, for a sensitivity of 1.
        let known = [
            (1.0, 1, 1e-6, 4.88655),
            (4.0, 10, 1e-6, 3.74722),
            (0.7, 3, 1e-5, 13.03578),
            (20.0, 365, 1e-9, 5.86996),
            (50.0, 1, 1e-5, 0.05863),
        ];
        for (noise, rounds, delta, known) in known {
            let found = epsilon(repeat_n(noise * std::f64::consts::SQRT_2, rounds), delta);
            assert!((found / known - 1.0).abs() < 0.001, "{found} {known}");
        }
    }

    #[test]
    fn the_budget_stops_the_rounds_and_a_round_without_noise_spends_all() {
        let privacy = Privacy { noise: 1.0, epsilon: 12.0, delta: 1e-6 };
        assert_eq!([0, 1, 2].map(|before| privacy.spend(repeat_n(1.0, before)).is_ok()), [true, true, false]);
        assert!(privacy.spend([0.0].into_iter()).is_err());
    }
}
