//! The thresholds of the drift tests, and their text form.

use std::str::FromStr;

/// The changes above which the tests vote for drift.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Thresholds {
    /// The Kolmogorov-Smirnov distance.
    pub distance: f64,
    /// The population stability index. A value above 0.25 is commonly considered large.
    pub stability: f64,
    /// By how many octaves the mean prediction has moved.
    pub predictions: f64,
    /// By how much the hit ratio is lower.
    pub loss: f64,
    /// By how many octaves miss costs have changed. This test needs no other to agree.
    pub costs: f64,
    /// How many tests must agree.
    pub votes: usize,
}

impl Thresholds {
    /// The default thresholds as text.
    pub const DEFAULT: &str = "distance=0.15,stability=0.25,predictions=1,loss=0.05,votes=2";

    /// The syntax of the text form.
    pub const RULE: &str = "comma-separated NAME=NUMBER pairs, each above 0: distance and loss up to 1, stability, \
                            predictions and costs up to 100, votes a whole number up to 5";
}

impl Default for Thresholds {
    fn default() -> Thresholds {
        Thresholds { distance: 0.15, stability: 0.25, predictions: 1.0, loss: 0.05, costs: 0.5, votes: 2 }
    }
}

impl FromStr for Thresholds {
    /// A description of the syntax.
    type Err = &'static str;

    /// A threshold that is not named has its default.
    fn from_str(text: &str) -> Result<Thresholds, &'static str> {
        let mut read = Thresholds::default();
        for pair in text.split(',') {
            let (name, number) = pair.split_once('=').ok_or(Self::RULE)?;
            let number: f64 = number.trim().parse().map_err(|_| Self::RULE)?;
            let up_to = |most: f64| (number > 0.0 && number <= most).then_some(number).ok_or(Self::RULE);
            match name.trim().to_ascii_lowercase().as_str() {
                "distance" => read.distance = up_to(1.0)?,
                "stability" => read.stability = up_to(100.0)?,
                "predictions" => read.predictions = up_to(100.0)?,
                "costs" => read.costs = up_to(100.0)?,
                "loss" => read.loss = up_to(1.0)?,
                "votes" if number.fract() == 0.0 => read.votes = up_to(5.0)? as usize,
                _ => return Err(Self::RULE),
            }
        }
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_are_read_within_their_bounds() {
        assert_eq!(Thresholds::DEFAULT.parse(), Ok(Thresholds::default()));
        assert_eq!(
            " Loss = 0.2, votes=5".parse(),
            Ok(Thresholds { loss: 0.2, votes: 5, ..Thresholds::default() })
        );
        for wrong in ["", "loss", "loss=0", "loss=nan", "distance=1.1", "votes=1.5", "votes=6", "luck=1"] {
            assert_eq!(wrong.parse::<Thresholds>(), Err(Thresholds::RULE), "{wrong}");
        }
    }
}
