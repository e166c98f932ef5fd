//! An estimate with the range in which the true value probably lies.

use crate::store::Mean;

/// Two means whose weights differ by less than this share describe the same polls.
const WEIGHT_TOLERANCE: f64 = 0.01;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Bounds<T = f64> {
    pub(super) low: T,
    pub(super) estimate: T,
    pub(super) high: T,
}

impl<T> Bounds<T> {
    pub(super) fn map<U>(self, change: impl Fn(T) -> U) -> Bounds<U> {
        Bounds { low: change(self.low), estimate: change(self.estimate), high: change(self.high) }
    }

    /// Returns both ends.
    pub(super) fn range(self) -> [T; 2] {
        [self.low, self.high]
    }
}

impl Bounds {
    pub(super) fn exactly(value: f64) -> Bounds {
        Bounds { low: value, estimate: value, high: value }
    }

    /// Lowers a gain by the share of it that may have been counted twice.
    pub(super) fn with_uncertain_share(self, share: f64) -> Bounds {
        Bounds { low: self.low.min(self.low * (1.0 - share)), ..self }
    }
}

/// Extends the mean of a baseline's series to the whole range, parts of which may not have been simulated.
pub(super) struct Coverage {
    /// The hits of the whole range.
    pub(super) hits: Mean,
    /// The hits of the polls in which the baselines were simulated.
    pub(super) simulated_hits: Option<Mean>,
}

impl Coverage {
    /// Returns a lead over the whole range.
    ///
    /// The simulated part may have been much busier than the rest, so the estimate keeps the lead as a share of the hits, if the
    /// hits of the same polls are known. The bounds include the case that there was no difference in the rest.
    pub(super) fn extend(&self, lead: Mean, margin: f64) -> Bounds {
        let simulated_only = (lead.weight / self.hits.weight).min(1.0);
        let is_of_same_polls =
            |mean: &Mean| (mean.weight - lead.weight).abs() <= WEIGHT_TOLERANCE * lead.weight;
        let simulated_hits = self.simulated_hits.filter(is_of_same_polls).filter(|mean| mean.value > 0.0);
        let whole = simulated_hits.map_or(simulated_only, |simulated| self.hits.value / simulated.value);
        let (low, high) = (lead.value - margin, lead.value + margin);
        Bounds {
            low: f64::min(low * whole, low * simulated_only),
            estimate: lead.value * whole,
            high: f64::max(high * whole, high * simulated_only),
        }
    }
}
